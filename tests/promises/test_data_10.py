"""The journal of format 10 gives back the records and the commit that a power cut has taken from their segments."""

import shutil
from contextlib import closing
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

import kstore
from kstore.errors import KafkaStorageError
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.promises.content_10 import GROUP, JOURNALED, JOURNALED_OFFSET, PARTITIONS, SYNCED, TOPIC

FORMAT_10 = Path(__file__).resolve().parent / "format-10"
VALUES = [*SYNCED, *JOURNALED]
# The records and the commit get older with every run.
FOR_EVER = {"log.retention.ms": "-1", "offsets.retention.minutes": str(2**31 - 1), "offsets.topic.num.partitions": "1"}


@pytest.fixture(params=["killed", "power-cut"])
def directory(request, tmp_path):
    return shutil.copytree(FORMAT_10 / request.param, tmp_path / request.param)


def test_reader_refuses_only_the_segments_that_lack_records():
    with kstore.Log.open(FORMAT_10 / "killed" / f"{TOPIC}-0", readonly=True) as log:
        assert [record.value for record in log] == VALUES
    with pytest.raises(KafkaStorageError, match="only in the journal"):
        list(kstore.Log.open(FORMAT_10 / "power-cut" / f"{TOPIC}-0", readonly=True))


def test_store_replays_the_journal(directory):
    with kstore.LogStore.open(directory) as store:
        for partition in range(PARTITIONS):
            assert [record.value for record in store.log(TOPIC, partition)] == VALUES
    assert not list(directory.glob("kstore_journal*"))


@pytest.mark.parametrize("options", [[], ["--no-durable"]])
def test_broker_serves_the_records_and_the_commit(directory, options):
    with KstoreServer(directory, overrides=FOR_EVER, options=options) as server:
        for partition in range(PARTITIONS):
            write(server.bootstrap, TOPIC, [b"new"], partition)
            assert values_in(server.bootstrap, TOPIC, partition) == [*VALUES, b"new"]
        with closing(Consumer({"bootstrap.servers": server.bootstrap, "group.id": GROUP})) as consumer:
            assert consumer.committed([TopicPartition(TOPIC, 0)], 30)[0].offset == JOURNALED_OFFSET
    assert not list(directory.rglob("*.damaged"))
