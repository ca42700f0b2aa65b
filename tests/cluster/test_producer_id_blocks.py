"""Blocks of producer ids do not overlap, whatever happens to the stored counter or to the clock."""

from kstore.cluster.producer_id_blocks import BLOCK_SIZE, next_block_start

NOW_MS = 1_800_000_000_000
YEAR_MS = 365 * 24 * 60 * 60 * 1000


def test_blocks_of_one_millisecond_follow_each_other():
    first = next_block_start(0, now_ms=NOW_MS)
    assert next_block_start(first + BLOCK_SIZE, now_ms=NOW_MS) == first + BLOCK_SIZE


def test_restored_counter_does_not_lower_the_ids():
    first = next_block_start(5000, now_ms=NOW_MS)
    assert next_block_start(5000, now_ms=NOW_MS + 1) >= first + BLOCK_SIZE


def test_clock_that_is_set_back_does_not_lower_the_ids():
    end = next_block_start(0, now_ms=NOW_MS) + BLOCK_SIZE
    assert all(next_block_start(end, now_ms=now_ms) >= end for now_ms in (NOW_MS - 1, NOW_MS - YEAR_MS, 0, -1))


def test_restored_counter_ahead_of_the_clock_gives_another_block():
    end = next_block_start(0, now_ms=NOW_MS + YEAR_MS)
    assert abs(next_block_start(end, now_ms=NOW_MS) - next_block_start(end, now_ms=NOW_MS + 1)) >= BLOCK_SIZE


def test_ids_fit_into_a_double_for_two_centuries():
    assert next_block_start(0, now_ms=NOW_MS + 200 * YEAR_MS) < 2**53
