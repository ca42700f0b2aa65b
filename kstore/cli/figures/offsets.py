"""The offsets of partitions, from their leaders."""

from collections.abc import Collection, Iterable

from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Bounds, ByTopic, Key, RequestedOffset, offset_in
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP
from kstore.protocol.messages.list_offsets import ListOffsetsRequest

VERSIONS = range(2, 6)
CONSUMER = -1
READ_UNCOMMITTED, READ_COMMITTED = 0, 1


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


def resolve(survey: Survey, bounds: dict[Key, Bounds], requested: RequestedOffset) -> dict[Key, int]:
    """The requested offset in each partition of `bounds`. Raises CommandError."""
    at_time: dict[Key, int] = {}
    if requested.kind == "time":
        at_time = offsets_at(survey, bounds, requested.number)
        require(bounds, at_time)
    return {key: offset_in(each, requested, at_time.get(key, -1)) for key, each in bounds.items()}


def require(keys: Iterable[Key], found: Collection[Key]) -> None:
    """Raises CommandError unless all `keys` were found."""
    if missing := [f"{topic}-{number}" for topic, number in keys if (topic, number) not in found]:
        raise CommandError(f"no leader has sent the offsets of {', '.join(missing[:10])}")
