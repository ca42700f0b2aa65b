"""The records that LastRecords keeps give the same state as all records of the log."""

import random
import tracemalloc

import pytest

from kstore.server.coordinators.log_replay import new_last_records
from tests.fix_coordinator_log import CoordinatorLog


class Model:
    """Applies each record at once. A value is (base offset, bytes)."""

    def __init__(self):
        self.values, self.open = {}, {}

    def apply(self, key, value, base_offset, producer_id):
        if producer_id is None and value is None:
            for values in (self.values, *self.open.values()):
                values.pop(key, None)
        elif value is None:
            self.open.get(producer_id, {}).pop(key, None)
        else:
            (self.values if producer_id is None else self.open.setdefault(producer_id, {}))[key] = base_offset, value

    def end(self, producer_id, *, commit):
        for key, value in self.open.pop(producer_id, {}).items():
            if commit:
                self.values[key] = max(value, self.values.get(key, value))

    def state(self):
        return self.values, {producer_id: values for producer_id, values in self.open.items() if values}


@pytest.mark.parametrize("seed", range(30))
def test_kept_records_give_the_state_of_all_records(seed):
    chance, log, whole = random.Random(seed), CoordinatorLog(), Model()
    keys = [b"\0\2" + chance.randbytes(chance.randrange(40)) for _ in range(chance.choice((2, 10, 200)))]
    for _ in range(chance.randrange(400)):
        producer_id = chance.choice((None, None, 0, 1, 2**40))
        if producer_id is not None and chance.random() < 0.3:
            log.end(producer_id, commit=(commit := chance.random() < 0.7))
            whole.end(producer_id, commit=commit)
            continue
        values = [None, b"", chance.randbytes(8), chance.randbytes(300)]
        records = [(chance.choice(keys), chance.choice(values)) for _ in range(chance.randrange(1, 6))]
        base_offset = log.add(*records, producer_id=producer_id, compression=chance.randrange(5))
        for key, value in records:
            whole.apply(key, value, base_offset, producer_id)
    reduced = Model()
    for record in log.kept():
        reduced.apply(record.key, record.value, record.base_offset, record.producer_id)
    assert reduced.state() == whole.state()


def test_keys_that_share_a_place_among_the_recent_ones_stay_apart():
    log, records = CoordinatorLog(), [(b"key %d" % number, b"%d" % number) for number in range(10_000)]
    log.add(*[(key, b"old") for key, _ in records])
    log.add(*records)
    assert [(record.key, record.value, record.previous) for record in log.kept()] == [
        (key, value, (0, b"old")) for key, value in records
    ]


def test_memory_does_not_grow_with_transactions_or_deleted_keys():
    log, last = CoordinatorLog(), new_last_records()
    for number in range(1000):
        log.add((b"\0\2live", bytes(100)), producer_id=number)
        log.end(number, commit=number % 2 == 0)
        log.add((b"\0\2gone %d" % number, bytes(100)))
        log.add((b"\0\2gone %d" % number, None))
    tracemalloc.start()
    try:
        last.take(log.content, 0, 10**9)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (last.count, [record.key for record in filter(None, last.drain())]) == (4000, [b"\0\2live"])
    assert peak_bytes < 20_000


def test_take_ends_after_the_batch_that_reaches_the_count():
    log, last = CoordinatorLog(), new_last_records()
    log.add((b"a", b"1"), (b"b", b"2"))
    first_size = len(log.content)
    log.add((b"c", b"3"))
    assert (last.take(log.content, 0, 1), last.count) == (first_size, 2)
