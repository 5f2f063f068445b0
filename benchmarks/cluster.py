"""Runs a job on three Ray nodes twice, kills a node in the second run, and compares the outputs.

    sudo python -m benchmarks.cluster [CLIP STYLE [FLAGS OF VIDSTYLE ...]]

Needs Linux, root, iproute2 and Ray. Each node has its own network namespace and address. The nodes
are connected by one bridge, which has no route to any other network. The nodes share this machine's
cores and file system, so the script tests recovery from a failure and says nothing about speed.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from secrets import token_hex
from tempfile import TemporaryDirectory

from huggingface_hub import constants

from vidstyle.networks.weights import download_dinov2, weights_file
from vidstyle.pipeline.workspace.frame_store import FrameStore

SAMPLES = Path(__file__).parents[1] / "sample_media"
DEFAULT_JOB = [SAMPLES / "clip.mp4", SAMPLES / "style.jpg", "--preset", "draft", "--size", "160"]
DEFAULT_JOB += ["--fps", "600"]  # repeats frames, which gives the short sample several chunks
ADDRESSES = "10.213.0.1", "10.213.0.2", "10.213.0.3"
"""The first node is the head of the cluster, and runs the command."""
RAY_ADDRESS = f"{ADDRESSES[0]}:6379"
KILL_AFTER_FRAMES = 200
TIMEOUT_SECONDS = 1800
"""Limit on each command, so that the script always ends by itself."""


def make_ray_home(directory: Path) -> dict[str, str]:
    """Prepares a home directory for a new Ray cluster, and returns the environment variables.

    Without `ray_bootstrap_config.yaml` in its home directory, a new cluster asks the metadata
    addresses of three clouds where it runs, even if its usage statistics are off.
    """
    (directory / "ray_bootstrap_config.yaml").write_text("{}")
    return {
        "HOME": str(directory),
        "USERPROFILE": str(directory),
        "HF_HOME": constants.HF_HOME,
        "RAY_USAGE_STATS_ENABLED": "0",
    }


def ip(command: str) -> str:
    """Runs `ip` with these arguments, and returns what it prints."""
    return subprocess.check_output(["ip", *command.split()], text=True)


def kill_node(namespace: str) -> None:
    """Kills all processes in a network namespace at once, as a power failure would."""
    while process_ids := ip(f"netns pids {namespace}").split():
        for process_id in process_ids:
            with suppress(ProcessLookupError):
                os.kill(int(process_id), signal.SIGKILL)
        time.sleep(0.1)


@contextmanager
def isolated_network() -> Iterator[list[str]]:
    """Yields the names of one namespace per address. The bridge is in a namespace of its own."""
    switch, *nodes = (f"vidstyle-{os.getpid()}-{number}" for number in range(len(ADDRESSES) + 1))
    with ExitStack() as cleanup:
        for namespace in (switch, *nodes):
            ip(f"netns add {namespace}")
            cleanup.callback(ip, f"netns delete {namespace}")
            cleanup.callback(kill_node, namespace)
        ip(f"-n {switch} link add name switch type bridge")
        ip(f"-n {switch} link set switch up")
        for number, (node, address) in enumerate(zip(nodes, ADDRESSES, strict=True)):
            ip(f"-n {switch} link add port{number} type veth peer name eth0 netns {node}")
            ip(f"-n {switch} link set port{number} master switch up")
            ip(f"-n {node} address add {address}/24 dev eth0")
            ip(f"-n {node} link set eth0 up")
            ip(f"-n {node} link set lo up")
        yield nodes


def start_on(node: str, module: str, *arguments: object, **options: int) -> subprocess.Popen[bytes]:
    """Starts a Python module in a node's namespace. `options` are those of `subprocess.Popen`."""
    environment = {key: value for key, value in os.environ.items() if "proxy" not in key.lower()}
    environment.update(
        HF_HUB_OFFLINE="1",
        MKL_CBWR="AUTO",  # as the command sets it, for reproducible results
        RAY_ADDRESS=RAY_ADDRESS,
    )
    command = ["ip", "netns", "exec", node, "timeout", TIMEOUT_SECONDS, sys.executable, "-m"]
    return subprocess.Popen([*map(str, [*command, module, *arguments])], env=environment, **options)


def start_ray(nodes: list[str], directory: Path) -> None:
    """Starts a Ray node with one CPU in each namespace."""
    head = ["--head", "--include-dashboard=false", f"--temp-dir={directory / 'ray'}"]
    for node, address in zip(nodes, ADDRESSES, strict=True):
        role = head if node == nodes[0] else [f"--address={RAY_ADDRESS}"]
        flags = [f"--node-ip-address={address}", "--num-cpus=1", "--disable-usage-stats"]
        flags.append("--object-store-memory=100000000")  # no images pass through Ray
        ray = start_on(
            node, "ray.scripts.scripts", "start", *role, *flags, stdout=subprocess.DEVNULL
        )
        if ray.wait():
            sys.exit(f"cannot start Ray at {address}")


def run_job(nodes: list[str], arguments: list[object], output: Path, victim: str | None) -> bytes:
    """Runs vidstyle on the head node, kills the node `victim` meanwhile, returns the output."""
    start = time.monotonic()
    job = start_on(nodes[0], "vidstyle", *arguments, "-o", output, "--workers", len(nodes))
    workspace = output.with_name(f"{output.name}.vidstyle")
    while job.poll() is None:
        frame_count = len(FrameStore(workspace).finished_frames())
        if victim and frame_count >= KILL_AFTER_FRAMES:
            print(f"killing node {nodes.index(victim) + 1} after {frame_count} frames", flush=True)
            kill_node(victim)
            victim = None
        time.sleep(0.2)
    if job.returncode or victim:
        sys.exit(f"the job failed, or has fewer than {KILL_AFTER_FRAMES} frames")
    print(f"{output.name}: {output.stat().st_size} bytes in {time.monotonic() - start:.0f} s")
    return output.read_bytes()


def main(arguments: list[object]) -> None:
    weights_file()  # downloads the models while there is a network
    download_dinov2()
    print(f"{len(ADDRESSES)} nodes share this machine's {os.cpu_count()} cores", flush=True)
    with TemporaryDirectory() as name, isolated_network() as nodes:
        os.environ.update(make_ray_home(Path(name)), RAY_AUTH_TOKEN=token_hex())
        start_ray(nodes, Path(name))
        undisturbed = run_job(nodes, arguments, Path(name, "undisturbed.mp4"), victim=None)
        disturbed = run_job(nodes, arguments, Path(name, "disturbed.mp4"), victim=nodes[-1])
    if disturbed != undisturbed:
        sys.exit("the outputs differ")
    print("the outputs are identical")


if __name__ == "__main__":
    main([*sys.argv[1:]] or DEFAULT_JOB)
