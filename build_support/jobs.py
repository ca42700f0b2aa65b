"""Runs as many jobs at a time as the cores and the free memory allow, including the limit of a container."""

import os
import re
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from pathlib import Path

# Cython and GCC each stay below this for the largest module.
JOB_BYTES = 512 << 20
# For versions 2 and 1: the line in /proc/self/cgroup, the mount point, the file with the limit, and the line in
# memory.stat with the memory that the kernel cannot reclaim.
CGROUPS = (
    (r"^0::/(.*)", "sys/fs/cgroup", "memory.max", "anon"),
    (r"^\d+:memory:/(.*)", "sys/fs/cgroup/memory", "memory.limit_in_bytes", "total_rss"),
)


def find(pattern: str, file: Path) -> str:
    """The first group of the pattern in this file. It is empty if either does not exist."""
    with suppress(OSError):
        if found := re.search(pattern, file.read_text(), re.MULTILINE):
            return found[1]
    return ""


def free_bytes(root: Path) -> Iterator[int]:
    """What is free on the machine, and in each control group that limits this process."""
    if kibibytes := find(r"^MemAvailable: *(\d+)", root / "proc/meminfo"):
        yield int(kibibytes) << 10
    else:
        yield os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2
    for line, mount_point, limit_file, used in CGROUPS:
        own = Path(find(line, root / "proc/self/cgroup"))
        for group in (root / mount_point / each for each in (own, *own.parents)):
            if limit := find(r"^(\d+)", group / limit_file):
                yield int(limit) - int(find(rf"^{used} (\d+)", group / "memory.stat") or 0)


def count_jobs(root: Path = Path("/")) -> int:
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return max(1, min(cores, min(free_bytes(root)) // JOB_BYTES))


def run_jobs[Job](pool: Executor, verb: str, run: Callable[[Job], object], jobs: Sequence[Job]) -> None:
    """Shows the progress. After an error or Ctrl-C, the jobs that have not started are cancelled."""
    try:
        for done, _ in enumerate(pool.map(run, jobs), 1):
            if done % 20 == 0 or done == len(jobs):
                print(f"{verb} {done} of {len(jobs)}", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
