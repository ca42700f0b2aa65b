"""Finds the point that a restore takes, and the topics within it."""

import math
from bisect import bisect_right
from collections.abc import Collection, Iterator, Sequence
from difflib import get_close_matches

from kstore.common.times import timestamp_text
from kstore.errors import BackupError
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.model import INTERNAL_TOPICS, METADATA_TOPIC
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import Header, State, lagging_text


class UnusablePointError(BackupError):
    """The point is incomplete or damaged. The message names the options of a restore."""


def point_at(history: History, sequences: Sequence[int], at_ms: int) -> int:
    """The sequence of the last point up to that time.

    A wrong clock may have given some chains their times, so the chain is chosen first. Within it the times ascend.
    """
    chains = list(_chains(history, sequences))
    if not (earlier := [(first_ms, own) for first_ms, own in chains if first_ms <= at_ms]):
        if not chains:
            return sequences[0]
        first_ms = min(first_ms for first_ms, _ in chains)
        raise BackupError(f"the oldest point of {history.address} is from {timestamp_text(first_ms)}")
    own = max(earlier, key=lambda each: (each[0], each[1][0]))[1]

    def time_from(index: int) -> float:
        """A point that cannot be read counts as late as the next one."""
        return next((each.time_ms for each in map(history.read_header, own[index:]) if each), math.inf)

    count = bisect_right(range(len(own)), float(at_ms), key=time_from)
    found = own[count - 1]
    # A lost successor may be the point of that time, and its restore then fails with an offer.
    may_be_later = found < sequences[-1] and time_from(count - 1) < at_ms and history.read_header(found + 1) is None
    return found + may_be_later


def _chains(history: History, sequences: Sequence[int]) -> Iterator[tuple[int, Sequence[int]]]:
    """The first time and the sequences of each chain, the newest first."""
    end = len(sequences)
    while end and (last := next(filter(None, map(history.read_header, reversed(sequences[:end]))), None)):
        own = sequences[(start := bisect_right(sequences, last.base - 1)) : end]
        yield next(filter(None, map(history.read_header, own)), last).time_ms, own
        end = start


def require_complete(history: History, header: Header, state: State) -> None:
    """Raises UnusablePointError."""
    if not state.lagging:
        return
    text = f"point {header.sequence} of {history.address} is incomplete: {lagging_text(state.lagging)}"
    text += ". `kstore log restore --incomplete` takes it all the same"
    if header.last_complete and (complete := history.read_header(header.last_complete)):
        text += f", and --point {complete.sequence} the last complete one, from {timestamp_text(complete.time_ms)}"
    raise UnusablePointError(text)


def topic_of(name: str) -> str:
    """That of a log or of a file in it. Empty for another file."""
    key = parse_partition_dir_name(name.partition("/")[0])
    return "" if key is None else key.topic


def with_topics(state: State, topics: Collection[str]) -> State:
    """Leaves out the other topics. The internal ones stay, because they have the offsets of the groups."""
    present = set(map(topic_of, (*state.logs, *state.lagging))) - {METADATA_TOPIC, ""}
    for name in sorted(set(topics) - present):
        hint = "".join(f"; did you mean {each}?" for each in get_close_matches(name, present, 1))
        raise BackupError(f"the point has no topic {name!r}{hint}")
    kept = {*topics, *INTERNAL_TOPICS, METADATA_TOPIC, ""}
    return state._replace(
        logs={name: each for name, each in state.logs.items() if topic_of(name) in kept},
        files={name: each for name, each in state.files.items() if "/" not in name or topic_of(name) in kept},
        lagging={name: each for name, each in state.lagging.items() if topic_of(name) in kept},
    )
