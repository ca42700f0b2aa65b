"""A command delivers the records before an open transaction, and then waits for those behind it."""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from confluent_kafka import Producer

from kstore import Log
from kstore.cli.commands.consume import reading
from kstore.cli.terminal import transaction_wait
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.transaction_wait import OpenTransaction, TransactionWait
from kstore.testing import EphemeralCluster
from tests.cli.run import Kstore, commit
from tests.embedded.reading.test_isolation import Transactions
from tests.fix_kstore import StartKstore
from tests.judge.kstore import KstoreServer

# The coordinator does not abort an expired transaction during a test.
SETTINGS = {
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "3600000",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
}
NOTICE = "t-0: the open transaction 'stuck' hides 3 offsets from 2 on"


def begin(server: KstoreServer, name: str, timeout_ms: int) -> Producer:
    config = {"bootstrap.servers": server.bootstrap, "transactional.id": name, "transaction.timeout.ms": timeout_ms}
    producer = Producer(config)
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.list_topics("t", 60)
    producer.produce("t", name)
    assert producer.flush(60) == 0
    return producer


@pytest.fixture
def server(start_kstore: StartKstore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> KstoreServer:
    monkeypatch.chdir(tmp_path)
    return start_kstore(overrides=SETTINGS)


def interleave(kstore: Kstore, server: KstoreServer, timeout_ms: int) -> Producer:
    """Writes a, b, an open transaction, and c, d."""
    Path("early").write_text("a\nb\n")
    Path("late").write_text("c\nd\n")
    kstore("produce", "t", "-f", "early", "-b", server.bootstrap)
    producer = begin(server, "stuck", timeout_ms)
    kstore("produce", "t", "-f", "late", "-b", server.bootstrap)
    return producer


def values_in(lines: str) -> list[str]:
    return [json.loads(line)["value"] for line in lines.splitlines()]


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """The wait for a transaction with a timeout of one second ends at once."""
    monkeypatch.setattr(transaction_wait, "QUIET_S", 0)
    monkeypatch.setattr(transaction_wait, "ABORT_DELAY_S", -1)


@pytest.mark.usefixtures("impatient")
def test_transaction_that_outlasts_its_timeout_is_a_failure(kstore: Kstore, server: KstoreServer) -> None:
    producer, address = interleave(kstore, server, 1000), ("-b", server.bootstrap)
    for command in (
        ("consume", "t", "-e", "--json", *address),
        ("consume", "t", "-o", "t.jsonl", *address),
        ("log", "export", server.log_directory),
    ):
        for options, count, hidden in (
            ("", 2, "3 offsets from 2"),
            ("--until end", 2, "3 offsets from 2"),
            ("--from 4", 0, "1 offset from 4"),
            ("--until 2", 2, None),
            ("--uncommitted", 5, None),
        ):
            ran = kstore(*command, *options.split())
            assert ran.status == bool(hidden), (command, options, ran)
            assert not hidden or f"missing: t-0: the open transaction 'stuck' hides {hidden} on" in ran.err
            if "-o" not in command:
                assert len(ran.rows) == count, (command, options)
            elif not hidden:
                assert len(values_in(Path("t.jsonl").read_text())) == count
    for options in ("-e --from -1", "--until -1", "-o last.csv --from -1", "-o last.csv --until -1"):
        ran = kstore("consume", "t", *options.split(), *address)
        assert (ran.status, ran.out, NOTICE in ran.err) == (1, "", True), options
    ran = kstore("cluster", "export", "saved", "--records", "t", *address)
    assert (ran.status, NOTICE in ran.err, list(Path("saved").glob("*.json"))) == (1, True, [])
    del producer


@pytest.mark.usefixtures("impatient")
def test_transaction_that_opens_before_a_future_end_counts_too(
    kstore: Kstore, server: KstoreServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    def assign_and_reach_the_time(self: reading.Reading, place: object) -> None:
        assign(self, place)
        producers.append(begin(server, "stuck", 1000))
        self._until_ms = round(1000 * time.time())

    kstore("topics", "create", "t", "-b", server.bootstrap)
    assign, producers = reading.Reading.assign, []
    monkeypatch.setattr(reading.Reading, "assign", assign_and_reach_the_time)
    ran = kstore("consume", "t", "--until", "2100-01-01", "-b", server.bootstrap)
    assert (ran.status, "the open transaction 'stuck' hides 1 offset" in ran.err) == (1, True)


@pytest.mark.extended
@pytest.mark.usefixtures("impatient")
def test_groups_fail_too(kstore: Kstore, server: KstoreServer, monkeypatch: pytest.MonkeyPatch) -> None:
    producer = interleave(kstore, server, 1000)

    def consume(*options: str) -> tuple[int, str, bool]:
        ran = kstore("consume", "t", "-e", *options, "-b", server.bootstrap)
        return ran.status, ran.out, "the open transaction 'stuck' hides" in ran.err

    assert consume("--group", "g") == consume("--share-group", "s") == (1, "a\nb\n", True)
    commit(server.bootstrap, "behind", "t", {0: 4})
    assert consume("--group", "g") == consume("--group", "behind") == (1, "", True)
    monkeypatch.setattr(reading, "find_hidden_if_possible", lambda *_: {})  # No leader responds at the start.
    assert consume("--group", "late") == (1, "a\nb\n", True)
    del producer


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as entered:
        yield entered


@pytest.mark.parametrize("is_committed", [pytest.param(True, marks=pytest.mark.extended), False])
def test_commands_wait_only_for_the_transactions_of_their_start(
    kstore: Kstore, server: KstoreServer, stack: ExitStack, is_committed: bool
) -> None:
    producer, address = interleave(kstore, server, 600_000), f"-b {server.bootstrap}"
    printing = [f"consume t -e --json {address}", f"log export {server.log_directory}"]
    saving = []
    if is_committed:
        printing += [f"consume t -e --json {group} {address}" for group in ("--group g", "--share-group s")]
        saving = [f"consume t -o t.jsonl {address}", f"cluster export saved --records t {address}"]
    running = {}
    for line in (*printing, *saving):
        command = [sys.executable, "-m", "kstore.cli.main", *line.split()]
        running[line] = stack.enter_context(subprocess.Popen(command, stdout=-1, stderr=-1, text=True))
        stack.callback(running[line].kill)
    for line, process in running.items():
        if line in printing:
            assert values_in(process.stdout.readline() + process.stdout.readline()) == ["a", "b"]
        assert f"{NOTICE}; waiting up to 6" in process.stderr.readline(), line
    later = begin(server, "later", 600_000)
    (producer.commit_transaction if is_committed else producer.abort_transaction)(60)
    rest = ["stuck", "c", "d"] if is_committed else ["c", "d"]
    for line, process in running.items():
        assert line in saving or values_in(process.stdout.read()) == rest, line
        assert process.wait(60) == 0, line
    if saving:
        assert values_in(Path("t.jsonl").read_text()) == ["a", "b", *rest]
        assert "5 records" in running[saving[1]].stdout.read()
    later.abort_transaction(60)


def test_export_fails_at_once_without_a_broker(kstore: Kstore, tmp_path: Path) -> None:
    with Log.open(tmp_path / "log") as log:
        log.append("earlier")
        Transactions(log).write(7)
    ran = kstore("log", "export", tmp_path / "log")
    assert (ran.status, values_in(ran.out)) == (1, ["earlier"])
    assert "of producer 7 hides 1 offset from 1 on, and no broker is running" in ran.err
    assert kstore("log", "export", tmp_path / "log", "--partition", 0, "--until", 1).status == 0


@pytest.mark.usefixtures("impatient")
def test_each_transaction_is_named_once_and_has_its_own_timeout(capsys: pytest.CaptureFixture[str]) -> None:
    by_offset = {2: OpenTransaction("long", 1, 600_000), 4: OpenTransaction("short", 2, 1000)}
    wait = TransactionWait(lambda hidden: {key: by_offset[offsets.start] for key, offsets in hidden.items()})
    for _ in range(2):
        wait.check({("t", 0): range(2, 9), ("t", 1): range(2, 9)})
    assert capsys.readouterr().err.count("waiting") == 1
    wait.check({("t", 0): range(4, 9)})
    with pytest.raises(CommandError, match="'short' hides 5 offsets"):
        wait.check({("t", 0): range(4, 9)})


def test_group_reads_although_a_partition_is_offline(kstore: Kstore, kstore_cluster: EphemeralCluster) -> None:
    kstore_cluster.create_topic("t", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.fill("t", ["a", "b"], partition=0)
    consume = ("consume", "t", "-g", "g", "-e", "-n", 1, "-b", kstore_cluster.bootstrap_servers)
    assert kstore(*consume).out == "a\n"
    kstore_cluster.faults.stop_broker(kstore_cluster.leader("t", 1))
    ran = kstore(*consume)
    assert (ran.status, ran.out, "t-1 is offline" in ran.err) == (0, "b\n", True)
