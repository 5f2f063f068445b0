"""The cores and the memory of this machine, and the settings of the allocators that use them."""

import ctypes
import math
import os
import sys
from contextlib import suppress
from pathlib import Path

_MAX_MALLOC_ARENAS = 2
"""Most heaps of glibc's allocator, whose default is eight per core. Each heap keeps its own freed
memory. With a single heap, the threads wait for each other."""
_CGROUP_DIRECTORY = Path("/sys/fs/cgroup")
"""The directory in which Linux shows the limits of a container."""


def configure_allocators() -> None:
    """Tunes the allocators and OpenMP for a process of vidstyle's own. Must precede torch."""
    os.environ.setdefault("OMP_WAIT_POLICY", "PASSIVE")  # idle threads sleep instead of spinning
    os.environ.setdefault("THP_MEM_ALLOC_ENABLE", "1")  # huge pages cause fewer page faults
    if sys.platform == "linux":
        for option in (-1, -3):  # M_TRIM_THRESHOLD, M_MMAP_THRESHOLD: reuse freed memory
            ctypes.CDLL(None).mallopt(option, 1 << 30)
        ctypes.CDLL(None).mallopt(-2, 1 << 26)  # M_TOP_PAD: threads keep their 64 MB heaps too
        ctypes.CDLL(None).mallopt(-8, _MAX_MALLOC_ARENAS)  # M_ARENA_MAX


def count_machine_cores() -> int:
    """Returns the number of cores that this process and its workers may use together."""
    cores = os.process_cpu_count() or 1
    with suppress(OSError, ValueError):  # the quota is "max" without a limit
        quota, period = map(int, (_CGROUP_DIRECTORY / "cpu.max").read_bytes().split())
        cores = min(cores, math.ceil(quota / period))
    return cores


def measure_free_memory() -> int:
    """Returns the bytes of memory that other processes can get without swapping."""
    import psutil  # only workers need it

    free_bytes: int = psutil.virtual_memory().available
    with suppress(OSError, ValueError):  # the limit is "max" without a limit
        limit = int((_CGROUP_DIRECTORY / "memory.max").read_bytes())
        free_bytes = min(free_bytes, limit - psutil.Process().memory_info().rss)
    return free_bytes
