"""The offsets of partitions, from their leaders."""

from collections.abc import Collection, Iterable

from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.places import Bounds, ByTopic, Key, require
from kstore.errors import NONE, OffsetNotAvailableError
from kstore.model import EARLIEST_LOCAL_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, READ_UNCOMMITTED
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse

VERSIONS = range(2, 6)
LOCAL_START_VERSIONS = range(8, 10)
CONSUMER = -1
# Followers respond to this replica id too (ListOffsetsRequest.DEBUGGING_REPLICA_ID).
ANY_REPLICA = -2
# A working leader may not know an offset yet.
ANSWERS = {NONE, OffsetNotAvailableError.code}

type Result = ListOffsetsResponse.ListOffsetsPartitionResponse


def offsets_at(
    survey: Survey, keys: Iterable[Key], timestamp: int, isolation: int = READ_UNCOMMITTED
) -> dict[Key, int]:
    """Leaves out partitions with an error. The offset is -1 if no record is as late as `timestamp`."""
    return {key: each.offset for key, each in _ask(survey, keys, timestamp, isolation).items() if not each.error_code}


def _ask(survey: Survey, keys: Iterable[Key], timestamp: int, isolation: int = READ_UNCOMMITTED) -> dict[Key, Result]:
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

    versions = LOCAL_START_VERSIONS if timestamp == EARLIEST_LOCAL_TIMESTAMP else VERSIONS
    return {
        (topic.name, each.partition_index): each
        for response in survey.ask_leaders(keys, request_for, versions)
        for topic in response.topics
        for each in topic.partitions
    }


def read_bounds(
    survey: Survey, keys: Collection[Key], isolation: int = READ_UNCOMMITTED, *, needs_leaders: bool = False
) -> dict[Key, Bounds]:
    """Leaves out the unknown ones. With `needs_leaders`, a leader that is dead or refuses raises CommandError."""
    first, ends = _ask(survey, keys, EARLIEST_TIMESTAMP), _ask(survey, keys, LATEST_TIMESTAMP, isolation)
    answered = {key for key in first if key in ends and {first[key].error_code, ends[key].error_code} <= ANSWERS}
    if needs_leaders:
        require([key for key in keys if survey.partitions[key].leader is not None], answered)
    return {key: _bounds(first[key], end) for key, end in ends.items() if key in answered and not end.error_code}


def starts_without_end(survey: Survey, keys: Collection[Key]) -> dict[Key, int]:
    """The first offsets of those partitions whose leader works, but does not know their end."""
    ends = _ask(survey, keys, LATEST_TIMESTAMP)
    waiting = [key for key, each in ends.items() if each.error_code == OffsetNotAvailableError.code]
    return offsets_at(survey, waiting, EARLIEST_TIMESTAMP)


def _bounds(first: Result, end: Result) -> Bounds:
    epoch = end.leader_epoch if end.leader_epoch >= 0 else None
    if first.error_code:
        return Bounds(0, end.offset, epoch, is_first_known=False)
    return Bounds(min(first.offset, end.offset), end.offset, epoch)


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
