"""Decides which blocks are downloaded for the consumers of archives.

A fetch only notes the offsets that it asks for. Afterwards one plan covers all partitions of its consumer. The blocks
that wait for that consumer must fit into its *window*, which is its share of the cache. The window goes first to the
partitions that have waited longest for a block, and what is left of it is used to read ahead.
"""

import asyncio
from collections.abc import Hashable
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from kstore.remote.objects import BLOCK_BYTES
from kstore.remote.pieces import RUN_BYTES
from kstore.server.connections.connection import Connection
from kstore.server.remote.cache import Cache, Lease

# The window begins with the size of a response, and doubles whenever the consumer gets records.
FIRST_WINDOW_BYTES, LARGEST_WINDOW_BYTES = 4 << 20, 64 << 20
# A consumer leaves a part of the free space for one that arrives later.
USED_PART = 0.5
# A partition counts as paused if its consumer has got records this often without asking for it.
PAUSED_AFTER = 16
IDLE_S = 60


class Held(NamedTuple):
    """The adjacent blocks from an offset on that are cached or on their way."""

    end_offset: int
    size: int


class Blocks(Protocol):
    """The part of a partition's `Reader` that a plan uses."""

    def keep(self, offset: int, lease: Lease) -> Held | None: ...
    def expected_bytes(self, offset: int) -> int: ...
    def is_downloading(self, offset: int) -> bool: ...
    def demand(self, offset: int, lease: Lease) -> None: ...
    def read_ahead(self, offsets: range, max_bytes: int, lease: Lease) -> Held | None: ...


@dataclass(slots=True)
class Position:
    """The state of one partition in the last fetch that asked for it."""

    offset: int
    # The end of the records that the fetch got. A quota may drop the response, so they stay until the next plan.
    next_offset: int
    local_start: int
    is_waiting: bool
    served_count: int
    is_new: bool = True


class Replay:
    """The reads of one consumer."""

    def __init__(self) -> None:
        # The partition that has not finished a block for the longest time comes first.
        self._positions: dict[Blocks, Position] = {}
        self._served_count = 0
        self._max_bytes = FIRST_WINDOW_BYTES
        self.lease = Lease()
        self.held_bytes = 0
        self.asked_s = 0.0

    def on_asked(self, blocks: Blocks, offset: int, local_start: int, *, is_waiting: bool) -> None:
        self._positions[blocks] = Position(offset, offset, local_start, is_waiting, self._served_count)

    def on_served(self, blocks: Blocks, next_offset: int, *, ends_block: bool) -> None:
        self._positions[blocks].next_offset = next_offset
        if ends_block:
            self._positions[blocks] = self._positions.pop(blocks)

    def plan(self, share_bytes: int) -> None:
        if any(each.next_offset > each.offset for each in self._positions.values()):
            self._served_count += 1
            self._max_bytes = min(2 * self._max_bytes, LARGEST_WINDOW_BYTES)
        window_bytes, held = min(share_bytes, self._max_bytes), self._renew_lease()
        self.held_bytes = sum(each.size for each in held.values())
        self._demand(held, window_bytes)
        for blocks, position in self._positions.items():
            if held[blocks].size:
                self._read_ahead(blocks, held[blocks], window_bytes)
            position.offset, position.is_new = position.next_offset, False

    def _renew_lease(self) -> dict[Blocks, Held]:
        """Also forgets the partitions that are paused, fail, or have reached the tail."""
        self.lease.has_ended = True
        self.lease, held = Lease(), {}
        for blocks, position in list(self._positions.items()):
            is_read = (
                position.offset < position.local_start and self._served_count <= position.served_count + PAUSED_AFTER
            )
            if is_read and (kept := blocks.keep(position.offset, self.lease)) is not None:
                held[blocks] = kept
            else:
                del self._positions[blocks]
        return held

    def _demand(self, held: dict[Blocks, Held], window_bytes: int) -> None:
        """If nothing is on its way, the first partition of the fetch may exceed the window, so that none starves.

        If that one has a block already, another one becomes the first when that block is finished.
        """
        positions = self._positions.items()
        is_busy = any(each.is_waiting and blocks.is_downloading(each.offset) for blocks, each in positions)
        first = None if is_busy else next((each for _, each in positions if each.is_new), None)
        for blocks, position in positions:
            needed_bytes = 0 if held[blocks].size else blocks.expected_bytes(position.offset)
            fits = not needed_bytes or self.held_bytes + needed_bytes <= window_bytes
            if position.is_waiting and (fits or position is first):
                blocks.demand(position.offset, self.lease)
                self.held_bytes += needed_bytes

    def _read_ahead(self, blocks: Blocks, held: Held, window_bytes: int) -> None:
        """Each partition gets an equal part of the window. It waits until a large request fits, which saves CPU."""
        part_bytes, (offset, size) = window_bytes // len(self._positions), held
        run_bytes, local_start = min(max(part_bytes // 3, BLOCK_BYTES), RUN_BYTES), self._positions[blocks].local_start
        while offset < local_start and min(part_bytes - size, window_bytes - self.held_bytes) >= run_bytes:
            if self.held_bytes + blocks.expected_bytes(offset) > window_bytes:
                return
            if (added := blocks.read_ahead(range(offset, local_start), run_bytes, self.lease)) is None:
                return
            offset, size = added.end_offset, size + added.size
            self.held_bytes += added.size


class Replays:
    def __init__(self, loop: asyncio.AbstractEventLoop, cache: Cache) -> None:
        self._loop = loop
        self._cache = cache
        self._replays: dict[Hashable, Replay] = {}
        self._due: dict[Replay, None] = {}
        self._held_bytes = 0

    def of(self, consumer: Hashable) -> Replay:
        """A consumer is usually a connection or a share group. Its plan follows the current request."""
        if (replay := self._replays.get(consumer)) is None:
            self.forget_idle()
            replay = self._replays[consumer] = Replay()
        if not self._due:
            self._loop.call_soon(self._plan)
        self._due[replay], replay.asked_s = None, self._loop.time()
        return replay

    def forget_idle(self) -> None:
        oldest_s = self._loop.time() - IDLE_S
        for consumer, replay in list(self._replays.items()):
            has_left = replay.asked_s < oldest_s or (isinstance(consumer, Connection) and consumer.closed)
            if has_left and replay not in self._due:
                self._replays.pop(consumer).lease.has_ended = True
                self._held_bytes -= replay.held_bytes

    def _plan(self) -> None:
        due, self._due = self._due, {}
        for replay in due:
            of_others, cache_bytes = self._held_bytes - replay.held_bytes, self._cache.max_bytes
            replay.plan(int(USED_PART * max(cache_bytes - of_others, cache_bytes / len(self._replays))))
            self._held_bytes = of_others + replay.held_bytes
