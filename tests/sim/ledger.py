"""The ledger of the records that were acknowledged to producers or read by consumers."""

from typing import Any

from kstore._native.batches.batch import iter_batches
from kstore.model import TopicPartition
from tests.sim.invariants import Judge, Violation


def values(data: bytes) -> dict[int, bytes]:
    """Offset -> value of all records in whole batches."""
    found: dict[int, bytes] = {}
    for batch in iter_batches(data, allow_partial_tail=True):
        for record in batch.records():
            found[record.offset] = bytes(record.value or b"")
    return found


class Ledger:
    def __init__(self, judge: Judge) -> None:
        self._judge = judge
        # The values acknowledged with acks=all, by offset.
        self.acknowledged: dict[TopicPartition, dict[int, bytes]] = {}
        # The acknowledged values of each idempotent producer, in the order of sending.
        self.in_order: dict[tuple[str, TopicPartition], list[bytes]] = {}
        self.seen: dict[TopicPartition, dict[int, bytes]] = {}
        self.sent = 0

    def is_next(self, producer: str, key: TopicPartition, sent: list[bytes]) -> None:
        """Records that these values of an idempotent producer are acknowledged, like all its earlier ones."""
        self.in_order.setdefault((producer, key), []).extend(sent)

    def was_acknowledged(self, producer: str, key: TopicPartition, base_offset: int, sent: list[bytes]) -> None:
        """Records an acknowledgement with acks=all, and checks that the records are committed."""
        if not self._judge.is_committed(key, base_offset + len(sent)):
            raise Violation(
                f"{key}: offsets {base_offset} to {base_offset + len(sent) - 1} are acknowledged to {producer}, and"
                f" only what is below {self._judge.history_of(*key).end} was committed"
            )
        promised = self.acknowledged.setdefault(key, {})
        for offset, value in enumerate(sent, base_offset):
            other = promised.setdefault(offset, value)
            if other != value:
                raise Violation(f"{key}: offset {offset} was promised to {other!r} and to {value!r}")

    def was_seen(self, consumer: str, key: TopicPartition, offset: int, value: bytes) -> None:
        known = self.seen.setdefault(key, {})
        other = known.setdefault(offset, value)
        if other != value:
            raise Violation(f"{consumer} sees {value!r} at offset {offset} of {key}, and {other!r} was seen there")

    def compare(self, key: TopicPartition, log: dict[int, bytes], start: int) -> None:
        """Compares the ledger with the final log from `start` on. Records below `start` were deleted."""
        for what, promised in (("acknowledged", self.acknowledged), ("seen", self.seen)):
            for offset, value in promised.get(key, {}).items():
                if offset >= start and log.get(offset) != value:
                    raise Violation(f"{key}: {value!r} was {what} at offset {offset}, where {log.get(offset)!r} is now")
        places: dict[bytes, list[int]] = {}
        for offset, value in sorted(log.items()):
            places.setdefault(value, []).append(offset)
        for (producer, where), sent in self.in_order.items():
            if where != key:
                continue
            last = -1
            for value in sent:
                found = places.get(value, [])
                if not found and start > 0 and last < 0:
                    continue  # deleted, like all earlier records
                if len(found) != 1:
                    raise Violation(f"{key}: {value!r} of {producer}, which is idempotent, lies at {found}")
                if found[0] <= last:
                    raise Violation(f"{key}: {value!r} of {producer} lies at {found[0]}, behind what came after it")
                last = found[0]

    def counts(self) -> dict[str, Any]:
        return {
            "acknowledged": sum(len(each) for each in self.acknowledged.values()),
            "seen": sum(len(each) for each in self.seen.values()),
        }
