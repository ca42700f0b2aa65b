"""Builds batches of dead letters that fit their topic. No I/O.

A letter names its record in headers. A copy adds the key, the value and the headers of the record. A letter that lacks
its copy gives the reason in one more header, because it would otherwise look like that of an empty record.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.compression_types import NONE, PRODUCER_COMPRESSION, ZSTD
from kstore.log.config import LogConfig
from kstore.log.queues.deliveries import REJECT, RELEASE, Change
from kstore.model import TopicPartition

PREFIX = "__dlq.errors."
OMISSION = f"{PREFIX}copy.omitted"
TOO_LARGE, UNREADABLE = "The record is too large for this topic.", "The record is deleted or damaged."
NO_HEADERS = "The headers of the record are too large for this topic."
# Kafka's texts, which programs may compare.
MESSAGES = {REJECT: "Offset rejected by client.", RELEASE: "Offset delivery count exceeded the threshold."}


class Original(NamedTuple):
    record: Record
    compression: int


class Letter(NamedTuple):
    group_id: str
    source: TopicPartition
    offset: int
    failure: Change
    original: Original | None = None
    omission: str = ""

    def headers(self) -> list[tuple[str, bytes | None]]:
        facts = {
            "topic": self.source.topic,
            "partition": self.source.partition,
            "offset": self.offset,
            "group": self.group_id,
            "delivery.count": self.failure.count,
            "message": MESSAGES[self.failure.cause],
        }
        own = {PREFIX + name: str(value).encode() for name, value in facts.items()}
        if self.omission:
            own[OMISSION] = self.omission.encode()
        copied = () if self.original is None or self.omission else self.original.record.headers
        # The record may be a letter that was put back.
        return [*((name, value) for name, value in copied if name not in own and name != OMISSION), *own.items()]


def fitting_batches(
    letters: Sequence[Letter], config: LogConfig, now_ms: int
) -> Iterator[tuple[Sequence[Letter], bytearray]]:
    """Yields alternative batches that begin with the first letter, best first, because the leader may refuse one."""
    for some, compression in _choices(letters, config):
        builder = BatchBuilder(compression=compression)
        for letter in some:
            record = None if letter.original is None else letter.original.record
            key, value = (None, None) if record is None else (record.key, record.value)
            if key is None and config.compact:
                key = f"{letter.source}-{letter.offset}".encode()
            builder.append(now_ms, key, value, letter.headers())
        if len(batch := builder.build()) <= min(config.max_message_bytes, config.segment_bytes):
            yield some, batch


def _choices(letters: Sequence[Letter], config: LogConfig) -> Iterator[tuple[Sequence[Letter], int]]:
    first = letters[0]
    while letters:
        yield letters, NONE
        letters = letters[: len(letters) // 2]
    if first.original is None:
        return
    codecs = [config.target_compression]
    if config.target_compression == PRODUCER_COMPRESSION:
        codecs = [first.original.compression, ZSTD]  # The readers of the record have the first one.
    for letter in (first, first._replace(omission=NO_HEADERS)):
        yield from (([letter], codec) for codec in codecs)
    yield [first._replace(original=None, omission=TOO_LARGE)], NONE
