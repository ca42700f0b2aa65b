"""The offsets of partitions, from their leaders."""

from collections.abc import Collection, Iterable

from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.places import Bounds, ByTopic, Key
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, READ_UNCOMMITTED
from kstore.protocol.messages.list_offsets import ListOffsetsRequest

VERSIONS = range(2, 6)
CONSUMER = -1
# Followers respond to this replica id too (ListOffsetsRequest.DEBUGGING_REPLICA_ID).
ANY_REPLICA = -2


def offsets_at(
    survey: Survey, keys: Iterable[Key], timestamp: int, isolation: int = READ_UNCOMMITTED
) -> dict[Key, int]:
    """Leaves out partitions with an error. The offset is -1 if no record is as late as `timestamp`."""

    def request_for(topics: ByTopic) -> ListOffsetsRequest:
        kind = ListOffsetsRequest
        asked = [
            kind.ListOffsetsTopic(
                name=name,
                partitions=[kind.ListOffsetsPartition(partition_index=each, timestamp=timestamp) for each in numbers],
            )
            for name, numbers in topics.items()
        ]
        return kind(replica_id=CONSUMER, isolation_level=isolation, topics=asked)

    return {
        (topic.name, each.partition_index): each.offset
        for response in survey.ask_leaders(keys, request_for, VERSIONS)
        for topic in response.topics
        for each in topic.partitions
        if not each.error_code
    }


def read_bounds(survey: Survey, keys: Collection[Key], isolation: int = READ_UNCOMMITTED) -> dict[Key, Bounds]:
    first = offsets_at(survey, keys, EARLIEST_TIMESTAMP)
    ends = offsets_at(survey, keys, LATEST_TIMESTAMP, isolation)
    return {key: Bounds(min(first[key], end), end) for key, end in ends.items() if key in first}


def replica_offsets(survey: Survey, topic: str, timestamp: int) -> dict[tuple[int, int], int]:
    """The local starts or the log ends by broker and partition. Leaves out the replicas that do not respond."""
    kind, partitions = ListOffsetsRequest, survey.topics[topic]
    asked = [kind.ListOffsetsPartition(partition_index=each.number, timestamp=timestamp) for each in partitions]
    request = kind(replica_id=ANY_REPLICA, topics=[kind.ListOffsetsTopic(name=topic, partitions=asked)])
    return {
        (broker, each.partition_index): each.offset
        for broker, response in survey.ask_all(request, VERSIONS).items()
        for each in response.topics[0].partitions
        if not each.error_code
    }
