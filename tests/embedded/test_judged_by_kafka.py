"""Apache Kafka serves a directory that the library wrote, and the library opens one that Kafka wrote."""

import os
import shutil
import time
from pathlib import Path

import pyarrow
import pytest

import kstore
from kstore._native.storage.zeros_ahead import UNFINISHED
from kstore.log.dirs.dir_lock import is_locked_by_kafka
from kstore.log.file_table import TRUNCATION_MARK
from tests.embedded.logs import fill_flushed, first_segment, zeros_of
from tests.fix_broker import Client, batch, records_in
from tests.fix_kafka import StartKafka
from tests.judge.home import KAFKA_4
from tests.judge.tools import KafkaTools
from tests.marks import slow

pytestmark = pytest.mark.kafka

VERSIONS = pytest.mark.parametrize("version", [slow("3.9.1"), KAFKA_4])


def served(client: Client, topic: str, partition: int = 0) -> list[tuple[int, int, bytes | None, bytes | None]]:
    """The records that a consumer is given, once the partition has a leader after the start."""
    deadline = time.monotonic() + 60
    while (answer := client.fetch(topic, 0, partition=partition)).error_code:
        assert time.monotonic() < deadline, answer
    return [(each.offset, each.timestamp, each.key, each.value) for each in records_in(answer.records)]


def produce(client: Client, topic: str, value: bytes, *, partition: int) -> None:
    """Until the partition has a leader again it is refused."""
    deadline = time.monotonic() + 60
    while (answer := client.produce(topic, batch(value), partition=partition)).error_code:
        assert time.monotonic() < deadline, answer


def appended(log: kstore.Log) -> list[tuple[int, int, bytes | None, bytes | None]]:
    return [(each.offset, each.timestamp, each.key, each.value) for each in log.read()]


@pytest.mark.extended
@VERSIONS
def test_kafka_and_a_store_continue_each_others_logs(version: str, tmp_path: Path, start_kafka: StartKafka) -> None:
    data = tmp_path / "data"
    with kstore.LogStore.open(data) as store:
        store.create("orders", partitions=2, max_message_bytes=123_456)
        log = store.log("orders", 1, compression="zstd")
        log.extend(kstore.Message(b"value %d" % i, key=b"k", headers={"h": b"v"}) for i in range(100))
        log.append(b"alone")
        expected = appended(log)
        log.cursor("mailer").commit(log[-1])
    (data / "orders-1" / TRUNCATION_MARK).touch()
    kafka = start_kafka(version, data)
    with Client(kafka.port) as client:
        assert served(client, "orders", 1) == expected
        produce(client, "orders", b"from kafka", partition=1)
    with kstore.LogStore.open(data, readonly=True) as store:
        assert pyarrow.table(store.scan("orders"))["value"].to_pylist()[99:] == [b"value 99", b"alone", b"from kafka"]
    kafka.stop()
    with kstore.LogStore.open(data) as store:
        assert store.topics["orders"] == 2
        log = store.log("orders", 1)
        assert [record.value for record in log.cursor("mailer")] == [b"from kafka"]
        assert log.append(b"and on") == 102
        assert store._host.replicas.get("orders", 0).log.config.max_message_bytes == 123_456


@pytest.mark.extended
@VERSIONS
def test_kafka_serves_a_killed_store_with_zeros(version: str, tmp_path: Path, start_kafka: StartKafka) -> None:
    with kstore.LogStore.open(tmp_path / "data", clock=kstore.ManualClock(time.time_ns() // 10**6)) as store:
        store.create("orders", partitions=2)
        logs = store.log("orders", 0), store.log("orders", 1)
        for log in logs:
            fill_flushed(log)
            assert zeros_of(log) > 0
        with first_segment(logs[1]).open("r+b") as file:  # The kill has interrupted an append here.
            os.pwrite(file.fileno(), bytes([UNFINISHED, 0, 0, 70, 0, 0, 0, 0, 2]), logs[1].size_in_bytes + 8)
        expected = [appended(log) for log in logs]
        killed = shutil.copytree(tmp_path / "data", tmp_path / "killed")
    with Client(start_kafka(version, killed).port) as client:
        assert [served(client, "orders", partition) for partition in range(2)] == expected


@pytest.mark.extended
@VERSIONS
def test_kafka_serves_a_log_that_a_store_took_in(version: str, tmp_path: Path, start_kafka: StartKafka) -> None:
    data = tmp_path / "events"
    with kstore.Log.open(data, compression="lz4", segment_bytes=2000) as log:
        for i in range(100):
            log.append(b"value %d" % i * 10)
        log.delete_before(5)
        expected = appended(log)
    with kstore.LogStore.open(data) as store:
        assert appended(store.log("log")) == expected
    kafka = start_kafka(version, data)
    with Client(kafka.port) as client:
        found = []
        offset = 5
        while offset < 100:
            deadline = time.monotonic() + 60
            while (answer := client.fetch("log", offset)).error_code:
                assert time.monotonic() < deadline, answer
            found += [(each.offset, each.timestamp, each.key, each.value) for each in records_in(answer.records)]
            offset = found[-1][0] + 1
        assert found == expected


@VERSIONS
def test_kafkas_tool_reads_every_file_of_a_log(version: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    tools = request.getfixturevalue("tools_39" if version == "3.9.1" else "tools_4")
    assert isinstance(tools, KafkaTools)
    with kstore.Log.open(tmp_path, compression="snappy", segment_bytes=4000, index_interval_bytes=300) as log:
        for i in range(50):
            log.extend(kstore.Message(b"%d" % i * j, key=b"k", headers=[("h", None)]) for j in range(1, 20))
        path = Path(log.path)
    tools.assert_partition_is_sound(path)


@pytest.mark.slow
def test_kafka_opens_a_backup_of_itself_and_of_a_log_that_was_shared(tmp_path: Path, start_kafka: StartKafka) -> None:
    with kstore.Log.open(tmp_path / "data", shared=True) as log, log.queue("mailer") as queue:
        log.extend(["one", "two"])
        queue.take().reject("an error")
    kstore.LogStore.open(tmp_path / "data").close()
    with kstore.Broker(tmp_path / "data"):
        kstore.backup(tmp_path / "data", tmp_path / "first")
    values = [b"one", b"two"]
    for source, target in (("first", "second"), ("second", "third")):
        kafka = start_kafka(KAFKA_4, tmp_path / source)
        with Client(kafka.port) as client:
            assert [value for *_, value in served(client, "log")] == values
            produce(client, "log", b"from kafka", partition=0)
            values.append(b"from kafka")
        kstore.backup(tmp_path / source, tmp_path / target)
        assert is_locked_by_kafka(str(tmp_path / source))
        kafka.stop()
