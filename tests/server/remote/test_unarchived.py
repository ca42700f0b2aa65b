"""The size and the age of the records that are not archived yet."""

import threading

import pytest

from kstore.clock import ManualClock
from kstore.cluster.tiered import SEGMENT_MS
from kstore.errors import NotCachedError
from kstore.model import LONG_MAX
from kstore.server.remote import unarchived
from tests.fix_broker import batch
from tests.fix_tiered import value_of
from tests.judge.java import wait_until

SIZE, START_MS = len(batch(value_of(0))), 10**12


@pytest.fixture(autouse=True)
def topic(tiered):
    tiered.clock = ManualClock(START_MS)
    tiered.create(local_retention_bytes="-1", message_timestamp_after_max_ms=str(LONG_MAX)).settle()


def write_each_second(tiered, count):
    for _ in range(count):
        assert not tiered.client.produce("t", batch(value_of(0), timestamp=tiered.clock.now_ms())).error_code
        tiered.clock.advance(seconds=1)
    return tiered.settle()


def expect(tiered, count, age_ms):
    """The first look may have to read the disk."""
    wait_until(lambda: figures(tiered) == (count * SIZE, age_ms), timeout=30, what=f"{count} records of {age_ms} ms")


def figures(tiered):
    return tiered.look(lambda partition: unarchived.unarchived_of(partition.archive))


def test_age_counts_from_the_first_record_until_its_upload_even_across_a_restart(tiered):
    tiered.clock.advance(seconds=500)
    expect(tiered, 0, 0)
    expect(write_each_second(tiered, 3), 3, 3000)
    expect(write_each_second(tiered, 4), 2, 2000)
    expect(tiered.start().settle(), 2, 2000)
    tiered.clock.advance(seconds=3600)
    expect(tiered.settle().settle(), 0, 0)


def test_new_leader_counts_its_whole_tail_only_if_the_store_fails(tiered):
    write_each_second(tiered, 7).store.holds = lambda method, key: True
    assert figures(tiered.start()) is None
    tiered.clock.advance(seconds=10)
    expect(tiered, 7, 17_000)
    tiered.store.resume.set()
    expect(tiered, 2, 12_000)


@pytest.mark.parametrize("timestamp", [-1, 5, 2**62])
def test_odd_timestamp_is_replaced_by_the_earliest_possible_arrival(tiered, timestamp):
    assert not tiered.client.produce("t", batch(value_of(0), timestamp=timestamp)).error_code
    tiered.clock.advance(seconds=7)
    expect(tiered, 1, 7000)
    tiered.store.go_down()
    expect(tiered.start(), 1, SEGMENT_MS)


def test_timestamp_from_just_before_its_segment_began_counts(tiered):
    assert not tiered.client.produce("t", batch(value_of(0), timestamp=START_MS - 5)).error_code
    expect(tiered, 1, 5)


def test_end_within_a_cold_segment_is_looked_up_once_and_in_a_thread(tiered, monkeypatch):
    threads, read = [], unarchived._read_batch

    def read_cold(*arguments, wait):
        threads.append(threading.current_thread())
        if not wait:
            raise NotCachedError("cold")
        return read(*arguments, wait=wait)

    monkeypatch.setattr(unarchived, "_read_batch", read_cold)
    write_each_second(tiered, 4).delete_records(3)
    assert figures(tiered) == (4 * SIZE, 4000)
    expect(tiered, 1, 1000)
    assert len(threads) == len(set(threads)) == 2
