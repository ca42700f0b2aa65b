"""The record in which a forwarder stores its progress at the destination. It is JSON:

    {"version": 1, "log_id": "6f1c0a...", "place": [43, 42, 1562118782], "landmarks": [[0, 9041, 2667623361]], ...}

`place` has the next offset of the source, and the offset and checksum of the record before it. A landmark has the
partition, the offset and the checksum of a record at the destination, which shows a later loss there.
"""

import json
from collections.abc import Iterable
from typing import NamedTuple
from zlib import crc32

from kstore.embedded.reading.cursor_file import Place

VERSION = 1
# Only the partitions that were written last have a landmark, because each transaction repeats all landmarks.
MAX_LANDMARKS = 16


class Landmark(NamedTuple):
    partition: int
    offset: int
    checksum: int


def transactional_id_of(name: str, topic: str) -> str:
    """It is also the name of the position's topic."""
    return f"kstore-forward.{name}.{topic}"


def checksum_of(key: bytes | None, value: bytes | None) -> int:
    """It leaves out the timestamp, which a broker may replace."""
    return crc32(value or b"", crc32(key or b""))


class Position(NamedTuple):
    # The id of the sender.
    log_id: str
    place: Place
    landmarks: tuple[Landmark, ...] = ()
    # The id of the topic, and the partition for records without a key. Both are set with the first transaction.
    topic_id: str = ""
    keyless_partition: int = -1

    def moved(self, place: Place, landmarks: Iterable[Landmark]) -> Position:
        new = {each.partition: each for each in landmarks}
        kept = [each for each in self.landmarks if each.partition not in new]
        return self._replace(place=place, landmarks=(*kept, *new.values())[-MAX_LANDMARKS:])

    def encode(self) -> bytes:
        return json.dumps({"version": VERSION, **self._asdict()}, separators=(",", ":")).encode()


def parse_position(content: bytes) -> Position:
    """Raises ValueError."""
    try:
        fields = json.loads(content)
        if fields["version"] != VERSION:
            raise ValueError(f"it has version {fields['version']!r}, and this kstore reads version {VERSION}")
        found = Position(*(fields[name] for name in Position._fields))
        return found._replace(place=Place(*found.place), landmarks=tuple(Landmark(*each) for each in found.landmarks))
    except KeyError, TypeError, json.JSONDecodeError:
        raise ValueError(f"it is {content[:80]!r}") from None
