"""The thread and the event loop of a broker in this process.

The partitions belong to that loop. Calls from other threads run there, one at a time, so readers see no difference
between an append of this process and a produce request.
"""

import asyncio
import logging
import threading
from asyncio.tasks import sleep
from collections import defaultdict
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, cast

import uvloop

from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.signals import uninterrupted
from kstore._native.system import calls
from kstore.embedded.compacting import Compacting
from kstore.embedded.host import wait_for_record
from kstore.embedded.host_core import check_next_offset
from kstore.embedded.process.descriptors import MAX_UNFLUSHED_SEGMENTS, limit_read_files
from kstore.embedded.process.green_threads import refuse_green_threads
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.late_logging import avoid_lock_of_logging
from kstore.embedded.process.wakeup import Wakeup
from kstore.embedded.reading.lookup import Place
from kstore.embedded.topic_truncation import TopicTruncation
from kstore.embedded.truncating import Truncation
from kstore.errors import ClosedError, OffsetConflictError, UnknownTopicOrPartitionError
from kstore.log.partition.append import LogAppendInfo
from kstore.log.partition.partition_log import HIGH_WATERMARK, FetchData
from kstore.model import LONG_MAX, TopicPartition
from kstore.replica.partition import Partition
from kstore.server.app import App
from kstore.server.backends.standalone.topics import Topics
from kstore.server.descriptors import raise_descriptor_limit
from kstore.server.lazy_threads import LazyThreads
from kstore.server.waiting.purgatory_core import FetchPurgatory

logger = logging.getLogger(__name__)


# Timeout of a wait without a limit.
FOR_EVER_MS = 10 * 365 * 24 * 60 * 60 * 1000

# Time for running calls to end when the broker is closed. A compaction may take longer and is cancelled.
CALLS_END_S = 5.0
# The most threads that asyncio gives a loop by default.
WORK_THREADS = 32


class _Call[Result]:
    """A function that the loop calls. The calling thread waits until `arrived` is released."""

    __slots__ = ("_function", "arrived", "error", "result")

    def __init__(self, function: Callable[[], Result]) -> None:
        self._function = function
        self.result: Result | None = None
        self.error: BaseException | None = None
        self.arrived = threading.Lock()
        self.arrived.acquire()

    def run(self) -> None:
        try:
            self.result = self._function()
        except BaseException as error:
            self.error = error
        self.arrived.release()


class BrokerHost(Guard):
    """The broker, its event loop and its thread."""

    def __init__(self, name: str, app: App) -> None:
        """Starts the broker's thread, and returns when the broker accepts connections.

        Raises the error if it cannot start.
        """
        refuse_green_threads()
        super().__init__(name)
        raise_descriptor_limit(calls.GUEST_DESCRIPTORS)
        limit_read_files(self)
        self.clock = app.clock
        self.truncations: defaultdict[TopicPartition, list[int]] = defaultdict(list)
        self.warnings_given: set[str] = set()
        self.app: App
        self._loop = uvloop.new_event_loop()
        # Python ends its own thread pools with the main thread, but the broker runs for longer.
        self._workers = LazyThreads("kstore-broker", WORK_THREADS)
        self._loop.set_default_executor(self._workers)
        self._waiting: set[RecordWait] = set()
        self._calls: set[Future[Any]] = set()
        self._error: BaseException | None = None
        self._started = Wakeup()
        self._thread = threading.Thread(
            target=self._run, args=(app, self._started.set), name="kstore-broker", daemon=True
        )
        try:
            uninterrupted(self._start)
        except BaseException:
            self.close()
            raise

    def _start(self) -> None:
        self._thread.start()
        self._started.wait()
        if self._error is not None:
            raise self._error

    # --- the broker's thread ---

    def _run(self, app: App, started: Callable[[], None]) -> None:
        asyncio.set_event_loop(self._loop)
        try:
            self._loop.run_until_complete(self._serve(app, started))
        except BaseException as error:
            self._error = error
        self._stopped(self._error)
        # Run the calls that were made before.
        self._loop.run_until_complete(sleep(0))
        self._workers.shutdown()  # The loop would start another thread for this.
        self._loop.close()
        if not hasattr(self, "app"):
            started()

    async def _serve(self, app: App, started: Callable[[], None]) -> None:
        await app.start()
        await app.tasks.tend_logs()  # starts the intervals of the background work
        self.logs = app.context.replicas.logs
        avoid_lock_of_logging()
        self.app = app
        started()
        await app.stopping.wait()
        self._stopped(app.failure)
        for waiting in list(self._waiting):
            app.context.effects.fetches.complete(waiting)
        await self._end_calls()
        await app.stop()

    def _stopped(self, reason: object) -> None:
        """Refuses new calls, even if the broker has stopped by itself."""

        def refuse() -> None:
            if self.refusal is None:
                self.refusal = f"{self.name} has stopped: {reason}"

        self.run_locked(refuse)

    async def _end_calls(self) -> None:
        """Waits for running calls before the logs are closed, and cancels the others."""
        calls = self.run_locked(list, self._calls)
        if calls:
            await asyncio.wait([asyncio.wrap_future(call) for call in calls], timeout=CALLS_END_S)
        for call in calls:
            call.cancel()

    # --- other threads ---

    def _call_soon(self, function: Callable[[], object]) -> bool:
        """False if the broker is closed. Otherwise the loop calls `function` before it ends."""

        def call_soon() -> bool:
            if self.refusal is not None:
                return False
            # A signal handler may have closed the broker since the check, and with it the loop.
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(function)
                return True
            return False

        return self.run_locked(call_soon)

    def call_step[Result](self, function: Callable[[], Result]) -> Result:
        return self.call_locked(function)

    def call_change[Result](self, function: Callable[[], Result]) -> Result:
        """No signal handler runs in the broker's thread."""
        return self.call_locked(function)

    def call_locked[Result](self, function: Callable[[], Result]) -> Result:
        if threading.current_thread() is self._thread:
            return function()
        call = _Call(function)
        if not self._call_soon(call.run):
            self.refuse()
        self.run_unlocked(call.arrived.acquire)
        if call.error is not None:
            try:
                raise call.error
            finally:
                call.error = None  # A cycle through the traceback would keep the caller's read and its hold.
        return cast("Result", call.result)

    def run[Result](self, coroutine: Coroutine[object, None, Result]) -> Result:
        """Runs a coroutine in the loop and returns its result. Raises ClosedError if the broker is closed meanwhile."""
        ended = Wakeup()

        def on_done(call: Future[Result]) -> None:
            self._calls.discard(call)
            ended.set()

        def begin() -> Future[Result]:
            if self.refusal is not None:
                coroutine.close()
                self.refuse()
            call = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
            self._calls.add(call)
            call.add_done_callback(on_done)
            return call

        call = self.run_step(begin)
        self.run_unlocked(ended.wait)
        try:
            return uninterrupted(call.result)
        except Exception as error:
            if self.refusal is None:
                raise
            raise ClosedError(self.refusal) from error

    def append(
        self,
        partition: Partition,
        data: bytearray,
        now_ms: int,
        expected_offset: int | None,
        builder: BatchBuilder | None = None,
    ) -> LogAppendInfo:
        def check() -> None:
            check_next_offset(partition.log.topic_partition, partition.log.log_end_offset, expected_offset)

        try:
            return self.append_if(partition, data, now_ms, check)
        except OffsetConflictError as conflict:
            if partition.log.high_watermark < conflict.actual:  # A retry would fail too, until the flush.
                self.flush(partition)
            raise

    def append_if(self, partition: Partition, data: bytearray, now_ms: int, check: Callable[[], None]) -> LogAppendInfo:
        log = partition.log

        def do() -> tuple[LogAppendInfo, bool]:
            if partition.leader is None:
                raise _gone(partition)
            check()
            info, effects = partition.append_as_leader(data, 0, len(data), required_acks=1, now_ms=now_ms)
            self.app.context.effects.deliver(effects)
            self.app.context.effects.end_turn()
            return info, log.must_flush or log.unflushed_segments >= MAX_UNFLUSHED_SEGMENTS

        async def do_and_flush() -> LogAppendInfo:
            info, must_flush = do()
            if must_flush:
                await self.app.context.flusher.flush(partition, log.log_end_offset)
            return info

        if log.config.flush_messages != LONG_MAX:
            # `close` lets a running call end, but would refuse a second one after the record is stored.
            return self.run(do_and_flush())
        info, must_flush = self.call_locked(do)
        if must_flush:
            with suppress(ClosedError):  # The record is stored, and `close` flushes it.
                self.flush(partition)
        return info

    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData:
        def do() -> FetchData:
            if partition.leader is None:
                raise _gone(partition)
            return partition.log.read(offset, max_bytes=max_bytes, upper_bound=HIGH_WATERMARK, wait=wait)

        return self.call_locked(do)

    def find_record(self, partition: Partition, offset: int, place: Place | None = None) -> Record | None:
        """Finds nothing, because the way to the broker's thread takes longer than an ordinary read."""
        return None

    def flush(self, partition: Partition) -> None:
        self.run(self.app.context.flusher.flush(partition, partition.log.log_end_offset))

    def truncate(self, truncation: Truncation) -> None:
        context = self.app.context
        if not isinstance(topics := context.topics, Topics):  # In a cluster only the controller raises epochs.
            self.call_change(truncation.run_alone)
            return
        steps = TopicTruncation(truncation, context.replicas, context.effects)

        async def truncate() -> None:
            async with context.flusher.without_entries(truncation.partition.log):
                with steps:
                    await topics.change(steps.raise_epoch, on_written=steps.truncate)

        # After a Ctrl-C it would continue, and remove the records that the program appends meanwhile.
        uninterrupted(lambda: self.run(truncate()))

    def wait(
        self,
        partition: Partition,
        is_visible: Callable[[], bool],
        timeout_s: float | None,
        is_cancelled: Callable[[], bool],
    ) -> bool:
        return wait_for_record(self, partition, is_visible, timeout_s, is_cancelled)

    def check_partition(self, partition: Partition) -> None:
        self.check()
        if partition.leader is None:
            raise _gone(partition)

    def watch(
        self, partition: Partition, is_visible: Callable[[], bool], arrived: Callable[[], object]
    ) -> Callable[[], None]:
        """Waits in the purgatory, like a fetch request without enough records."""
        fetches = self.app.context.effects.fetches

        def complete() -> None:
            self._waiting.discard(waiting)
            arrived()

        waiting = RecordWait(fetches, partition, is_visible, complete)

        def begin() -> None:
            if is_visible() or partition.leader is None:
                arrived()
                return
            self._waiting.add(waiting)
            fetches.watch(waiting, timeout_ms=FOR_EVER_MS)

        def end() -> None:
            if waiting in self._waiting:
                self._waiting.discard(waiting)
                fetches.forget(waiting)

        def forget() -> None:
            self._call_soon(end)

        self.call_locked(begin)
        return forget

    def wake_waiters(self, partition: Partition) -> None:
        key = partition.topic_partition

        def finish() -> None:
            for waiting in [each for each in self._waiting if key in each.partitions]:
                self.app.context.effects.fetches.complete(waiting)

        self._call_soon(finish)

    def tend(self) -> None:
        self.run(self.app.tasks.do_all_that_is_due())

    def compact(self, partition: Partition) -> None:
        compacting, tasks = Compacting(self.logs, partition, self.clock), self.app.tasks

        async def compact() -> None:
            await self.app.context.flusher.void_entries(partition.log)
            await tasks.clean_now(partition.log, compacting.take)
            self.check()  # A stop cancels the cleaning.
            if (error := compacting.error) is not None:
                raise error
            await tasks.run_work(compacting.finish())

        self.call_locked(compacting.seal)
        self.flush(partition)
        self.run(compact())

    def close(self) -> None:
        if not self.is_forked:
            self.run_to_end(self._close)

    def _close(self) -> None:
        def stop() -> None:
            if hasattr(self, "app"):
                self._call_soon(self.app.stopping.set)
            if self.refusal is None:
                self.closed()

        if self._thread.is_alive():
            self._started.wait()  # A start that was interrupted has to end before the broker can be stopped.
        self.run_locked(stop)
        if self._thread.is_alive() and threading.current_thread() is not self._thread:
            self.run_unlocked(self._thread.join)
        if self._error is not None:
            error, self._error = self._error, None
            raise error


class RecordWait:
    """Waits in the purgatory until the record of a reader is visible, or the leader changes."""

    __slots__ = ("_arrived", "_fetches", "_is_visible", "partitions", "waiter")

    def __init__(
        self,
        fetches: FetchPurgatory,
        partition: Partition,
        is_visible: Callable[[], bool],
        arrived: Callable[[], object],
    ) -> None:
        self.partitions = {partition.topic_partition: None}
        self.waiter = None
        self._fetches = fetches
        self._is_visible = is_visible
        self._arrived = arrived

    def on_new_data(self, topic_partition: TopicPartition) -> None:
        if self._is_visible():
            self._fetches.complete(self)

    def complete(self, timed_out: bool) -> None:
        self._arrived()


def _gone(partition: Partition) -> UnknownTopicOrPartitionError:
    return UnknownTopicOrPartitionError(f"{partition.topic_partition} was deleted")
