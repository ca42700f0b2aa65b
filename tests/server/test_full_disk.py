"""A broker on its own whose disk is really full: it starts, serves reads, and every way to free space works."""

import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kstore.log.file_table import RESERVE_FILE
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from tests.chaos.cluster import eventually
from tests.chaos.disk import REAL_FILE_SYSTEMS, fill, small_disk, why_no_small_disk
from tests.fix_broker import UNFLUSHED, Client, batch
from tests.judge.kstore import KstoreServer

pytestmark = [pytest.mark.slow, pytest.mark.skipif(why_no_small_disk() is not None, reason=str(why_no_small_disk()))]

NONE, STORAGE_ERROR = 0, 56
TOPIC_RESOURCE = 2
LARGE = batch(bytes(200_000))
BATCHES = 50


@pytest.fixture(params=["tmpfs", *REAL_FILE_SYSTEMS])
def disk(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Path]:
    with small_disk(tmp_path / "data", 24, request.param) as directory:
        yield directory


@pytest.fixture
def server(request: pytest.FixtureRequest, disk: Path) -> Iterator[KstoreServer]:
    """It has the topics `large`, with 10 MB in its active segment, and `small`. Its disk is full."""
    overrides = {"log.retention.ms": "-1", "offsets.topic.num.partitions": "1", **getattr(request, "param", {})}
    with KstoreServer(disk, overrides=overrides) as started:
        with Client(started.port) as client:
            client.create_topic("large")
            client.create_topic("small")
            assert client.produce("small", batch(b"kept")).error_code == NONE
            assert [client.produce("large", LARGE).error_code for _ in range(BATCHES)] == [NONE] * BATCHES
            fill_until_refused(disk, client)
        yield started


def fill_until_refused(disk: Path, client: Client) -> None:
    """XFS may have allocated room after the end of the segment, so some appends can succeed on a full disk."""

    def append() -> int:
        fill(disk / "filler")
        return int(client.produce("large", LARGE).error_code)

    eventually(append, wanted=lambda code: code == STORAGE_ERROR, what="a refused append")


def stop(server: KstoreServer) -> int:
    return server.end(signal.SIGTERM, 60)


def delete_topic(client: Client) -> int:
    return int(client.ask(DeleteTopicsRequest(topic_names=["large"], timeout_ms=5000), 5).responses[0].error_code)


def delete_records(client: Client, offset: int = -1) -> int:
    partition = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=offset)
    topic = DeleteRecordsRequest.DeleteRecordsTopic(name="large", partitions=[partition])
    return int(client.ask(DeleteRecordsRequest(topics=[topic], timeout_ms=5000), 2).topics[0].partitions[0].error_code)


def lower_retention(client: Client) -> int:
    config = IncrementalAlterConfigsRequest.AlterableConfig(name="retention.ms", config_operation=0, value="1")
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource(
        resource_type=TOPIC_RESOURCE, resource_name="large", configs=[config]
    )
    return int(client.ask(IncrementalAlterConfigsRequest(resources=[resource]), 1).responses[0].error_code)


def wait_for_append(client: Client, topic: str) -> None:
    eventually(lambda: client.produce(topic, LARGE).error_code, wanted=lambda code: code == NONE, what="an append")


def leader_epoch(client: Client, topic: str) -> int:
    asked = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=topic)])
    return int(client.ask(asked, 12).topics[0].partitions[0].leader_epoch)


@pytest.mark.parametrize("free_space", [delete_topic, delete_records, lower_retention])
def test_space_is_freed_after_restarts_on_a_full_disk(server: KstoreServer, disk: Path, free_space: Any) -> None:
    """Another program takes all that is free after each stop. The default delays of minutes do not apply."""
    server.kill()
    fill(disk / "filler")
    server.start()
    assert stop(server) == 0
    assert (disk / ".kafka_cleanshutdown").exists()
    fill(disk / "filler")
    server.start()
    fill(disk / "filler")
    with Client(server.port) as client:
        assert client.values("small") == [b"kept"]
        assert client.values("large", BATCHES - 1)[0] == bytes(200_000)
        assert client.produce("small", LARGE).error_code == STORAGE_ERROR
        assert free_space(client) == NONE
        wait_for_append(client, "small")


@pytest.mark.parametrize("server", [UNFLUSHED], ids=["unflushed"], indirect=True)
def test_broker_without_a_reserve_serves_reads_and_reports_its_unclean_stop(server: KstoreServer, disk: Path) -> None:
    """Kafka or an earlier version has filled the disk."""
    server.kill()
    (disk / RESERVE_FILE).unlink()
    fill(disk / "filler")
    server.start()
    assert stop(server) == 1
    assert "the stop was not clean" in server.log_text().splitlines()[-1]
    assert "No space left on device" in server.log_text().splitlines()[-1]
    server.start()
    with Client(server.port) as client:
        assert client.values("small") == [b"kept"]
        assert client.values("large", BATCHES - 1)[0] == bytes(200_000)
        # The last block of the segment has space for this record, but the log may have lost records of its epoch.
        assert client.produce("small", batch(b"too early")).error_code == STORAGE_ERROR
        assert leader_epoch(client, "small") == 0
        (disk / "filler").unlink()
        wait_for_append(client, "small")
        assert leader_epoch(client, "small") == 1
    assert stop(server) == 0


def test_deleted_records_do_not_return_after_a_kill(server: KstoreServer, disk: Path) -> None:
    with Client(server.port) as client:
        assert delete_records(client, 10) == NONE
    eventually((disk / "log-start-offset-checkpoint").exists, wanted=bool)
    server.kill()
    server.start()
    with Client(server.port) as client:
        assert client.fetch("large", 10).log_start_offset == 10


@pytest.mark.parametrize("server", [UNFLUSHED], ids=["unflushed"], indirect=True)
def test_offsets_are_committed_with_half_of_the_reserve(server: KstoreServer, disk: Path) -> None:
    def commit(client: Client) -> int:
        partition = OffsetCommitRequest.OffsetCommitRequestPartition(committed_offset=1, committed_metadata="x" * 4000)
        topic = OffsetCommitRequest.OffsetCommitRequestTopic(name="small", partitions=[partition])
        return int(client.ask(OffsetCommitRequest(group_id="g", topics=[topic]), 8).topics[0].partitions[0].error_code)

    (disk / "filler").unlink()
    with Client(server.port) as client:
        wait_for_append(client, "small")
        eventually(lambda: client.ask(FindCoordinatorRequest(key="g"), 3).error_code, wanted=lambda code: code == NONE)
        eventually(lambda: commit(client), wanted=lambda code: code == NONE)
        fill_until_refused(disk, client)
        # A thread that ends its own loan may take the space of a single commit.
        refused = (number for number in range(1000) if all(commit(client) != NONE for _ in range(3)))
        assert 100 < next(refused) < 200
        assert delete_topic(client) == NONE


def test_topic_that_was_created_on_a_full_disk_works_when_there_is_space(server: KstoreServer, disk: Path) -> None:
    with Client(server.port) as client:
        # The last block of the metadata log has space for its records.
        topic = CreateTopicsRequest.CreatableTopic(name="new", num_partitions=1, replication_factor=1)
        assert client.ask(CreateTopicsRequest(topics=[topic]), 7).topics[0].error_code == NONE
        assert client.produce("new", batch(b"x")).error_code == STORAGE_ERROR
        (disk / "filler").unlink()
        wait_for_append(client, "new")
