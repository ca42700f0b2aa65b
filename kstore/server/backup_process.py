"""The backup of a standalone broker with `kstore.backup`. It is a process of its own, so that it delays no client.

The two talk in lines of JSON. The process, `operations/backups/points/beside_broker.py`, gets a `Task` as its argument,
and writes `Report`s. Its input is the list of the directories to copy, whenever that changes, and `null` for a last
point. It exits at once if its input ends.
"""

import json
import logging
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from enum import StrEnum, auto
from time import monotonic
from typing import NamedTuple

from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.errors import BackupError
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)

PROGRAM = "kstore.operations.backups.points.beside_broker"
# A broker that has its data waits so long to learn whether it was replaced.
VERDICT_S = 3.0
LAST_POINT_S = 30.0
RESTART_PAUSE_S = 5.0
# An older backup is a problem. It leaves room for a restart of the store, or for a burst of records.
MAX_AGE_S = 30.0


class Task(NamedTuple):
    address: str
    # That of the metadata log is the first.
    directories: list[str]
    is_empty: bool
    may_restore: bool


class Event(StrEnum):
    # One of these three comes before the broker's start. It may also be replaced later.
    MAY_START = auto()
    REFUSED = auto()
    REPLACED = auto()
    # The ends of the attempts at a point. Only an outage may pass without an operator.
    CURRENT = auto()
    OUTAGE = auto()
    FAILED = auto()


class Report(NamedTuple):
    event: Event
    text: str = ""
    # The time since the start of the attempt.
    age_s: float = 0


class BackupProcess:
    """`start`, then `follow` once the broker serves its logs, and `finish` when it has closed them."""

    def __init__(self, config: ServerConfig) -> None:
        self.address = config.backup_address
        paths = list(dict.fromkeys(map(os.path.realpath, (config.metadata_dir, *config.log_dirs))))
        is_empty = not any(os.path.isdir(f"{each}/{METADATA_PARTITION}") for each in paths)
        self._task = Task(self.address, paths, is_empty, config.restores_if_empty)
        self._directories: list[str] | None = None
        self._process: subprocess.Popen[bytes] | None = None
        self._sending = threading.Lock()
        self._has_verdict, self._is_ending = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._supervise, name="backup", daemon=True)
        self._last = Report(Event.MAY_START)
        self._current_s, self.has_point, self.failures = monotonic(), False, 0
        # The reason why the broker refuses writes. `on_replaced` is called in another thread when it is set.
        self.replacement: str | None = None
        self.on_replaced: Callable[[], None] = lambda: None

    def start(self) -> None:
        """Returns when an empty directory is restored. Raises BackupError if the broker must not start."""
        self._thread.start()
        self._has_verdict.wait(None if self._task.is_empty else VERDICT_S)
        if self._last.event is Event.REFUSED:
            raise BackupError(self._last.text)
        self._task, self._current_s = self._task._replace(is_empty=False), monotonic()

    def follow(self, failed_directories: set[str]) -> None:
        """The partitions of a failed directory stay behind, and those of the others are still copied."""
        failed = set(map(os.path.realpath, failed_directories)) - {self._task.directories[0]}
        if (directories := [each for each in self._task.directories if each not in failed]) != self._directories:
            self._directories = directories
            self._send(directories)

    def finish(self) -> str | None:
        """Waits for a last point. Returns the reason if the backup lacks something."""
        asked_s = monotonic()
        self._is_ending.set()
        self._send(None)
        self._thread.join(LAST_POINT_S)
        if self._process is not None:
            self._process.kill()
        if self.replacement is not None or (self.has_point and self._current_s >= asked_s):
            return None
        reason = self._last.text or f"it has not added a point within {LAST_POINT_S:.0f} s"
        return (
            f"the logs are closed cleanly, but {self.address} may lack their last records: {reason}. Before you give"
            " this disk up, run `kstore log backup`"
        )

    @property
    def age_s(self) -> float:
        """The time since the backup was last current, or since the broker's start."""
        return monotonic() - self._current_s

    @property
    def problem(self) -> str | None:
        """Says why the backup is not current. None if it is."""
        if self._last.event not in (Event.REFUSED, Event.REPLACED, Event.FAILED) and self.age_s < MAX_AGE_S:
            return None
        return self._last.text or f"{self.address}: the store is slow or silent, or a large copy is under way"

    def _send(self, message: object) -> None:
        with self._sending, suppress(OSError, ValueError):  # The process may have ended.
            if self._process is not None and self._process.stdin is not None:
                self._process.stdin.write(f"{json.dumps(message)}\n".encode())

    def _supervise(self) -> None:
        while True:
            try:
                ending = f"exited with status {self._run_process()}"
            except OSError as error:
                ending = f"cannot be started: {error}"
            if self._is_ending.is_set() or self._last.event is Event.REPLACED:
                return
            if self._last.event is not Event.REFUSED:
                event = Event.REFUSED if self._task.is_empty else Event.FAILED
                self._take(Report(event, f"the process of the backup has {ending}"))
                log.error("%s", self._last.text)
            if self._task.is_empty or (self._is_ending.wait(RESTART_PAUSE_S) and self._directories is None):
                return

    def _run_process(self) -> int:
        # -P keeps the current directory out of the search for modules.
        command = [sys.executable, "-P", "-m", PROGRAM, json.dumps(self._task)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
            self._process = process
            if self._directories is not None:
                self._send(self._directories)
            if self._is_ending.is_set():
                self._send(None)
            for line in process.stdout or ():
                event, text, age_s = json.loads(line)
                self._take(Report(Event(event), text, age_s))
        return process.returncode

    def _take(self, report: Report) -> None:
        if report.event is Event.CURRENT:
            self._current_s, self.has_point = monotonic() - report.age_s, True
        elif report.event is Event.REPLACED:
            self.replacement = report.text
            self.on_replaced()
        self.failures += report.event in (Event.OUTAGE, Event.FAILED)
        self._last = report
        self._has_verdict.set()
