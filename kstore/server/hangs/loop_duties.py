"""The part of the event loop during a stall: it hands replicas over, and returns to the cluster."""

import logging

from kstore.cluster.image import ClusterImage
from kstore.common.isolation import isolated
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import CorruptMetadataError, SessionLostError
from kstore.replica.partition import Partition
from kstore.replica.stalls import FIRST_PROBATION_MS, TICK_MS, is_any_needed
from kstore.server.backends.in_cluster import ClusterBackend
from kstore.server.context import Context
from kstore.server.network.listener import Listeners

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

# A broker that has left reads the states of its partitions once in so many turns.
READ_TURNS = 6


class LoopDuties:
    """The watchdog reads `turns`, the number of ticks that the loop has run, and `is_needed`."""

    def __init__(self, context: Context, backend: ClusterBackend, listeners: Listeners) -> None:
        self._context = context
        self._backend = backend
        self._listeners = listeners
        self._hung = context.hung_disks
        self.turns = 0
        self.is_needed = False
        self._was_stalled = self._is_returning = False
        # The replicas that have led while their disk was slow.
        self._led: set[Partition] = set()
        # The turn that noticed that the broker has left.
        self._left_turn: int | None = None
        self._stored: ClusterImage | None = None
        self._next_read_turn = 0
        self._timer = context.loop.call_later(TICK_MS / 1000, self._on_tick)

    def stop(self) -> None:
        self._timer.cancel()

    def _on_tick(self) -> None:
        self._timer = self._context.loop.call_later(TICK_MS / 1000, self._on_tick)
        self.turns += 1
        is_stalled = bool(self._hung.stalled_paths) or self._hung.has_left
        with isolated("handling a stalled disk"):
            self._release_clients()
            if is_stalled or self._was_stalled or self.is_needed:
                self._handle_stall()
            self._was_stalled = is_stalled

    def _handle_stall(self) -> None:
        if self._hung.has_left and self._left_turn is None:
            self._left_turn = self._next_read_turn = self.turns
            self._backend.on_left()
            self._listeners.close_connections()
        self._backend.hand_over_stalled()
        if not self._is_returning:
            self._is_returning = True
            self._context.start_task(self._try_return())

    def _release_clients(self) -> None:
        """Closes the connections after the leaders were handed over, because their requests still wait for the disk,
        and all later ones of these connections wait behind them (rule hang-disconnect)."""
        hung = self._hung
        slow = {path for path, disk in hung.disks.items() if disk.is_slow}
        self._led = {each for each in self._led if each.log.log_dir.path in slow}
        has_deposed = hung.is_any_hung and any(each.leader is None for each in self._led)
        if has_deposed and not hung.to_hand_over(self._backend.image):
            self._led.clear()
            self._listeners.close_connections()
        if slow:
            self._led.update(each for each in self._context.replicas if each.leader is not None)

    async def _try_return(self) -> None:
        """Rule hang-return. The next tick tries again after an error."""
        hung = self._hung
        try:
            self.is_needed = await self._is_needed()
            if self._may_return() and await self._backend.prepare_return():
                self._listeners.is_refusing = hung.is_leaving = False
                self._left_turn = self._stored = None
                hung.has_left = False
                self._backend.on_returned()
                log.info("hung disk: this broker returns to the cluster, broker=%d", self._context.node_id)
        except (SessionLostError, CorruptMetadataError) as error:
            rarely.log(None, logging.WARNING, "hung disk: returning to the cluster failed, retrying: %s", error)
        finally:
            self._is_returning = False

    async def _is_needed(self) -> bool:
        hung, is_out = self._hung, self._left_turn is not None
        on_probation = [path for path, disk in hung.disks.items() if disk.is_stalled and disk.is_proven]
        if not on_probation:
            return False
        if is_out and self.turns >= self._next_read_turn:
            self._stored = await self._backend.read_states({topic for topic, _ in self._context.replicas.partitions})
            self._next_read_turn = self.turns + READ_TURNS
        replicas = hung.standings(self._stored or self._backend.image, hung.disks if is_out else on_probation)
        return is_any_needed((each for _, each in replicas), hung.responsive)

    def _may_return(self) -> bool:
        """A broker also returns with its good disks, if its loop runs beside one that still hangs."""
        hung = self._hung
        if self._left_turn is None:
            return False
        if not hung.is_any_hung:
            return not hung.stalled_paths
        has_run = (self.turns - self._left_turn) * TICK_MS >= FIRST_PROBATION_MS
        return has_run and len(hung.stalled_paths) < len(hung.disks) and not self._context.disk_threads.is_exhausted
