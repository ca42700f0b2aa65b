"""The process that a broker with `kstore.backup` starts. `server/backup_process.py` has the protocol."""

import json
import logging
import os
import signal
import sys
import threading
from contextlib import suppress
from time import monotonic

from kstore._native.system import calls
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import BackupError, KstoreError
from kstore.log.dirs.emptiness import first_stored_name
from kstore.log.storage.directory import shell_word
from kstore.operations.backups.points.choosing import UnusablePointError
from kstore.operations.backups.points.continuity import identity_of
from kstore.operations.backups.points.directories import Directories
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.lease import InUseError, Lease, OtherSourceError
from kstore.operations.backups.points.restore import restore
from kstore.operations.backups.points.running import OUTAGES, Run
from kstore.server.backup_process import Event, Report, Task
from kstore.server.metrics.log_lines import configure_logging

logger = logging.getLogger("kstore.backup")

EVERY_S = 5
NICENESS = 5


def report(event: Event, text: object = "", age_s: float = 0) -> None:
    print(json.dumps(Report(event, str(text), age_s)), flush=True)


def fill_empty_directory(task: Task) -> None:
    """Restores the backup, unless the store shows that there is none. Raises KstoreError and OSError."""
    home, history = task.directories[0], History(task.address, endpoint=None, region=None)
    history.prepare(task.directories)
    current = (lease := Lease(history)).read()
    if not history.sequences():
        if current.sequence:
            raise BackupError(f"{history.address} has lost its points: look for them, or name an unused prefix")
        history.require_unused()
        if current.holder:
            lease.watch(0)
        logger.info("%s has no backup yet, so the broker starts empty", history.address)
        return
    if not task.may_restore:
        raise BackupError(
            f"{history.address} contains a backup. To continue with its records, add --restore-if-empty"
            " (kstore.restore.if.empty=true). To begin without them, give --backup an unused prefix"
        )
    for path in task.directories[1:]:
        if (name := first_stored_name(path)) is not None:
            raise BackupError(
                f"{path} still has {name}, but a restore replaces all log directories. If the disk of {home} is not"
                f" mounted, mount it. If it is lost, move the content of {path} elsewhere"
            )
    logger.info("%s is empty, so %s is restored, unless its broker is still running", home, history.address)
    result = restore(task.address, home, take_over=True)
    logger.info("restored %s, as of %s", size_text(result.restored_bytes), timestamp_text(result.timestamp_ms))
    for omission in result.omissions:
        logger.warning("not restored: %s", omission)
    if result.needs_adoption:
        logger.warning("its tiered topics accept no records until you stop it, and run `kstore remote adopt`")


def refusal_of_empty(task: Task, error: Exception) -> str:
    text = f"{task.directories[0]} is empty, and the broker does not start: {error}"
    if isinstance(error, InUseError):
        return f"{text}. To replace that broker, stop it first. For a copy, use `kstore log restore` without --backup"
    if isinstance(error, UnusablePointError):
        return f"{text}. Run `kstore log restore` with your choice, and with --take-over to keep the address"
    return text


def check_owner(task: Task) -> None:
    """Raises OtherSourceError. It needs no logs, so the broker learns of its replacement before it accepts a write."""
    history, identity = History(task.address, endpoint=None, region=None), identity_of(task.directories)
    if (owner := history.read_current().source) not in ("", identity) and history.sequences():
        raise OtherSourceError(history.address, owner, identity)


def report_replacement(task: Task) -> None:
    text = (
        f"{task.address} belongs to another copy of this broker, so this one refuses writes. Its records can still be"
        " read. If the other one has replaced it, copy the records that it lacks, and retire this one. To use this one"
        " again, stop the other one, and give --backup an unused prefix. To let a restored directory continue under the"
        f" same address, restore it with `kstore log restore {shell_word(task.address)} DIR --take-over`"
    )
    logger.error("%s", text)
    report(Event.REPLACED, text)


class Follower:
    """Adds points from the broker's first list of directories on, until the broker asks for the last one."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self._source = Directories(task.directories)
        self._may_begin, self._stop = threading.Event(), threading.Event()

    def listen(self) -> None:
        """Ends the process when the broker has gone, because its next start has a backup of its own."""
        with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as lines:
            for line in lines:
                if (directories := json.loads(line)) is None:
                    self._stop.set()
                else:
                    self._source.roots = directories
                self._may_begin.set()
        os._exit(0)

    def run(self) -> None:
        self._may_begin.wait()
        while True:
            try:
                (history := History(self._task.address, endpoint=None, region=None)).prepare(self._source.roots)
                Run(self._source, history, None, None).follow(EVERY_S, self._stop, self._on_attempt)
                return
            except (KstoreError, OSError) as error:
                logger.warning("%s is not current: %s", self._task.address, error)
                self._on_attempt(monotonic(), error)
            if self._stop.is_set():
                return
            self._stop.wait(2 * EVERY_S)

    def _on_attempt(self, began_s: float, error: Exception | None) -> None:
        if isinstance(error, OtherSourceError) and error.is_copy:
            report_replacement(self._task)
            raise SystemExit
        if isinstance(error, InUseError):
            # This may be a clone of the disk, which must not wait for a restart of its original.
            text = f"{error}, which has the same data. This broker has no backup until its next start"
            logger.error("%s", text)
            report(Event.FAILED, text)
            self._stop.wait()
            raise SystemExit
        event = Event.CURRENT if error is None else Event.OUTAGE if isinstance(error, OUTAGES) else Event.FAILED
        report(event, error or "", monotonic() - began_s)


def main() -> None:
    # A terminal or a service manager signals the broker's whole group, but the last point comes after its shutdown.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1):
        signal.signal(number, signal.SIG_IGN)
    configure_logging()
    limit_read_files()
    calls.share_freed_memory()
    follower = Follower(task := Task(*json.loads(sys.argv[1])))
    threading.Thread(target=follower.listen, daemon=True).start()
    try:
        if task.is_empty:
            fill_empty_directory(task)
        else:
            check_owner(task)
    except OtherSourceError as error:
        return report_replacement(task) if error.is_copy else report(Event.REFUSED, error)
    except (KstoreError, OSError) as error:
        if task.is_empty:
            return report(Event.REFUSED, refusal_of_empty(task, error))
    report(Event.MAY_START)
    with suppress(OSError):
        os.nice(NICENESS)
    return follower.run()


if __name__ == "__main__":
    main()
