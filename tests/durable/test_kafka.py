"""Kafka cannot replay a journal, so it must not start beside one."""

import pytest

import kstore
from kstore.log.file_table import JOURNAL_DIR
from tests.durable.crashed import VALUES, crash, values
from tests.fix_broker import Client, batch
from tests.judge import home
from tests.judge.java import JudgeError
from tests.judge.kafka import KafkaBroker

pytestmark = [pytest.mark.kafka, pytest.mark.extended]


def test_kafka_starts_only_after_a_clean_stop_and_then_has_every_record(tmp_path):
    crashed = crash(tmp_path / "source", tmp_path / "crashed")
    with pytest.raises(JudgeError), (kafka := KafkaBroker(home.KAFKA_4, crashed)):
        pass
    assert f"{JOURNAL_DIR}' is not in the form of topic-partition" in kafka.log_text()
    kstore.Broker(crashed, durable=True).close()
    assert values(crashed) == VALUES
    with KafkaBroker(home.KAFKA_4, crashed) as kafka, Client(kafka.port) as client:
        assert client.produce("t", batch(b"next")).base_offset == len(VALUES)
