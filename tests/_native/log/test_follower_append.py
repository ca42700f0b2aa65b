"""A follower's check of the batches from its leader equals a check of one batch after the other."""

import random
from contextlib import closing
from pathlib import Path

import pytest

from kstore._native.batches.batch import iter_batches
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.config import LogConfig
from tests.log.build import NOW, batch, open_log

ANY_EPOCH = 2**31 - 1


def stream(seed: int) -> bytearray:
    """Batches as logs have them: gaps, epochs that rise or are not known, producers, timestamps up and down."""
    chance = random.Random(seed)
    data = bytearray()
    offset, epoch = chance.randrange(5), chance.randrange(3)
    for _ in range(chance.randrange(1, 30)):
        count = chance.randrange(1, 5)
        epoch += chance.random() < 0.2
        data += batch(
            count,
            base_offset=offset,
            leader_epoch=-1 if chance.random() < 0.1 else epoch,
            timestamp=NOW + chance.randrange(-50, 50),
            producer_id=chance.choice([-1, -1, 7]),
            value=b"v" * chance.randrange(200),
        )
        offset += count + chance.choice([0, 0, 3])
    return data


@pytest.fixture
def log(tmp_path: Path):
    with closing(open_log(tmp_path, LogConfig())) as log:
        yield log


def follow(log, data, *place, leader_epoch=ANY_EPOCH):
    return log.append_as_follower(data, *place, leader_epoch=leader_epoch, now_ms=NOW)


@pytest.mark.parametrize("seed", range(40))
def test_the_same_is_found_as_in_one_batch_after_the_other(seed: int, log) -> None:
    data = stream(seed)
    each = list(iter_batches(data))
    found = follow(log, data)
    assert found.size_in_bytes == len(data)
    assert (found.first_offset, found.last_offset) == (each[0].base_offset, each[-1].last_offset)
    assert found.max_timestamp == max(item.max_timestamp for item in each)
    assert found.last_leader_epoch == each[-1].partition_leader_epoch
    stored = [batch.last_offset for entry in log.producer_state.producers.values() for batch in entry.batches]
    assert stored == [item.last_offset for item in each if item.producer_id >= 0][-5:]
    starts = {item.partition_leader_epoch: item.base_offset for item in reversed(each)}
    starts.pop(-1, None)
    assert log.leader_epoch_cache.entries == sorted(starts.items())


@pytest.mark.parametrize("seed", range(40))
def test_indexes_get_the_entries_that_each_batch_would_give_them(seed: int, tmp_path: Path) -> None:
    data = stream(seed)
    interval = 300
    log = open_log(tmp_path, LogConfig(index_interval_bytes=interval))
    log.append_as_follower(data, leader_epoch=ANY_EPOCH, now_ms=NOW)
    since, max_timestamp, offset_of_max = 0, -1, -1
    positions: list[tuple[int, int]] = []
    times: dict[int, int] = {}
    for item in iter_batches(data):
        if item.max_timestamp > max_timestamp:
            max_timestamp, offset_of_max = item.max_timestamp, item.last_offset
        if since > interval:
            positions.append((item.last_offset, item.position))
            times[max_timestamp] = offset_of_max
            since = 0
        since += item.size_in_bytes
    segment = log.segments.active
    assert [segment.offset_index.entry(n) for n in range(segment.offset_index.entries)] == positions
    assert [segment.time_index.entry(n) for n in range(segment.time_index.entries)] == list(times.items())
    assert (segment.max_timestamp, segment.max_timestamp_offset) == (max_timestamp, offset_of_max)
    assert segment.bytes_since_index_entry == since
    log.close()


def test_every_bit_that_a_crc_covers_is_checked_in_every_batch(log) -> None:
    data = batch(base_offset=0) + batch(base_offset=1) + batch(base_offset=2)
    starts = [item.position for item in iter_batches(data)]
    for start, end in zip(starts, [*starts[1:], len(data)], strict=True):
        for place in range(start + 17, end):
            damaged = bytearray(data)
            damaged[place] ^= 1 << place % 8
            with pytest.raises(CorruptRecordError) as caught:
                follow(log, damaged)
            assert caught.value.position == start
    assert log.log_end_offset == 0


def test_wherever_it_is_torn_the_whole_batches_before_are_taken(log) -> None:
    first = len(batch())
    for end in range(2 * first + 1):
        data = batch(base_offset=log.log_end_offset) + batch(base_offset=log.log_end_offset + 1)
        assert follow(log, b"before" + data, 6, end).size_in_bytes == end // first * first


def test_nothing_is_taken_of_nothing(log) -> None:
    found = follow(log, b"")
    assert (found.size_in_bytes, found.first_offset, found.max_timestamp, found.last_leader_epoch) == (0, -1, -1, -1)


def test_a_length_or_a_format_that_no_batch_has_is_refused(log) -> None:
    short = batch()
    short[8:12] = (10).to_bytes(4, "big")
    with pytest.raises(CorruptRecordError):
        follow(log, batch(base_offset=0) + short)
    old = batch()
    old[16] = 1
    with pytest.raises(UnsupportedForMessageFormatError):
        follow(log, old)


def test_a_batch_of_a_later_epoch_ends_it_and_need_not_be_right(log) -> None:
    later = batch(base_offset=1, leader_epoch=3)
    later[-1] ^= 1
    assert follow(log, batch(base_offset=0, leader_epoch=2) + later, leader_epoch=2).last_offset == 0


def test_a_batch_that_may_not_follow_is_refused_with_all_others(log) -> None:
    with pytest.raises(CorruptRecordError, match="offset 5 follows a batch that ends at 5"):
        follow(log, batch(2, base_offset=4) + batch(base_offset=5))
    assert log.log_end_offset == 0


def test_limits_outside_of_the_buffer_are_refused(log) -> None:
    data = batch()
    for position, size in ((-1, -1), (0, len(data) + 1), (len(data) + 1, -1)):
        with pytest.raises(ValueError, match="not within a buffer"):
            follow(log, data, position, size)
