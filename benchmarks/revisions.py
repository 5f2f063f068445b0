"""Measures what a new style for one shot costs, as a share of the first run.

    python -m benchmarks.revisions INPUT STYLE OTHER_STYLE AT [AT ...]

Each AT is a position in a shot. Every revision gives one more shot the other style, and is a
process of its own. The share of a shot is that of its frames. Linux only.
"""

import argparse
import json
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cost import Cost, measure_python
from vidstyle.pipeline.workspace import Workspace


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("input")
    parser.add_argument("style")
    parser.add_argument("other_style", type=Path)
    parser.add_argument("positions", metavar="AT", nargs="+")
    arguments = parser.parse_args()
    with TemporaryDirectory() as directory:
        output, looks = Path(directory, "out.mp4"), Path(directory, "looks.toml")
        workspace = Workspace(Path(f"{output}.vidstyle"))

        def run(positions: list[str]) -> Cost:
            style = json.dumps(str(arguments.other_style.resolve()))
            entries = (f'[[shots]]\nat = "{at}"\nstyle = {style}\n' for at in positions)
            looks.write_text("".join(entries))
            job = [arguments.input, arguments.style, "--config", str(looks)]
            flags = ["-o", str(output), "--overwrite", "--keep-workspace", "--quiet"]
            return measure_python(["-m", "vidstyle", *job, *flags])

        first = run([])
        print(f"first run: {first.wall_seconds:.1f} s, {first.cpu_seconds:.1f} s of CPU time")
        for count, at in enumerate(arguments.positions, 1):
            earlier = {shot.key for shot in workspace.read_layout().shots}
            wall, cpu, _ = run(arguments.positions[:count])
            shots = workspace.read_layout().shots
            changed = sum(shot.count for shot in shots if shot.key not in earlier)
            print(
                f"at {at}: {changed / shots[-1].frames.stop:.3f} of the frames, "
                f"{wall / first.wall_seconds:.3f} of the time ({wall:.1f} s), "
                f"{cpu / first.cpu_seconds:.3f} of the CPU time"
            )


if __name__ == "__main__":
    main()
