"""The kernel's figures for processes and the machine: CPU time, memory, stolen time, and a description."""

import mmap
import os
import platform
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

TICKS = os.sysconf("SC_CLK_TCK")
MAP_LOCKED = 0x2000  # Python's `mmap` does not export it.


class ProcessTimes(NamedTuple):
    """The CPU time of all threads since the start of the process, in seconds."""

    user: float
    system: float

    @property
    def total(self) -> float:
        return self.user + self.system


def process_times(pid: int) -> ProcessTimes:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return ProcessTimes(int(fields[11]) / TICKS, int(fields[12]) / TICKS)


def memory_mb(pid: int, field: str = "VmRSS") -> float:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(f"{field}:"):
            return int(line.split()[1]) * 1024 / 1e6
    raise ValueError(f"no {field} of {pid}")


def disk_read_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/io").read_text().split("read_bytes:")[1].split()[0])


class MachineTimes(NamedTuple):
    """Since boot, in seconds of one CPU."""

    busy: float
    stolen: float
    all: float


def machine_times() -> MachineTimes:
    values = [int(word) / TICKS for word in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:]]
    idle = values[3] + values[4]
    return MachineTimes(sum(values[:8]) - idle - values[7], values[7], sum(values[:8]))


def used_memory(size: int) -> mmap.mmap:
    """Memory that was written to. Close it right before a measurement, whose new pages then come from it.

    The host of a virtual machine may take free memory back within seconds, and its next use costs more than a copy.
    """
    memory = mmap.mmap(-1, size - size % mmap.PAGESIZE, mmap.MAP_PRIVATE)
    with suppress(OSError):
        memory.madvise(mmap.MADV_HUGEPAGE)  # They are freed in a few milliseconds.
    memory[:: mmap.PAGESIZE] = bytes(size // mmap.PAGESIZE)
    return memory


@contextmanager
def kept_in_cache(files: Sequence[Path]) -> Iterator[None]:
    """Reads the files into the page cache and locks them there, because some hosts drop idle pages within a minute.

    Only root may lock that much memory. For other users the files stay as they are.
    """
    with ExitStack() as stack:
        for path in files:
            if path.stat().st_size:
                with path.open("rb") as file, suppress(BlockingIOError, PermissionError):
                    stack.enter_context(mmap.mmap(file.fileno(), 0, mmap.MAP_SHARED | MAP_LOCKED, mmap.PROT_READ))
        yield


def describe() -> dict[str, str]:
    cpu = "unknown"
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith(("model name", "Model")):
            cpu = line.split(":", 1)[1].strip()
            break
    memory = int(Path("/proc/meminfo").read_text().split("MemTotal:")[1].split()[0]) / 1e6
    java = subprocess.run(["java", "-version"], capture_output=True, text=True).stderr.splitlines()
    return {
        "CPU": f"{cpu} with {os.cpu_count()} vCPUs",
        "memory": f"{memory:.1f} GB",
        "kernel": platform.release(),
        "system": system_name(),
        "file system": file_system(),
        "Java": java[0] if java else "unknown",
        "Python": platform.python_version(),
    }


def description() -> str:
    return "; ".join(f"{key}: {value}" for key, value in describe().items())


def system_name() -> str:
    for line in Path("/etc/os-release").read_text().splitlines():
        if line.startswith("PRETTY_NAME="):
            return line.split("=", 1)[1].strip('"')
    return platform.system()


def file_system() -> str:
    done = subprocess.run(["findmnt", "-n", "-o", "FSTYPE", "-T", "."], capture_output=True, text=True)
    return done.stdout.strip() or "unknown"
