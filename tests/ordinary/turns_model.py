"""The records that a directory must have while stores and brokers take turns on it."""

from typing import NamedTuple

DAY_MS = 86_400_000
# A store creates LEDGER without limits. A broker creates PRICES as a compacted topic, and HEIR without a policy.
LEDGER, PRICES, HEIR = "ledger", "prices", "heir"
PARTITIONS = [(topic, index) for topic in (LEDGER, PRICES, HEIR) for index in range(2)]
LAG, TOMBSTONES = "log.cleaner.min.compaction.lag.ms", "log.cleaner.delete.retention.ms"
# The defaults of the broker that a life may set. The first value is the one that it begins with.
DEFAULTS = {
    LAG: [0, 30 * DAY_MS],
    TOMBSTONES: [DAY_MS, 1000, 30 * DAY_MS],
    "log.cleanup.policy": ["delete", "compact"],
    "log.retention.bytes": [-1, 300],
    "log.retention.ms": [7 * DAY_MS, DAY_MS],
}


class Record(NamedTuple):
    key: bytes
    value: bytes | None
    time_ms: int


class PartitionModel:
    def __init__(self, topic):
        self.topic = topic
        # offset -> Record, without aborted ones
        self.records = {}
        self.removable = set()
        self._kept_ms = {}
        # The records that have once been old enough for a compaction.
        self._past_lag = set()
        # The offsets of each transaction, from its first record to its marker.
        self.transactions = []
        # The first offset that the consumer group has not read, and the offsets that the share group has got.
        self.position = 0
        self.delivered = set()

    def add(self, offset, key, values, now_ms):
        assert offset not in self.records
        self.records.update((offset + index, Record(key, value, now_ms)) for index, value in enumerate(values))

    def is_in_transaction(self, offset):
        return any(offset in each[1:] for each in self.transactions)

    def truncate(self, end_offset):
        self.records = {offset: record for offset, record in self.records.items() if offset < end_offset}
        self.transactions = [each for each in self.transactions if each.start < end_offset]
        self._kept_ms = {offset: kept_ms for offset, kept_ms in self._kept_ms.items() if offset < end_offset}
        self.removable &= self.records.keys()
        self._past_lag &= self.records.keys()
        self.delivered &= self.records.keys()
        self.position = min(self.position, end_offset)

    def allow_removals(self, defaults, now_ms, *, is_store):
        """A store honours the defaults that keep records, and removes nothing because of the others."""
        inherits = self.topic == HEIR and not is_store
        if self.topic == PRICES or (inherits and defaults["log.cleanup.policy"] == "compact"):
            now_kept_ms = max(defaults[TOMBSTONES], DAY_MS * is_store)
            latest = {self.records[offset].key: offset for offset in sorted(self.records)}
            for offset, (key, value, time_ms) in self.records.items():
                # The first compaction fixes the deadline of a tombstone, so a later default does not extend it.
                tombstones_ms = self._kept_ms[offset] = min(now_kept_ms, self._kept_ms.get(offset, now_kept_ms))
                is_obsolete = latest[key] != offset or (value is None and now_ms - time_ms >= tombstones_ms)
                if now_ms - time_ms >= defaults[LAG]:
                    self._past_lag.add(offset)
                # As in Kafka, a longer lag does not extend the deadline that a tombstone already has.
                if is_obsolete and (now_ms - time_ms >= defaults[LAG] or (value is None and offset in self._past_lag)):
                    self.removable.add(offset)
        elif inherits:
            kept_ms = 0 if defaults["log.retention.bytes"] >= 0 else defaults["log.retention.ms"]
            self.removable |= {offset for offset, record in self.records.items() if now_ms - record.time_ms >= kept_ms}

    def check(self, name, found):
        """`found` has the key and the value by offset, as a reader at read_committed gets them."""
        expected = {offset: record[:2] for offset, record in self.records.items()}
        assert found.items() <= expected.items(), f"{name} has other records than were written"
        missing = sorted(expected.keys() - found.keys() - self.removable)
        assert not missing, f"{name} has lost or hides the records {missing}"
