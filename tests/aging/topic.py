"""One topic that grows old beside its model: its writers, its readers, and the checks of its files."""

from collections.abc import Iterable, Iterator
from itertools import chain, count, islice
from pathlib import Path
from random import Random
from typing import Any

import kstore
from kstore._native.batches.builder import BatchBuilder
from kstore.embedded.options import log_config, topic_configs
from kstore.log.partition.append import COORDINATOR
from kstore.model import LONG_MAX
from tests.aging.model import DAY, HOUR, Model, Table, offsets_in, table_of
from tests.aging.owners import Owner
from tests.log.build import marker

VALUE = b"secret"
# The most that a record takes on the disk, with a batch, a marker and index entries of its own.
RECORD_BYTES = 300


def random_options(random: Random) -> dict[str, Any]:
    options = {
        "cleanup_policy": random.choice(["delete", "compact", "compact", "compact,delete"]),
        "segment_bytes": random.choice([4000, 16_000, 1 << 20]),
        "segment_ms": random.choice([DAY, 7 * DAY]),
        "retention_ms": random.choice([3 * DAY, 30 * DAY]),
        "retention_bytes": random.choice([-1, -1, -1, 20_000]),
        "delete_retention_ms": random.choice([HOUR, DAY, 10 * DAY]),
        "min_compaction_lag_ms": random.choice([0, 0, DAY]),
        "min_cleanable_dirty_ratio": random.choice([0.1, 0.5]),
    }
    if random.random() < 0.75:
        options["max_compaction_lag_ms"] = random.choice([DAY, 5 * DAY])
    return options


def pairs(records: Iterable[Any]) -> Iterator[tuple[bytes, bytes | None]]:
    return ((record.key, record.value) for record in records)


class Topic:
    def __init__(self, name: str, owner: Owner, random: Random) -> None:
        self.name, self.owner, self.random = name, owner, random
        self.model = Model(log_config(topic_configs(owner.topics[name])))
        self.keys = random.choice([5, 60, 300])
        self.producer_ids = count(1)
        # A read that has paused: its records, its range, and the table that it must give.
        self.paused: tuple[Iterator[kstore.Record], range, Table] | None = None
        # The last record of each key that the cursor has delivered.
        self.copy: dict[bytes | None, kstore.Record] = {}

    @property
    def log(self) -> kstore.Log:
        return self.owner.logs[self.name]

    @property
    def now_ms(self) -> int:
        return self.owner.clock.now_ms()

    # --- writers ---

    def write(self, batches: int) -> None:
        random = self.random
        for _ in range(batches):
            if random.random() < 0.7:
                self._write_batch(None)
            else:
                self._write_batch(random.choice([*self.model.open, next(self.producer_ids)]))
            if random.random() < 0.2:
                self.end_transactions()

    def _write_batch(self, producer_id: int | None) -> None:
        random, now_ms, first_offset = self.random, self.now_ms, self.log._source.partition.log.log_end_offset
        producer: dict[str, Any] = {}
        if producer_id is not None:
            sequence = len(self.model.open.get(producer_id, ()))
            producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": sequence}
        builder = BatchBuilder(compression=random.randrange(5), is_transactional=bool(producer), **producer)
        for offset in range(first_offset, first_offset + random.choice([1, 3, 20])):
            key = b"%d" % random.randrange(self.keys)
            value = None if random.random() < 0.15 else VALUE + random.randbytes(30)
            builder.append(now_ms, key, value)
            self.model.append(offset, key, value, now_ms, producer_id)
        self.log._source.host.append(self.log._source.partition, builder.build(), now_ms, first_offset)

    def end_transactions(self) -> None:
        for producer_id in list(self.model.open):
            self._end(producer_id, commit=self.random.random() < 0.6)

    def _end(self, producer_id: int, *, commit: bool) -> None:
        data, append = (
            marker(producer_id, commit=commit, timestamp=self.now_ms),
            self.log._source.partition.append_as_leader,
        )
        self.owner.do(lambda: append(data, 0, len(data), required_acks=1, now_ms=self.now_ms, origin=COORDINATOR))
        if self.log._source.config.flush_messages == 1:
            self.log.flush()
        self.model.end_transaction(producer_id, self.now_ms, commit=commit)

    def delete_some(self) -> None:
        self.end_transactions()
        offset = self.random.randint(self.log.start_offset, self.log.end_offset)
        self.owner.delete_before(self.name, offset)
        self.model.delete_before(offset, self.now_ms)

    # --- readers ---

    def begin_read(self) -> None:
        self.finish_read()
        self.end_transactions()
        offsets = range(self.log.start_offset, self.log.end_offset)
        log = self.log if self.random.random() < 0.5 else kstore.Log.open(self.log.path, readonly=True)
        records = log.read(offsets.start, isolation="read_committed")
        first = list(islice(records, self.random.randrange(3)))
        self.paused = chain(first, records), offsets, self.model.table(offsets.start)

    def finish_read(self) -> None:
        if self.paused is None:
            return
        (records, offsets, table), self.paused = self.paused, None
        if self.log.start_offset == offsets.start:  # Otherwise the read may raise, as the manual says.
            assert table_of(pairs(records)) == table, "a read that has paused gives another table"

    def advance_cursor(self) -> None:
        """The copy is right, or the cursor raises an error. It does so only if it has missed a tombstone."""
        self.end_transactions()
        cursor, start_offset = self.log.cursor("copy"), self.log.start_offset
        if cursor.offset < start_offset:
            cursor.reset()
            self.copy.clear()
        missed = {at for at, each in self.model.records.items() if each.value is None} - set(range(cursor.offset))
        is_new = cursor.offset == 0
        try:
            for limit in (5, None):
                cursor = self.log.cursor("copy")
                for record in cursor.read(limit=limit):
                    self.copy[record.key] = record
                    missed.discard(record.offset)
                cursor.commit()
        except kstore.CursorError as error:
            if is_new or not missed or "has missed tombstones" not in str(error):
                raise
            cursor.reset()
            self.copy.clear()
            return
        table = table_of(pairs(each for each in self.copy.values() if each.offset >= start_offset))
        assert table == self.model.table(start_offset), "a cursor has another table, and has raised no error"

    # --- checks ---

    def check_table(self) -> None:
        start_offset = self.log.start_offset
        self.model.check_start(start_offset, self.now_ms, self.log._source.partition.log.size_in_bytes)
        self.model.check_nothing_left_early(set(self.stored_offsets()), start_offset, self.now_ms)
        # A start may forget an open transaction whose records have all expired. It then holds no reader back.
        tables = [self.model.table(start_offset, known_from=offset) for offset in (0, start_offset)]
        assert table_of(pairs(self.log.read(isolation="read_committed"))) in tables

    def stored_offsets(self) -> list[int]:
        return [offset for file in Path(self.log.path).glob("*.log*") for offset in offsets_in(file.read_bytes())]

    @property
    def is_held(self) -> bool:
        return bool(self.model.open) or self.paused is not None

    def check_deadlines(self, due_ms: int) -> None:
        if self.is_held:
            self.model.check_expired(self.stored_offsets(), due_ms)
        else:
            self.model.check_deadlines(self.stored_offsets(), due_ms, self.now_ms)

    def check_size(self) -> None:
        """For a log that has rested until its tombstones are gone. A dirty part may be as large as the clean one."""
        config, files = self.model.config, list(Path(self.log.path).iterdir())
        assert not any(VALUE in file.read_bytes() for file in files if ".log" not in file.name)
        size = sum(file.stat().st_size for file in files)
        live = 0 if config.delete else len(self.model.table(self.log.start_offset))
        assert size <= 2 * live * RECORD_BYTES + 4000, f"{size} bytes for {live} keys"
        dirty = len(self.log._source.partition.log.segments.above(self.log._source.partition.log.first_dirty_offset))
        assert not dirty or config.delete or config.max_compaction_lag_ms == LONG_MAX
        segments = 6 + dirty + 4 * size // config.segment_bytes
        assert len(files) <= 5 * segments, f"{len(files)} files for {size} bytes"
