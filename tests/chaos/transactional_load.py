"""Clients that write transactions, and write down how each of them ended.

Record i of transaction n has the value "ID:n:i:", and lies in partition (n + i) % partitions. Some transactions commit
their number as the offset of a group that has the name of the transactional id.
"""

import contextlib
import os
import random
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

from tests.chaos.history import COMMITTED, UNKNOWN, GroupOffset, History, Send, Transaction
from tests.chaos.librdkafka_writer import COMMIT, Plan, new_reader, read_offset, records_of
from tests.chaos.load import ANSWER_S, SendingWorker, Where
from tests.judge.java import java_command


class TransactionalWorker(SendingWorker):
    """Runs a writing process, again whenever it ends, and adds its output to the history.

    `acked` counts the records of committed transactions, `ended` is the number of the last transaction.
    """

    is_killed = False
    stderr: int | None = None

    def __init__(self, history: History, name: str, where: Where, per_second: float = 20) -> None:
        super().__init__(history, name, where, per_second=per_second, idempotent=True)
        self.ended = 0

    def command(self) -> list[str]:
        raise NotImplementedError

    def on_exit(self, status: int) -> None:
        """Raises if the process must not end with this status."""

    def on_begin(self, plan: Plan) -> None:
        """Records the sends of a transaction before any of its records can be read."""
        for index, sent in enumerate(plan.records):
            self.history.sends.append(Send(self.name, index, sent.partition, sent.value, UNKNOWN))

    def on_end(self, plan: Plan, outcome: str, began_s: float) -> None:
        now = time.monotonic()
        self.ended = plan.number
        self.history.transactions.append(
            Transaction(self.name, plan.number, outcome, plan.records, plan.has_offset, began_s, now)
        )
        if outcome == COMMITTED:
            self.acked += len(plan.records)
            self.longest_gap_s = max(self.longest_gap_s, now - self.latest)
            self.latest = now

    def read_last_offset(self) -> None:
        """Reads the group's final offset. All brokers must be up, because it retries without a limit."""
        reader = new_reader(self.name, self.where)
        while (offset := read_offset(reader, self.where)) is None:
            pass
        self.history.group_offsets.append(GroupOffset(self.name, offset))
        reader.close()

    def work(self) -> None:
        rng = random.Random(self.name)
        while not self.stopping.is_set():
            where = self.where
            words = (where.bootstrap, where.topic, where.partitions, self.name, self.ended + 1, int(self.per_second))
            command = [*self.command(), *map(str, words)]
            with subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.stderr, text=True
            ) as process:
                end = threading.Thread(target=self._end, args=(process,), daemon=True)
                end.start()
                self._follow(process, killed_at=self.ended + rng.randint(20, 150))
                end.join()
            self.on_exit(process.returncode)
        self.read_last_offset()

    def _end(self, process: subprocess.Popen[str]) -> None:
        """The process gets time to end its last transaction."""
        while process.poll() is None and not self.stopping.wait(0.2):
            pass
        assert process.stdin is not None
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            os.write(process.stdin.fileno(), b"end\n")
            process.wait(ANSWER_S)
        process.kill()

    def _follow(self, process: subprocess.Popen[str], killed_at: int) -> None:
        assert process.stdout is not None
        plan, began_s = None, 0.0
        for line in process.stdout:
            event, *words = line.split()
            if event == "begin":
                began_s = float(words[0])  # Java has the same clock
                number, count, has_offset = int(words[1]), int(words[2]), words[3] == "true"
                records = records_of(self.name, number, count, self.where.partitions)
                plan = Plan(number, records, has_offset, COMMIT)
                self.on_begin(plan)
                if self.is_killed and number == killed_at:
                    process.kill()
            elif event == "end" and plan is not None:
                self.on_end(plan, words[0], began_s)
                plan = None
            elif event == "offset":
                self.history.group_offsets.append(GroupOffset(self.name, int(words[0])))
        if plan is not None:
            self.on_end(plan, UNKNOWN, began_s)


class LibrdkafkaTransactions(TransactionalWorker):
    def command(self) -> list[str]:
        return ["env", "-C", str(Path(__file__).parents[2]), sys.executable, "-m", "tests.chaos.librdkafka_writer"]

    def on_exit(self, status: int) -> None:
        if status == -signal.SIGABRT:
            print(f"{self.name}: librdkafka has aborted, and is started again", flush=True)
        else:
            assert status in (0, -signal.SIGKILL), f"{self.name} ended with status {status}"


class JavaTransactions(TransactionalWorker):
    """TransactionWriter.java in a JVM of its own, which is killed after 20 to 150 transactions unless `is_killed` is
    false."""

    stderr = subprocess.DEVNULL

    def __init__(self, *arguments: Any, version: str = "3.9.1", is_killed: bool = True, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.version = version
        self.is_killed = is_killed

    def command(self) -> list[str]:
        return [*java_command(self.version, heap="128m"), "TransactionWriter"]
