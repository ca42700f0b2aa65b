"""Kafka serves a log whose first segment the cleaner has trimmed inside a batch of a transaction."""

import time

import pytest

import kstore
from tests.fix_broker import LIKE_KAFKA
from tests.fix_kafka import StartKafka
from tests.fix_kstore import StartKstore
from tests.judge.home import KAFKA_4
from tests.judge.tools import KafkaTools
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.log.build import TP, append, marker
from tests.log.cleaner.compacted import write
from tests.log.cleaner.test_deleted_head import opened, run_day, stored

pytestmark = [pytest.mark.kafka, pytest.mark.slow]


@pytest.mark.parametrize("version", ["3.9.1", KAFKA_4])
def test_kafka_recovers_and_serves_a_trimmed_log(
    start_kstore: StartKstore, start_kafka: StartKafka, tools_4: KafkaTools, version: str
) -> None:
    server = start_kstore(overrides=LIKE_KAFKA)
    with WireClient(server.port) as client:
        create_topic(client, TP.topic, 1, {"retention.ms": "-1"})
    server.stop()
    root = server.log_directory
    manager = opened(root)
    log = manager.get(TP)
    assert log is not None
    for producer_id, sequence, values in [(1, 0, [b"secret"]), (2, 0, [b"secret", b"first"]), (1, 1, [b"aborted"])]:
        items = [(b"k", value) for value in values]
        write(
            log,
            items,
            together=True,
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=sequence,
            is_transactional=True,
        )
    append(log, marker(1, commit=False), origin="coordinator")
    append(log, marker(2, commit=True), origin="coordinator")
    write(log, [(b"k", b"last")])
    log.maybe_increment_log_start_offset(2)
    for day in (0, 8):
        run_day(manager, day)
    manager.close(int(time.time() * 1000))
    assert b"secret" not in stored(root)
    for name in (".kafka_cleanshutdown", "recovery-point-offset-checkpoint"):
        (root / name).unlink()

    kafka = start_kafka(version, root)
    words = "--partition 0 --offset earliest --max-messages 2 --isolation-level read_committed"
    assert tools_4.console_consumer(f"127.0.0.1:{kafka.port}", TP.topic, *words.split()).split()[-2:] == [
        "first",
        "last",
    ]
    kafka.stop()
    with kstore.Log.open(root / str(TP), readonly=True) as again:
        assert [record.value for record in again.read(isolation="read_committed")] == [b"first", b"last"]
