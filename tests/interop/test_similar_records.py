"""Kafka's own producer fills batches by their compressed size: similar records make batches of hundreds of MB."""

from pathlib import Path

import pytest

from kstore._native.storage.file_records import FileRecords
from tests.interop.conftest import Broker, NewTopic
from tests.judge.tools import KafkaTools

pytestmark = pytest.mark.kafka

COUNT = 120_000
LINE = "an ordinary line of a log that repeats itself again and again " * 200
REFUSED_BEFORE = 64 << 20  # the largest batch must decompress to more than this, and still be accepted


@pytest.mark.parametrize("codec", ["lz4", "zstd"])
def test_no_record_of_a_large_batch_is_lost(
    broker: Broker, new_topic: NewTopic, tools_39: KafkaTools, codec: str, tmp_path: Path
) -> None:
    topic = new_topic()
    payload = tmp_path / "payload"
    payload.write_text(LINE + "\n")
    producer = {"compression.type": codec, "batch.size": 1_000_000, "linger.ms": 5000, "acks": "all"}
    sent = tools_39.run(
        "org.apache.kafka.tools.ProducerPerformance",
        *("--topic", topic, "--num-records", COUNT, "--payload-file", payload, "--throughput", -1),
        *("--producer-props", f"bootstrap.servers={broker.bootstrap}", *(f"{k}={v}" for k, v in producer.items())),
    )
    assert f"{COUNT} records sent" in sent
    assert tools_39.get_offsets(broker.bootstrap, "--topic", topic).split() == [f"{topic}:0:{COUNT}"]
    log = FileRecords(broker.partition_directory(topic) / "00000000000000000000.log", writable=False)
    largest = max(header.last_offset - header.base_offset + 1 for header in log.batch_headers())
    assert largest * len(LINE) > REFUSED_BEFORE, "the batches are not as large as this test wants them"
