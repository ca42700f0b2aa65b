"""The mark of a deleted topic, and what becomes of its archive (rule explicit-deletion).

The mark is JSON: `{"topic": "orders", "deleted_ms": 1700000000000}`.
"""

import json
import re
from enum import Enum, auto
from typing import NamedTuple

from kstore.model import LONG_MAX
from kstore.remote.envelope import DamagedArchiveError, require

MAX_MARK_BYTES = 1024
# The metadata of a broker may still list a topic for a while after its deletion has begun.
WITHDRAW_AFTER_MS = 3_600_000


class Mark(NamedTuple):
    topic: str
    deleted_ms: int

    def encode(self) -> bytes:
        return json.dumps(self._asdict()).encode()


def is_topic_name(name: object) -> bool:
    return isinstance(name, str) and re.fullmatch(r"[A-Za-z0-9._-]{1,249}", name) is not None


def decode_mark(content: bytes) -> Mark:
    """Raises DamagedArchiveError."""
    try:
        mark = Mark(**json.loads(content))
    except ValueError, TypeError, RecursionError:
        raise DamagedArchiveError("the mark is not the JSON of a deletion") from None
    is_time = type(mark.deleted_ms) is int and 0 <= mark.deleted_ms <= LONG_MAX
    require(is_topic_name(mark.topic) and is_time, "the mark has an invalid topic or time")
    return mark


class MarkAction(Enum):
    WAIT = auto()
    WITHDRAW = auto()  # Remove only the mark, because the topic has returned from a backup.
    DELETE = auto()


def judge_mark(mark: Mark, *, is_in_metadata: bool, delay_ms: int, now_ms: int) -> MarkAction:
    age_ms = now_ms - mark.deleted_ms
    if is_in_metadata:
        return MarkAction.WITHDRAW if age_ms >= WITHDRAW_AFTER_MS else MarkAction.WAIT
    return MarkAction.DELETE if age_ms >= delay_ms else MarkAction.WAIT
