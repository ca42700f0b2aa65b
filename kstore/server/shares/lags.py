"""The end offsets of partitions, from which the group coordinator computes the lag of a share group (KIP-1226)."""

import asyncio
from collections.abc import Collection

from kstore.errors import BrokerUnreachableError, KafkaError, LeaderNotAvailableError, error_of
from kstore.errors.frames import drop_frames
from kstore.errors.names import error_name
from kstore.model import LATEST_TIMESTAMP, TopicPartition
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.replica.partition import CONSUMER
from kstore.server.shares.state_client import StateClient

LIST_OFFSETS_VERSION = 6

type EndOffsets = dict[TopicPartition, int | KafkaError]


async def end_offsets(client: StateClient, partitions: Collection[TopicPartition]) -> EndOffsets:
    found: EndOffsets = {}
    elsewhere: dict[int, dict[str, list[int]]] = {}  # leader -> topic -> partitions
    for key in partitions:
        if client.others is None or (leader := client.others.leader_of(key)) == client.context.node_id:
            found[key] = _own_end_offset(client, key)
        else:
            found[key] = LeaderNotAvailableError(f"the leader of {key} does not respond")
            elsewhere.setdefault(leader, {}).setdefault(key.topic, []).append(key.partition)
    for offsets in await asyncio.gather(*(_ask(client, leader, topics) for leader, topics in elsewhere.items())):
        found |= offsets
    return found


def _own_end_offset(client: StateClient, key: TopicPartition) -> int | KafkaError:
    try:
        partition = client.context.replicas.get(*key)
        partition.require_leader(partition.leader_epoch)
    except KafkaError as error:
        return drop_frames(error)
    return partition.log.high_watermark


async def _ask(client: StateClient, leader: int, topics: dict[str, list[int]]) -> EndOffsets:
    assert client.others is not None
    request = ListOffsetsRequest(replica_id=CONSUMER)
    request.topics = [
        request.ListOffsetsTopic(
            name=name,
            partitions=[request.ListOffsetsPartition(partition_index=i, timestamp=LATEST_TIMESTAMP) for i in indexes],
        )
        for name, indexes in topics.items()
    ]
    try:
        response = await client.others.ask(leader, request, LIST_OFFSETS_VERSION)
    except BrokerUnreachableError:
        return {}
    return {
        TopicPartition(topic.name, each.partition_index): (
            error_of(each.error_code, f"broker {leader}: {error_name(each.error_code)}")
            if each.error_code
            else each.offset
        )
        for topic in response.topics
        for each in topic.partitions
    }
