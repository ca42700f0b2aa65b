"""Partitions and places in them, as a command line names them.

beginning, end        the first offset, and the one after the last record
120                   an offset
-10                   the tenth record from the end
-1h                   the first record of the last hour; also s, m, d and w
2024-05-01T12:00Z     the first record of that time or later; the zone is optional only on a machine in UTC
"""

import argparse
import re
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import UTC, datetime
from typing import NamedTuple

from kstore.cli.terminal.errors import CommandError
from kstore.common.units import duration_ms_of
from kstore.model import LONG_MAX

# A topic and the number of a partition.
Key = tuple[str, int]
# Topic -> numbers of partitions.
type ByTopic = dict[str, list[int]]
BEGINNING = "beginning"
END = "end"
NAMES = {"beginning": BEGINNING, "earliest": BEGINNING, "end": END, "latest": END}
ARCHIVE_HINT = ". A tiered topic may be waiting for its remote storage; see `kstore cluster status`"


class RequestedOffset(NamedTuple):
    """An offset specification. `kind` is BEGINNING, END, "offset" or "time" (milliseconds)."""

    kind: str
    number: int = 0

    @property
    def counts_from_end(self) -> bool:
        return self.kind == "offset" and self.number < 0


def parse_offset(text: str, *, is_in_utc: bool = False) -> RequestedOffset:
    """Parses an offset argument, such as the value of `--from`. `is_in_utc` is for a field that is labelled so."""
    if text in NAMES:
        return RequestedOffset(NAMES[text])
    if re.fullmatch(r"\s*[-+]?\d+\s*", text):
        if abs(number := int(text)) > LONG_MAX:
            raise argparse.ArgumentTypeError(f"{text} is too large for an offset")
        return RequestedOffset("offset", number)
    if text.startswith("-") and (duration_ms := duration_ms_of(text[1:])) is not None:
        return RequestedOffset("time", max(0, round(1000 * time.time()) - duration_ms))
    try:
        timestamp_ms = parse_time_ms(text, is_in_utc=is_in_utc)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None
    if timestamp_ms is None:
        raise argparse.ArgumentTypeError(
            f"'{text}' is neither beginning, end, an offset, nor a time such as -1h or 2024-05-01T12:00:00Z"
        )
    return RequestedOffset("time", max(0, timestamp_ms))


def parse_time_ms(text: str, *, is_in_utc: bool = False) -> int | None:
    """A time of ISO 8601, or one that ends in UTC. None for other text.

    Raises ValueError for a time without a zone if that could mean two things: UTC, or the machine's local time.
    """
    try:
        moment = datetime.fromisoformat(re.sub(r" ?UTC$", "Z", text))
    except ValueError:
        return None
    if moment.tzinfo is None and not is_in_utc and (time.timezone or time.altzone):
        offset = time.strftime("%z")
        raise ValueError(
            f"'{text}' has no time zone, and this machine is not in UTC; write {moment.isoformat()}Z for UTC, or end it"
            f" with an offset such as {offset[:3]}:{offset[3:]}"
        )
    return round(1000 * moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())


class Bounds(NamedTuple):
    """The offsets that a partition has. `leader_epoch` is the leader's epoch, or None if it is unknown."""

    first_offset: int
    end_offset: int
    leader_epoch: int | None = None
    # False while the leader waits for its remote storage. `first_offset` is 0 then.
    is_first_known: bool = True

    @property
    def offset_count(self) -> int | None:
        return self.end_offset - self.first_offset if self.is_first_known else None

    def within(self, offset: int) -> int:
        return min(max(offset, self.first_offset), self.end_offset)

    def lag(self, committed: int | None) -> int:
        """The offsets that a group has not read. Deleted records do not count."""
        return self.end_offset - self.within(committed or 0)


def resolve(
    bounds: Mapping[Key, Bounds], requested: RequestedOffset, offsets_at: Callable[[int], Mapping[Key, int]]
) -> dict[Key, int]:
    """The requested offset within each of `bounds`. `offsets_at` asks the leaders for a time. Raises CommandError."""
    if requested.kind != END:
        require_first_offsets(bounds)
    at_time = offsets_at(requested.number) if requested.kind == "time" else dict.fromkeys(bounds, -1)
    require(bounds, at_time, ARCHIVE_HINT)
    return {key: _offset_in(each, requested, at_time[key]) for key, each in bounds.items()}


def require(keys: Iterable[Key], found: Collection[Key], hint: str = "") -> None:
    """Raises CommandError unless all `keys` were found."""
    if missing := [f"{topic}-{number}" for topic, number in keys if (topic, number) not in found]:
        more = f" and {len(missing) - 10} more" if missing[10:] else ""
        raise CommandError(f"no leader has sent the offsets of {', '.join(missing[:10])}{more}{hint}")


def require_first_offsets(bounds: Mapping[Key, Bounds]) -> None:
    """Raises CommandError."""
    if keys := [key for key, each in bounds.items() if not each.is_first_known]:
        raise CommandError(unknown_start_text(keys))


def unknown_start_text(keys: Iterable[Key]) -> str:
    topics = ", ".join(sorted({topic for topic, _ in keys}))
    return f"the first offsets of {topics} are unknown until the remote storage responds; see `kstore cluster status`"


def _offset_in(bound: Bounds, requested: RequestedOffset, offset_at_time: int) -> int:
    if requested.kind == BEGINNING:
        return bound.first_offset
    if requested.kind == END:
        return bound.end_offset
    if requested.kind == "time":
        # Without a record of that time or later, this is the end offset.
        return bound.within(offset_at_time) if offset_at_time >= 0 else bound.end_offset
    return bound.within(requested.number + (bound.end_offset if requested.number < 0 else 0))


def parse_topic(text: str) -> tuple[str, list[int]]:
    """Parses a topic argument: `orders`, or `orders:0,3` for some of its partitions. Raises CommandError."""
    topic, colon, numbers = text.partition(":")
    try:
        return topic, [int(number) for number in numbers.split(",")] if colon else []
    except ValueError:
        raise CommandError(f"{text}: give TOPIC or TOPIC:PARTITION,PARTITION") from None


def choose_partitions(topic: str, count: int, numbers: Collection[int]) -> list[Key]:
    """These partitions of a topic that has `count`, or all. Raises CommandError."""
    for number in numbers:
        if not 0 <= number < count:
            raise CommandError(f"{topic} has no partition {number}; its partitions are 0 to {count - 1}")
    return [(topic, number) for number in numbers or range(count)]


def by_topic(keys: Iterable[Key]) -> ByTopic:
    found: ByTopic = {}
    for topic, number in keys:
        found.setdefault(topic, []).append(number)
    return found
