"""The slow disk: slow_disk.c, preloaded into a broker, makes every fsync and fdatasync take 10 ms."""

import struct
from pathlib import Path
from typing import NamedTuple

from tests.judge import home

LIBRARY = home.REPOSITORY / "build" / "slow_disk.so"
COUNTS = struct.Struct("=qq")


class Disk:
    """The disk of all brokers that start from now on. ZooKeeper's disk is never slow."""

    is_slow = False

    @classmethod
    def environment(cls) -> dict[str, str]:
        return {"LD_PRELOAD": str(LIBRARY)} if cls.is_slow else {}


class Syncs(NamedTuple):
    all_threads: int
    main_thread: int  # kstore's event loop


class SyncCounter:
    """Counts the syncs of the process that starts with `environment`. That process has the slow disk."""

    def __init__(self, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(COUNTS.pack(0, 0))
        self._file = file
        self.environment = {"LD_PRELOAD": str(LIBRARY), "SLOW_DISK_COUNTS": str(file)}

    def since(self, before: Syncs) -> Syncs:
        now = self.read()
        return Syncs(now.all_threads - before.all_threads, now.main_thread - before.main_thread)

    def read(self) -> Syncs:
        return Syncs(*COUNTS.unpack(self._file.read_bytes()))
