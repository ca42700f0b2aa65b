"""Simulated power cuts, and other losses of records, for the tests of queues and cursors."""

import os
import shutil
from contextlib import ExitStack
from pathlib import Path

import kstore
from tests.embedded.logs import fill, first_segment, open_log

KINDS = ["owned", "shared", "readonly", "store"]


class Machine(ExitStack):
    """A crash copies the directory with its open log. A new record is the same as the lost one at its offset."""

    def __init__(self, top, kind):
        super().__init__()
        self.top, self.kind, self.lives = top, kind, 0
        self.start()

    def start(self):
        path = self.top / str(self.lives)
        if self.kind == "store":
            store = self.enter_context(
                kstore.LogStore.open(path, background=False, durable=False, clock=kstore.ManualClock())
            )
            store.create("log", exist_ok=True)
            self.log = store.log("log")
        else:
            self.log = self.enter_context(open_log(path, shared=self.kind == "shared"))

    def queue(self):
        log = kstore.Log.open(self.log.path, readonly=True) if self.kind == "readonly" else self.log
        return self.enter_context(log.queue(path=Path(self.log.path, "jobs.queue")))

    def cursor(self):
        log = kstore.Log.open(self.log.path, readonly=True) if self.kind == "readonly" else self.log
        return log.cursor(path=Path(self.log.path, "reader.cursor"))

    def crash(self, end_offset, *, starts=True):
        first = self.log._source.fetch(end_offset, 1)
        size = first_segment(self.log).stat().st_size if isinstance(first, bytes) else first.position + 9
        self.lives += 1
        path = shutil.copytree(Path(self.log.path).parent, self.top / str(self.lives))
        os.truncate(path / "log-0" / first_segment(self.log).name, size)
        if starts:
            self.start()
        return path


def lose_flushed_records(machine):
    machine.close()
    os.truncate(first_segment(machine.log), 300)
    (Path(machine.log.path).parent / "recovery-point-offset-checkpoint").unlink()  # Otherwise the log does not open.
    machine.start()


def truncate_and_crash(machine):
    machine.crash(machine.log.truncate_to(4))


def restore_backup(machine):
    path = machine.crash(4, starts=False)
    (path / "log-0/.kstore_recoveries").unlink()
    machine.start()


def recover_with_an_earlier_release(machine):
    lines = Path(machine.log.path, ".kstore_recoveries").read_bytes()
    machine.crash(4)
    fill(machine.log, 2)
    Path(machine.log.path, ".kstore_recoveries").write_bytes(lines)
    machine.crash(6)


OTHER_LOSSES = [lose_flushed_records, truncate_and_crash, restore_backup, recover_with_an_earlier_release]
