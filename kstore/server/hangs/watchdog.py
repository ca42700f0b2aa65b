"""Notices a hung disk, and takes the broker out of the cluster if its event loop is stuck (rules hang-detection,
hang-leave and hang-disconnect).

All private methods run in the watchdog's thread. They use no log directory and no lock of another thread, and the event
loop writes their log lines. They need the GIL, so native code releases it in each disk call.

The process never exits because of a hang: a thread that is stuck in the kernel would keep its sockets and its lock, and
a shared stall would end all brokers.
"""

import asyncio
import logging
from asyncio.tasks import sleep

from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import BrokerEndpoint, ClusterImage
from kstore.common.isolation import isolated
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import NONE, BrokerUnreachableError, InvalidRequestError, SessionLostError
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.replica.peer_questions import WATCHDOG_CLIENT
from kstore.replica.stalls import HANDOVER_MS, TICK_MS, DiskState, should_leave
from kstore.server.backends.in_cluster import ClusterBackend
from kstore.server.context import Context
from kstore.server.hangs.loop_duties import LoopDuties
from kstore.server.hangs.probe import probe
from kstore.server.hangs.watchdog_thread import WatchdogThread
from kstore.server.lazy_threads import LazyThreads
from kstore.server.network.listener import Listeners
from kstore.server.replication.peers import client_to

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

PEER_TIMEOUT_MS = 1500


class Watchdog:
    """Runs from its creation on."""

    def __init__(self, context: Context, listeners: Listeners) -> None:
        assert isinstance(context.backend, ClusterBackend)
        self._context = context
        self._backend = context.backend
        self._listeners = listeners
        self._hung = context.hung_disks
        self._hung.disks = {log_dir.path: DiskState() for log_dir in context.replicas.logs.live_dirs}
        self._duties = LoopDuties(context, self._backend, listeners)
        self._probes = LazyThreads("probe", len(self._hung.disks))
        self._clients: dict[tuple[int, BrokerEndpoint], BrokerClient] = {}
        self._questions = 0
        # The number of replicas that wait for their handover, and the time for which it has not fallen.
        self._waiting_replicas = self._handover_ms = 0
        # These wait for the network, while the ticks continue.
        self._asking: asyncio.Task[None] | None = None
        self._leaving: asyncio.Task[None] | None = None
        self._thread = WatchdogThread()
        self._thread.start(self._run)

    async def stop(self) -> None:
        self._duties.stop()
        await self._thread.stop()
        self._probes.close()

    async def _run(self) -> None:
        for path, disk in self._hung.disks.items():
            self._start_probe(path, disk)  # creates the file while the disk is quick
        try:
            while True:
                await sleep(TICK_MS / 1000)
                with isolated("watching the disks"):
                    self._judge_disks()
                    self._react()
        finally:
            for task in filter(None, (self._asking, self._leaving)):
                task.cancel()

    def _judge_disks(self) -> None:
        context, hung = self._context, self._hung
        hung.loop.on_tick(self._duties.turns, self._thread.loop_cpu_ns())
        if len(live := context.replicas.logs.live_dirs) < len(hung.disks):
            hung.disks = {log_dir.path: hung.disks[log_dir.path] for log_dir in live}
        has_waiters = (
            context.flusher.has_waiters
            or context.held_writers.has_waiters
            or context.disk_threads.has_urgent_work
            or context.cold_reads.is_busy
        )
        is_asked, self._questions = self._questions != hung.questions, hung.questions
        for path, disk in hung.disks.items():
            was_stalled = disk.is_stalled
            disk.on_tick(hung.loop, has_waiters=has_waiters, is_needed=self._duties.is_needed)
            if disk.is_stalled and not was_stalled:
                hung.stalls += 1
                log.error("%s: the disk is stalled, loop_blocked_ms=%d", path, hung.loop.blocked_ms)
            elif was_stalled and not disk.is_stalled:
                log.info("%s: the disk responds again", path)
            if disk.should_probe(is_asked=is_asked):
                self._start_probe(path, disk)

    def _react(self) -> None:
        hung = self._hung
        waiting = 0 if hung.has_left or not hung.is_any_hung else len(hung.to_hand_over(self._backend.image))
        self._handover_ms = self._handover_ms + TICK_MS if waiting >= max(1, self._waiting_replicas) else 0
        self._waiting_replicas = waiting
        self._disconnect()
        if hung.is_any_slow and (self._asking is None or self._asking.done()):
            self._asking = asyncio.create_task(self._ask_peers())
        if self._wants_to_leave and (self._leaving is None or self._leaving.done()):
            self._leaving = asyncio.create_task(self._leave())

    def _start_probe(self, path: str, disk: DiskState) -> None:
        disk.on_probe_started()
        ended = asyncio.get_running_loop().run_in_executor(self._probes, probe, path)
        ended.add_done_callback(lambda _ended: disk.on_probe_ended())

    async def _ask_peers(self) -> None:
        """Begins before the stall, because the others need a probe of their own for their answer."""
        hung = self._hung
        try:
            while hung.is_any_slow or hung.stalled_paths:
                peers = [each for each in self._backend.image.brokers if each != self._context.node_id]
                answers = await asyncio.gather(*map(self._is_responsive, peers))
                hung.responsive = {peer for peer, has_answered in zip(peers, answers, strict=True) if has_answered}
                await sleep(TICK_MS / 1000)
        finally:
            hung.responsive = frozenset()
            while self._clients:
                self._clients.popitem()[1].close()

    async def _is_responsive(self, broker_id: int) -> bool:
        """A kstore broker responds with an error unless its own disks have worked lately."""
        try:
            peer = broker_id, self._backend.endpoint_of(broker_id)
            if peer not in self._clients:
                self._clients[peer] = client_to(self._context, *peer, WATCHDOG_CLIENT)
            async with asyncio.timeout(PEER_TIMEOUT_MS / 1000):
                response = await self._clients[peer].ask(ApiVersionsRequest(), 0, timeout_ms=PEER_TIMEOUT_MS)
        except BrokerUnreachableError, InvalidRequestError, TimeoutError:
            return False
        return response.error_code == NONE

    @property
    def _is_stuck(self) -> bool:
        """Good disks serve nothing either if the hung one has taken all threads."""
        return self._hung.loop.is_stuck or (len(self._hung.disks) > 1 and self._context.disk_threads.is_exhausted)

    @property
    def _wants_to_leave(self) -> bool:
        hung = self._hung
        return hung.is_any_hung and not hung.has_left and (self._is_stuck or self._handover_ms >= HANDOVER_MS)

    def _should_leave(self, stored: ClusterImage) -> bool:
        """A stuck loop does not learn that an ISR has shrunk. So only `stored` can rule an unclean election out."""
        replicas = []
        for key, each in self._hung.standings(self._backend.image, self._hung.disks):
            isr = set(state.isr if (state := stored.partition(key)) else ())
            replicas.append(each._replace(others=each.others & isr) if each.allows_unclean else each)
        return self._wants_to_leave and should_leave(replicas, self._hung.responsive, is_loop_stuck=self._is_stuck)

    async def _leave(self) -> None:
        hung, has_left = self._hung, False
        reason = "another broker is out, too few respond, or an unclean election could follow"

        def confirm() -> bool:
            hung.is_leaving |= (is_confirmed := self._should_leave(stored))
            return is_confirmed

        try:
            replicas = hung.standings(self._backend.image, hung.disks)
            unclean = {key.topic for key, each in replicas if each.allows_unclean}
            stored = await self._backend.read_states(unclean) or ClusterImage()
            has_left = await self._backend.leave_stalled(confirm)
        except SessionLostError as error:
            reason = str(error)
        finally:
            self._listeners.is_refusing = hung.is_leaving = has_left
            hung.has_left = has_left
        if has_left:
            log.error("hung disk: this broker has left the cluster, broker=%d", self._context.node_id)
            self._disconnect()
        else:
            rarely.log(None, logging.WARNING, "hung disk: this broker stays in the cluster: %s", reason)

    def _disconnect(self) -> None:
        hung = self._hung
        if hung.has_left or (hung.is_any_hung and self._backend.has_timed_out(hung.loop.blocked_ms)):
            self._listeners.shut_down_connections()
