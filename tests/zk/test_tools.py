"""Admin requests to a member of a ZooKeeper cluster. The responses match Kafka 3.9.1 in ZooKeeper mode."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from kafka.protocol.admin import DescribeClientQuotasRequest, DescribeConfigsRequest, UpdateFeaturesRequest
from kafka.protocol.consumer import FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest
from kafka.protocol.metadata import ApiVersionsRequest, MetadataRequest

from tests.chaos.cluster import eventually
from tests.interop.pair import Pair, Question
from tests.interop.tool_questions import tool_questions
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.topics import create_topic, offset
from tests.judge.wire_client import message
from tests.zk.zk_brokers import kstore_member

pytestmark = [pytest.mark.extended, pytest.mark.kafka]

# The APIs of a KRaft cluster: DescribeQuorum, UnregisterBroker, ListConfigResources.
OF_KRAFT = {55, 64, 74}


@pytest.fixture
def pair(kafka_39_zookeeper: KafkaBroker, empty_zookeeper: ZooKeeper, tmp_path: Path) -> Iterator[Pair]:
    with kstore_member(tmp_path, 1, empty_zookeeper) as kstore:
        pair = Pair(kafka_39_zookeeper.port, kstore.port)
        yield pair
        pair.close()


@pytest.mark.slow
def test_admin_responses_match_kafka_in_zookeeper_mode(pair: Pair) -> None:
    # In ZooKeeper mode, Kafka has other error codes for filters and features than in KRaft mode.
    for question in tool_questions(without=(DescribeClientQuotasRequest, UpdateFeaturesRequest)):
        pair.ask(question)

    names = message(ApiVersionsRequest, client_software_name="judge", client_software_version="1")
    for side in (pair.kafka, pair.kstore):
        answer = side.client.ask(names, 4)
        assert not OF_KRAFT & {each["api_key"] for each in answer["api_keys"]}
        assert (answer["supported_features"], answer["finalized_features"]) == ([], [])

    # A topic that was just auto-created has no leader. The error code differs from KRaft mode.
    asked = message(MetadataRequest, topics=[{"name": "made-by-asking"}], allow_auto_topic_creation=True)
    answer = pair.ask(Question("Metadata", 9, lambda side: asked))
    assert answer["topics"][0]["error_code"] == 5


def test_describe_configs_of_loggers_but_not_of_kraft_resources(pair: Pair) -> None:
    for kind, name, code in ((8, "1", 0), (8, "2", 42), (16, "any", 42), (32, "any", 42)):
        resource: dict[str, Any] = {"resource_type": kind, "resource_name": name, "configuration_keys": ["root"]}
        asked = message(DescribeConfigsRequest, resources=[resource])
        for side in (pair.kafka, pair.kstore):
            (result,) = side.client.ask(asked, 4)["results"]
            names = [each["name"] for each in result["configs"]]
            assert (result["error_code"], names) == (code, [] if code else ["root"])


def test_fetch_with_a_replica_id_of_a_consumer(pair: Pair) -> None:
    """The leader used to respond NOT_LEADER_OR_FOLLOWER, because the replica id is none of its followers."""
    for side in (pair.kafka, pair.kstore):
        create_topic(side.client, "named")
        eventually(
            lambda side=side: offset(side.client, "named", 0)["error_code"],  # type: ignore[misc]
            wanted=lambda code: code == 0,
            what=f"{side.name} leads the topic",
        )
    for replica_id in (0, 7):
        parts = [{"partition_index": 0, "timestamp": -1}]
        ends = message(ListOffsetsRequest, replica_id=replica_id, topics=[{"name": "named", "partitions": parts}])
        pair.ask(Question("ListOffsets", 5, lambda side, it=ends: it))  # type: ignore[misc]
        parts = [{"partition": 0, "leader_epoch": 0}]
        epochs = message(
            OffsetForLeaderEpochRequest, replica_id=replica_id, topics=[{"topic": "named", "partitions": parts}]
        )
        pair.ask(Question("OffsetForLeaderEpoch", 3, lambda side, it=epochs: it))  # type: ignore[misc]
        parts = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 20}]
        fetch = message(
            FetchRequest, replica_id=replica_id, session_epoch=-1, topics=[{"topic": "named", "partitions": parts}]
        )
        pair.ask(Question("Fetch", 11, lambda side, it=fetch: it))  # type: ignore[misc]
