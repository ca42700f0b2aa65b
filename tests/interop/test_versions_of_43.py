"""The versions that Kafka 4.3 added to everyday APIs: the same requests to it and to kstore get the same answers."""

from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest
from kafka.protocol.admin import DescribeClusterRequest, DescribeGroupsRequest, DescribeLogDirsRequest
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.producer import ProduceRequest

from tests.interop.pair import Pair, Question, Side
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic, offset
from tests.judge.wire_client import batch, message

pytestmark = pytest.mark.kafka

TOPIC, GROUP = "versions-of-43", "group-of-43"


# Once for each worker, like the brokers: a worker may run the tests of this module in several parts.
@pytest.fixture(scope="session")
def pair(kafka_4: KafkaBroker, kstore_server: KstoreServer) -> Iterator[Pair]:
    """Both with a topic that has records, and a group that has a coordinator."""
    pair = Pair(kafka_4.port, kstore_server.port)
    for side in (pair.kafka, pair.kstore):
        create_topic(side.client, TOPIC, 2)
        wait_until(partial(leads, side), timeout=20, what=f"{side.name} leads {TOPIC}")
        wait_until(partial(coordinates, side), timeout=30, what=f"{side.name} coordinates {GROUP}")
    pair.learn_topic_ids()
    yield pair
    pair.close()


def leads(side: Side) -> bool:
    return all(offset(side.client, TOPIC, number)["error_code"] == 0 for number in range(2))


def coordinates(side: Side) -> bool:
    find = message(FindCoordinatorRequest, key_type=0, coordinator_keys=[GROUP])
    if side.client.ask(find, 4)["coordinators"][0]["error_code"] != 0:
        return False
    described = side.client.ask(message(DescribeGroupsRequest, groups=[GROUP]), 5)
    return bool(described["groups"][0]["error_code"] == 0)


def produce(side: Side) -> Any:
    data = {"index": 0, "records": batch([(1_700_000_000_000, None, b"x")] * 3)}
    return message(ProduceRequest, acks=-1, timeout_ms=10_000, topic_data=[{"name": TOPIC, "partition_data": [data]}])


def fetch(side: Side) -> Any:
    parts = [{"partition": number, "fetch_offset": 0, "partition_max_bytes": 1 << 20} for number in range(2)]
    topics = [{"topic_id": side.topic_id(name), "partitions": parts} for name in (TOPIC, "missing")]
    return message(FetchRequest, max_wait_ms=0, min_bytes=0, max_bytes=1 << 20, session_epoch=-1, topics=topics)


def test_records_are_written_and_read(pair: Pair) -> None:
    pair.ask(Question("Produce", 12, produce))
    answer = pair.ask(Question("Fetch", 18, fetch))
    assert any(part["records"] for topic in answer["responses"] for part in topic["partitions"])


@pytest.mark.parametrize("version", [10, 11])
def test_offsets_are_listed(pair: Pair, version: int) -> None:
    for timestamp in range(-7, 1):
        parts = [{"partition_index": 0, "timestamp": timestamp}]
        topics = [{"name": TOPIC, "partitions": parts}]
        asked = message(ListOffsetsRequest, replica_id=-1, topics=topics, timeout_ms=1000)
        pair.ask(Question("ListOffsets", version, lambda side, it=asked: it))  # type: ignore[misc]


def test_metadata_and_the_cluster_are_described(pair: Pair) -> None:
    topics = [{"name": name} for name in (TOPIC, "missing")]
    asked = message(MetadataRequest, topics=topics, allow_auto_topic_creation=False)
    pair.ask(Question("Metadata", 13, lambda side: asked))
    for is_included in (False, True):
        cluster = message(DescribeClusterRequest, include_fenced_brokers=is_included)
        pair.ask(Question("DescribeCluster", 2, lambda side, it=cluster: it))  # type: ignore[misc]
    dirs = message(DescribeLogDirsRequest, topics=[{"topic": TOPIC, "partitions": [1]}])
    pair.ask(Question("DescribeLogDirs", 5, lambda side: dirs))


def test_offsets_of_groups_go_by_topic_id(pair: Pair) -> None:
    parts = [{"partition_index": number, "committed_offset": 2, "committed_metadata": "m"} for number in (0, 9)]

    def commit(side: Side) -> Any:
        topics = [{"topic_id": side.topic_id(name), "partitions": parts} for name in (TOPIC, "missing")]
        return message(OffsetCommitRequest, group_id=GROUP, topics=topics)

    def fetch_some(side: Side) -> Any:
        topics = [{"topic_id": side.topic_id(name), "partition_indexes": [0, 1, 9]} for name in (TOPIC, "missing")]
        return message(OffsetFetchRequest, groups=[{"group_id": GROUP, "topics": topics}])

    def fetch_all(side: Side) -> Any:
        return message(OffsetFetchRequest, groups=[{"group_id": GROUP, "topics": None}])

    pair.ask(Question("OffsetCommit", 10, commit))
    pair.ask(Question("OffsetFetch", 10, fetch_some))
    (group,) = pair.ask(Question("OffsetFetch", 10, fetch_all))["groups"]
    assert [part["committed_offset"] for topic in group["topics"] for part in topic["partitions"]] == [2]


def test_an_unknown_group_is_an_error(pair: Pair) -> None:
    for name in (GROUP, "missing"):
        asked = message(DescribeGroupsRequest, groups=[name])
        pair.ask(Question("DescribeGroups", 6, lambda side, it=asked: it))  # type: ignore[misc]
