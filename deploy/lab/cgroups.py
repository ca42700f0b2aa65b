"""Control groups of the lab. They limit and measure a machine, and they find its processes without a pid file.

Every process of the lab is below one cgroup of version 2. On a host whose memory controller has version 1, each machine
has a second cgroup for its limit.
"""

import zlib
from dataclasses import dataclass
from pathlib import Path

from deploy.lab.host import STATE, LabError, wait_until, write

MOUNTS = Path("/sys/fs/cgroup")
IS_UNIFIED = (MOUNTS / "cgroup.controllers").exists()
TOP = (MOUNTS if IS_UNIFIED else MOUNTS / "unified") / f"kstore-lab-{zlib.crc32(bytes(STATE)):08x}"
# Names the top cgroup of version 1. That one is below the cgroup of the first command, whose limit stays in force.
MEMORY_TOP_FILE = STATE / "memory-cgroup"


def memory_top() -> Path:
    return Path(MEMORY_TOP_FILE.read_text() or TOP) if MEMORY_TOP_FILE.exists() else TOP


def create_top() -> None:
    if not (TOP.parent / "cgroup.procs").exists():
        raise LabError(f"no cgroups of version 2 are mounted in {MOUNTS}")
    TOP.mkdir(exist_ok=True)
    if not (TOP / "cgroup.kill").exists():
        TOP.rmdir()
        raise LabError("the lab needs Linux 5.14 or newer")
    if IS_UNIFIED:
        write(TOP / "cgroup.subtree_control", "+memory")
    elif memory_top() == TOP:
        own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        write(MEMORY_TOP_FILE, f"{MOUNTS}/memory{own['memory']}/{TOP.name}")


def read_numbers(path: Path) -> dict[str, int]:
    return {name: int(number) for name, number in map(str.split, path.read_text().splitlines())}


@dataclass(frozen=True)
class Cgroup:
    name: str  # empty for the whole lab

    @property
    def path(self) -> Path:
        return TOP / self.name

    @property
    def memory_path(self) -> Path:
        return memory_top() / self.name

    @property
    def memory_limit_file(self) -> Path:
        return self.memory_path / ("memory.max" if IS_UNIFIED else "memory.limit_in_bytes")

    def create(self, memory_bytes: int) -> list[str]:
        """Returns the words before a command that start it in this cgroup."""
        self.path.mkdir()
        write(self.memory_limit_file, str(memory_bytes))
        script = 'echo $$ > "$1/cgroup.procs" && echo $$ > "$2/cgroup.procs" && shift 2 && exec "$@"'
        return ["sh", "-c", script, "sh", str(self.path), str(self.memory_path)]

    def has_processes(self) -> bool:
        return self.path.exists() and read_numbers(self.path / "cgroup.events")["populated"] == 1

    def process_ids(self) -> list[str]:
        return (self.path / "cgroup.procs").read_text().split() if self.path.exists() else []

    def cpu_seconds(self) -> float:
        return read_numbers(self.path / "cpu.stat")["usage_usec"] / 1e6

    def anonymous_bytes(self) -> int:
        return read_numbers(self.memory_path / "memory.stat")["anon" if IS_UNIFIED else "total_rss"]

    def page_cache_bytes(self) -> int:
        return read_numbers(self.memory_path / "memory.stat")["file" if IS_UNIFIED else "total_cache"]

    def remove(self) -> None:
        """Kills all its processes first."""
        if self.path.exists():
            write(self.path / "cgroup.kill", "1")
            wait_until(lambda: not self.has_processes(), f"the processes in {self.path} end")
        for top in (self.path, self.memory_path):
            for member_list in sorted(top.glob("**/cgroup.procs"), key=lambda path: -len(path.parts)):
                member_list.parent.rmdir()
