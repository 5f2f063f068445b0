"""Shows what each addition to the published method contributes.

    python -m benchmarks.ablation -o ablation.jpg CONTENT STYLE [CONTENT STYLE ...]

Each row has the default result, then the result with one addition turned off.
"""

import argparse
from pathlib import Path

import numpy as np
from PIL import Image

from benchmarks.styles import add_caption, stack_rows
from vidstyle import Stylizer
from vidstyle.config.sections import MethodSettings


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("images", type=Path, nargs="+", help="content and style images, in turn")
    parser.add_argument("-o", "--output", type=Path, default=Path("ablation.jpg"))
    parser.add_argument("--size", type=int, default=512, help="longer side in pixels")
    arguments = parser.parse_args()
    run = {"size": arguments.size, "working_size": min(3 * arguments.size // 4, 384)}
    for_other_inputs = "keep_bars", "follow_light", "crop_style"
    names = [name for name in MethodSettings.model_fields if name not in for_other_inputs]
    variants = {"default": {}} | {f"no {name}": {name: False} for name in names}
    rows = []
    for content, style in zip(arguments.images[::2], arguments.images[1::2], strict=True):
        row = []
        for caption, method in variants.items():
            result = Stylizer(style, **run, **method)(content)
            row.append(add_caption(np.asarray(result), caption))
        rows.append(np.hstack(row))
    Image.fromarray(stack_rows(rows)).save(arguments.output, quality=92)


if __name__ == "__main__":
    main()
