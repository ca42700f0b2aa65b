"""Exactly-once copies of a topic while the broker is killed again and again."""

import subprocess
from pathlib import Path

import pytest

from tests.fix_broker import Client
from tests.fix_kstore import StartKstore
from tests.judge.consumer_processes import go_program
from tests.judge.copiers import Copiers, copy_during, expected_copies, fill_input, read_copies
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.java import java_command
from tests.server.access.scene import until_success
from tests.server.transactions.test_transactions import committed_values

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(300)]

RECORDS = 15_000


@pytest.mark.slow
@pytest.mark.parametrize(("client", "level"), [("3.9.1", 0), (KAFKA_4, 2)])
def test_every_record_is_copied_exactly_once_while_the_broker_is_killed(
    start_kstore: StartKstore, client: str, level: int
) -> None:
    server = start_kstore()
    set_transaction_version(server.port, level)

    def kill() -> None:
        server.kill()
        server.start()

    copied = copy_during([kill] * 4, server.bootstrap, records=RECORDS, client=client)
    assert copied == expected_copies(RECORDS)


@pytest.mark.slow
def test_broker_is_killed_after_every_call_of_the_producer(start_kstore: StartKstore) -> None:
    server = start_kstore(overrides={"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"})
    command = [*java_command("3.9.1", heap="128m", log_level="OFF"), "TransactionSteps", server.bootstrap]
    steps = []
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producer:
        for step in producer.stdout:
            steps.append(step.strip())
            server.kill()
            server.start()
            print(file=producer.stdin, flush=True)
    assert (producer.returncode, steps) == (0, ["init", *["send", "offsets", "end"] * 4])
    with Client(server.port) as client:
        assert committed_values(client) == [b"1", b"3"]
        topics = [{"name": "orders", "partition_indexes": [0]}]
        stable = until_success(client, "OffsetFetch", 7, group_id="steps", topics=topics, require_stable=True)
        assert stable.topics[0].partitions[0].committed_offset == 3


@pytest.mark.slow
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("level", [0, 2])
def test_go_client_copies_every_record_exactly_once(start_kstore: StartKstore, tmp_path: Path, level: int) -> None:
    program = go_program("copier", tmp_path)
    server = start_kstore()
    set_transaction_version(server.port, level)

    def kill() -> None:
        server.kill()
        server.start()

    fill_input(server.bootstrap, RECORDS, 1)
    with Copiers(lambda number: [program, server.bootstrap, str(number)]) as copiers:
        copied = read_copies([kill] * 3, server.bootstrap, records=RECORDS, keep_copying=copiers.keep_running)
    assert copied == expected_copies(RECORDS)
