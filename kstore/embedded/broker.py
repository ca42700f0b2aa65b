"""A broker in this process, with an event loop in its own thread. Its data is in a directory or in memory.

The partitions belong to that loop. Calls from other threads run there, one at a time, so readers see no difference
between an append of this process and a produce request.
"""

import asyncio
import logging
import os
import threading
import time
from asyncio.tasks import sleep
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterable, Mapping
from concurrent.futures import Future
from types import TracebackType
from typing import TYPE_CHECKING, Any, Generic, Self, TypeVar, cast

import uvloop

from kstore._native.batches.record import Record
from kstore._native.library.host import check_next_offset
from kstore.clock import Clock
from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize, delete_topics
from kstore.embedded.closing import close_all
from kstore.embedded.green_threads import refuse_green_threads
from kstore.embedded.guard import Guard
from kstore.embedded.log import Log
from kstore.embedded.memory_directory import discard, memory_directory, remove_with
from kstore.embedded.options import OptionValue, codec, topic_configs
from kstore.embedded.partitioner import partition_of
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.scan import Offsets, Scan, topic_ranges
from kstore.embedded.store import config_of, find_topic
from kstore.errors import ClosedError, UnknownTopicOrPartitionError
from kstore.log.partition.append import LogAppendInfo
from kstore.log.partition.partition_log import HIGH_WATERMARK, FetchData
from kstore.model import TopicPartition
from kstore.protocol.schema import Message
from kstore.replica.partition import Partition
from kstore.server.app import App
from kstore.server.requests.purgatory import FetchPurgatory
from kstore.times import Time

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions

logger = logging.getLogger(__name__)

Result = TypeVar("Result")

# Timeout of a wait without a limit.
FOR_EVER_MS = 10 * 365 * 24 * 60 * 60 * 1000

# Time for running calls to end when the broker is closed. A compaction may take longer and is cancelled.
CALLS_END_S = 5.0


class _Call(Generic[Result]):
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
        self.clock = app.clock
        self.truncations: defaultdict[TopicPartition, list[int]] = defaultdict(list)
        self.warnings_given: set[str] = set()
        self.app: App
        self._loop = uvloop.new_event_loop()
        self._waiting: set[RecordWait] = set()
        self._calls: set[Future[Any]] = set()
        self._error: BaseException | None = None
        started = threading.Lock()
        started.acquire()
        self._thread = threading.Thread(
            target=self._run, args=(app, started.release), name="kstore-broker", daemon=True
        )
        self._thread.start()
        started.acquire()
        if self._error is not None:
            self._thread.join()
            self.closed()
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
        self._loop.run_until_complete(self._loop.shutdown_default_executor())
        self._loop.close()
        if not hasattr(self, "app"):
            started()

    async def _serve(self, app: App, started: Callable[[], None]) -> None:
        await app.start()
        await app.tasks.tend_logs()  # starts the intervals of the background work
        self.app = app
        started()
        await app.stopping.wait()
        self._stopped(app.failure)
        for waiting in list(self._waiting):
            app.context.deliver.fetches.complete(waiting)
        await self._end_calls()
        await app.stop()

    def _stopped(self, reason: object) -> None:
        """Refuses new calls, also if the broker has stopped by itself."""
        with self.lock:
            if self.refusal is None:
                self.refusal = f"{self.name} has stopped: {reason}"

    async def _end_calls(self) -> None:
        """Waits for running calls before the logs are closed, and cancels the others."""
        with self.lock:
            calls = list(self._calls)
        if calls:
            await asyncio.wait([asyncio.wrap_future(call) for call in calls], timeout=CALLS_END_S)
        for call in calls:
            call.cancel()

    # --- other threads ---

    def do(self, function: Callable[[], Result]) -> Result:
        if threading.current_thread() is self._thread:
            return function()
        call = _Call(function)
        with self.lock:
            self.check()
            self._loop.call_soon_threadsafe(call.run)
        call.arrived.acquire()
        if call.error is not None:
            raise call.error
        return cast("Result", call.result)

    def run(self, coroutine: Coroutine[object, None, Result]) -> Result:
        """Runs a coroutine in the loop and returns its result. Raises ClosedError if the broker is closed meanwhile."""
        with self.lock:
            if self.refusal is not None:
                coroutine.close()
                self.refuse()
            call = asyncio.run_coroutine_threadsafe(coroutine, self._loop)
            self._calls.add(call)
        try:
            return call.result()
        except Exception as error:
            if self.refusal is None:
                raise
            raise ClosedError(self.refusal) from error
        finally:
            with self.lock:
                self._calls.discard(call)

    def append(self, partition: Partition, data: bytearray, now_ms: int, expected_offset: int | None) -> LogAppendInfo:
        def do() -> tuple[LogAppendInfo, bool]:
            if partition.leader is None:
                raise _gone(partition)
            check_next_offset(partition.log, expected_offset)
            info, effects = partition.append_as_leader(data, 0, len(data), required_acks=1, now_ms=now_ms)
            deliver = self.app.context.deliver
            deliver(effects)
            deliver.end_turn()
            return info, partition.log.must_flush

        info, must_flush = self.do(do)
        if must_flush:
            self.flush(partition)
        return info

    def read(self, partition: Partition, offset: int, max_bytes: int, *, wait: bool) -> FetchData:
        def do() -> FetchData:
            if partition.leader is None:
                raise _gone(partition)
            return partition.log.read(offset, max_bytes=max_bytes, upper_bound=HIGH_WATERMARK, wait=wait)

        return self.do(do)

    def find_record(self, partition: Partition, offset: int) -> Record | None:
        """Finds nothing, because the way to the broker's thread takes longer than an ordinary read."""
        return None

    def flush(self, partition: Partition) -> None:
        self.run(self.app.context.flusher.flush(partition, partition.log.log_end_offset))

    def wait(
        self,
        partition: Partition,
        is_visible: Callable[[], bool],
        timeout_s: float | None,
        is_cancelled: Callable[[], bool],
    ) -> bool:
        deadline = None if timeout_s is None else time.monotonic() + timeout_s
        while True:
            arrived = threading.Event()
            forget = self.watch(partition, is_visible, arrived.set)
            try:
                # Check for a cancellation before waiting, because one before `watch` has not set `arrived`.
                in_time = is_cancelled() or arrived.wait(
                    None if deadline is None else max(0.0, deadline - time.monotonic())
                )
            finally:
                forget()
            self.check()
            if partition.leader is None:
                raise _gone(partition)
            if is_visible():
                return True
            if not in_time or is_cancelled():
                return False

    def watch(
        self, partition: Partition, is_visible: Callable[[], bool], arrived: Callable[[], object]
    ) -> Callable[[], None]:
        """Waits in the purgatory, like a fetch request without enough records."""
        fetches = self.app.context.deliver.fetches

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
            with self.lock:
                if self.refusal is None:
                    self._loop.call_soon_threadsafe(end)

        self.do(begin)
        return forget

    def wake_waiters(self, partition: Partition) -> None:
        key = partition.topic_partition

        def finish() -> None:
            for waiting in [each for each in self._waiting if key in each.partitions]:
                self.app.context.deliver.fetches.complete(waiting)

        with self.lock:
            if self.refusal is None:
                self._loop.call_soon_threadsafe(finish)

    def tend(self) -> None:
        self.run(self.app.tasks.do_all_that_is_due())

    def close(self) -> None:
        if self.is_forked:
            return
        with self.lock:
            if self.refusal is None:
                self.closed()
                self._loop.call_soon_threadsafe(self.app.stopping.set)
        if threading.current_thread() is not self._thread:
            self._thread.join()
        if self._error is not None:
            error, self._error = self._error, None
            raise error


class RecordWait:
    """Waits in the purgatory until the record of a reader is visible, or the leader changes."""

    __slots__ = ("_arrived", "_fetches", "_is_visible", "partitions", "timer")

    def __init__(
        self,
        fetches: FetchPurgatory,
        partition: Partition,
        is_visible: Callable[[], bool],
        arrived: Callable[[], object],
    ) -> None:
        self.partitions = {partition.topic_partition: None}
        self.timer = None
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


class Broker:
    """A broker in this process.

    It accepts connections when the constructor returns. `close` or the end of the process stops it.
    """

    def __init__(
        self,
        directory: str | os.PathLike[str] | None = None,
        *,
        host: str = "127.0.0.1",
        port: int = 0,
        config: Mapping[str, str] | None = None,
        clock: Clock | None = None,
    ) -> None:
        """Starts a broker on `host` and `port` (0: a free one), with its data in `directory` (None: in memory, until it
        is closed).

        `config` has keys and values of Kafka's broker configuration. `clock` gives the time for timestamps and
        retention. Raises DirectoryInUseError, ConfigError, OSError.
        """
        path = memory_directory() if directory is None else os.fspath(directory)
        overrides = [f"{key}={value}" for key, value in (config or {}).items()]
        try:
            app = App(config_of(path, overrides, host=host, port=port), clock=clock)
            self._host = BrokerHost(f"the broker over {path}", app)
        except BaseException:
            if directory is None:
                discard(path)
            raise
        self.path = path
        self._on_closed = remove_with(self, path) if directory is None else None
        self._logs: list[Log] = []
        _open.add(self)

    @property
    def clock(self) -> Clock:
        return self._host.clock

    @property
    def port(self) -> int:
        return self._host.app.listeners.endpoints[0].port

    @property
    def bootstrap_servers(self) -> str:
        """The address for clients: host:port."""
        endpoint = self._host.app.listeners.endpoints[0]
        host = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host or "127.0.0.1"
        return f"{host}:{endpoint.port}"

    # --- topics ---

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic."""
        image = self._host.do(lambda: self._host.app.context.topics.image)
        return {name: len(topic.partitions) for name, topic in sorted(image.topics.items())}

    def create(
        self, topic: str, *, partitions: int = 1, exist_ok: bool = False, **options: "Unpack[LogOptions]"
    ) -> None:
        """Creates a topic. `options` are Kafka's topic configuration with `_` for `.`. Their defaults are those of the
        broker.

        Raises TopicAlreadyExistsError unless `exist_ok`, InvalidTopicError, InvalidPartitionsError,
        InvalidConfigError.
        """
        configs = topic_configs(cast("dict[str, OptionValue]", options), keep=False)
        topics = self._host.app.context.topics

        def decide(image: ClusterImage) -> list[Message]:
            if exist_ok and topic in image.topics:
                return []
            creation = topics.creation(image)
            creation.check_name(topic)
            creation.add(topic, TopicSize(partitions, 1), assignments={}, configs=configs)
            return creation.records

        self._host.run(topics.change(decide))

    def delete(self, topic: str) -> None:
        """Deletes a topic. Raises UnknownTopicOrPartitionError."""
        self._host.run(self._host.app.context.topics.change(lambda image: delete_topics([find_topic(image, topic)])))

    def log(
        self, topic: str, partition: int = 0, *, compression: str = "none", compression_level: int | None = None
    ) -> Log:
        """The log of one partition. Clients can read its records at once. A missing topic is created, unless
        `auto.create.topics.enable` is false.

        Raises UnknownTopicOrPartitionError, KafkaStorageError if its disk has failed.
        """
        own_codec = codec(compression)
        context = self._host.app.context
        known = self._host.do(lambda: topic in context.topics.image.topics)
        if not known and context.config.auto_create_topics_enable:
            self._host.run(context.topics.auto_create([topic]))
        found = self._host.do(lambda: context.replicas.get(topic, partition))
        log = Log(self._host, found, compression=own_codec, level=compression_level)
        self._logs = [each for each in self._logs if not each.is_closed]
        self._logs.append(log)
        return log

    def scan(
        self,
        topic: str,
        *,
        partitions: Iterable[int] | None = None,
        offset: Offsets = None,
        until: Offsets = None,
        since: Time | None = None,
        before: Time | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Scan:
        """The records of a topic for a data frame, like `LogStore.scan`."""
        context = self._host.app.context
        known = range(len(self._host.do(lambda: find_topic(context.topics.image, topic)).partitions))

        def log_of(number: int) -> Log:
            return Log(self._host, self._host.do(lambda: context.replicas.get(topic, number)), compression=0)

        return Scan(topic_ranges(log_of, known, partitions, offset, until), since, before, isolation)

    def partition_for(self, topic: str, key: bytes | str) -> int:
        """The partition to which Kafka's producers send a record with this key."""
        image = self._host.do(lambda: self._host.app.context.topics.image)
        return partition_of(key, len(find_topic(image, topic).partitions))

    def tend(self) -> None:
        """Does the background work that is due, for tests that move the clock: flush.ms, retention, compaction,
        deletions."""
        self._host.tend()

    # --- the end ---

    def close(self) -> None:
        """Stops the broker, flushes all logs and unlocks the directory, even if a step fails. Safe to call twice.

        Raises KstoreError if a batch could not be written, KafkaStorageError.
        """
        logs, self._logs = self._logs, []
        closes: list[Callable[[], object]] = [log.close for log in logs]
        closes.append(self._host.close)
        if self._on_closed is not None and not self._host.is_forked:
            closes.append(self._on_closed)
        try:
            close_all(closes)
        finally:
            _open.discard(self)

    def __enter__(self) -> Self:
        self._host.check()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<Broker on {self.bootstrap_servers} over {self.path!r}>"


# References to all open brokers, so that each runs until it is closed, even if the program has no reference to it.
_open: set[Broker] = set()


def _close_all() -> None:
    """Closes the remaining brokers at the end of the process, while threads can still be started."""
    for broker in list(_open):
        try:
            broker.close()
        except Exception:
            logger.exception("closing %r failed", broker)


# Close open brokers at exit before asyncio's executors end, which a clean shutdown needs. atexit would run too late.
threading._register_atexit(_close_all)  # type: ignore[attr-defined]
