"""The start of the next block of producer ids (ProducerIdsBlock.java).

An id that is given out twice makes the records of one producer vanish as duplicates of the other's. The stored end of
the last block is not enough, because a restored backup has an earlier one. So the clock is a second floor: each
millisecond has a block of its own. The ids stay below 2^53, which JSON and JavaScript can represent.
"""

BLOCK_SIZE = 1000
# Blocks that are claimed within one millisecond, or by brokers with different clocks, lie a little ahead of the clock.
AHEAD_OF_CLOCK = 60_000 * BLOCK_SIZE
SKIPPED_BLOCKS = 1 << 16


def next_block_start(stored_end: int, *, now_ms: int) -> int:
    """The first id of a new block. No id from `stored_end` on was given out, unless a backup was restored."""
    floor = now_ms * BLOCK_SIZE
    if stored_end <= floor + AHEAD_OF_CLOCK:
        return max(stored_end, floor)
    # The clock was set back, and is no floor any more. Let it choose the distance, so that a start from a backup almost
    # certainly gets another block than the first start did.
    return stored_end + now_ms % SKIPPED_BLOCKS * BLOCK_SIZE
