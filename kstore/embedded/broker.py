"""A broker in this process, with an event loop in its own thread. Its data is in a directory or in memory."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import atexit
import logging
import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, cast

from kstore.clock import Clock
from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize, delete_topics
from kstore.common.times import Time
from kstore.embedded.broker_host import BrokerHost
from kstore.embedded.log import Log, OpenLogs
from kstore.embedded.options import OptionValue, codec, require_options, topic_configs
from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.partitioner import partition_of
from kstore.embedded.paths.home import MEMORY, check_path, expand_home
from kstore.embedded.paths.memory_directory import discard, memory_directory
from kstore.embedded.process.closing import Closable, close_all, open_or_undo, take
from kstore.embedded.process.exiting import call_at_exit
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.views.scan import Offsets, Scan, topic_ranges
from kstore.embedded.standalone import config_of, find_topic
from kstore.errors import ConfigError
from kstore.protocol.schema import Message
from kstore.replica.partition import Partition
from kstore.server.app import App
from kstore.server.config.config_keys import durable_override

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions

logger = logging.getLogger(__name__)


class Broker(Closable):
    """A broker that runs inside this process, and that Kafka clients can connect to.

    It accepts connections as soon as the constructor returns, and runs until you call `close` or the process exits.
    """

    def __init__(
        self,
        directory: str | os.PathLike[str] = MEMORY,
        *,
        host: str = "127.0.0.1",
        port: int = 0,
        config: Mapping[str, str] | None = None,
        clock: Clock | None = None,
        durable: bool | None = None,
    ) -> None:
        """Starts a broker that listens on `host` and `port`, and keeps its data in `directory`.

        With `port=0`, the system chooses a free port. Without a directory, or with ":memory:", the data is kept in
        memory until the broker is closed. `config` contains Kafka's broker keys and their values. `clock` provides the
        time for timestamps and retention.

        A broker with a directory acknowledges nothing before it is on the disk. With `durable=False` it flushes in the
        background, like `kstore-server --no-durable`, and a power cut can lose acknowledged records.

        Raises DirectoryInUseError if another writer is using the directory, and ConfigError for an invalid
        configuration. It can also raise OSError.
        """
        check_path(directory)
        overrides = [
            *durable_override(False if directory == MEMORY else None),  # A flush protects nothing in memory.
            *(f"{key}={value}" for key, value in (config or {}).items()),
            *durable_override(durable),
        ]
        self._logs = OpenLogs()
        self.path: str
        """The directory that contains the broker's data."""

        def start(undo: ExitStack) -> None:
            path = self.path = take(undo, memory_directory, discard) if directory == MEMORY else expand_home(directory)
            app = App(config_of(path, overrides, host=host, port=port), clock=clock, has_all_log_dirs=False)
            self._host = take(undo, lambda: BrokerHost(f"the broker over {path}", app), BrokerHost.close)
            self._on_closed = partial(discard, path) if directory == MEMORY else None
            _open.add(self)

        open_or_undo(start)
        # Exit hooks run in reverse order, and one that is older than this broker may remove its directory.
        atexit.register(self._close_at_exit)

    @property
    def clock(self) -> Clock:
        """The clock that the broker uses for timestamps and retention."""
        return self._host.clock

    @property
    def port(self) -> int:
        """The port of the broker's first listener. With `port=0`, it is the one that the system chose."""
        return self._host.app.listeners.endpoints[0].port

    @property
    def bootstrap_servers(self) -> str:
        """The address that clients connect to, as host:port."""
        endpoint = self._host.app.listeners.endpoints[0]
        host = f"[{endpoint.host}]" if ":" in endpoint.host else endpoint.host or "127.0.0.1"
        return f"{host}:{endpoint.port}"

    # --- topics ---

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic."""
        image = self._host.call_locked(lambda: self._host.app.context.topics.image)
        return {name: len(topic.partitions) for name, topic in sorted(image.topics.items())}

    def create(
        self, topic: str, *, partitions: int | None = None, exist_ok: bool = False, **options: Unpack[LogOptions]
    ) -> None:
        """Creates a topic, by default with one partition.

        `options` are Kafka's topic keys, with `_` in place of `.`. Options that you leave out get the broker's
        defaults.

        Raises TopicAlreadyExistsError if the topic exists, unless you pass `exist_ok=True` and the topic has the
        partitions and options that you name. An invalid name, partition count or option raises InvalidTopicError,
        InvalidPartitionsError or InvalidConfigError.
        """
        configs = topic_configs(cast("dict[str, OptionValue]", options), keep=False)
        topics = self._host.app.context.topics

        def decide(image: ClusterImage) -> list[Message]:
            if exist_ok and topic in image.topics:
                defaults = self._host.app.context.config.topic_defaults
                require_options(image, topic, partitions, cast("dict[str, OptionValue]", options), defaults)
                return []
            creation = topics.creation(image)
            creation.check_name(topic)
            creation.add(topic, TopicSize(1 if partitions is None else partitions, 1), assignments={}, configs=configs)
            return creation.records

        self._host.run(topics.change(decide))

    def delete(self, topic: str) -> None:
        """Deletes a topic. Raises UnknownTopicOrPartitionError if the topic does not exist."""
        self._host.run(self._host.app.context.topics.change(lambda image: delete_topics([find_topic(image, topic)])))

    def log(
        self, topic: str, partition: int = 0, *, compression: str = "none", compression_level: int | None = None
    ) -> Log:
        """Returns the log of one partition. Clients can immediately read the records that you append to it.

        If the topic does not exist, the broker creates it, unless `auto.create.topics.enable` is false. Raises
        UnknownTopicOrPartitionError if there is no such partition, KafkaStorageError if its disk has failed, and
        ConfigError if the topic is tiered.
        """
        own_codec = codec(compression)
        context = self._host.app.context
        known = self._host.call_locked(lambda: topic in context.topics.image.topics)
        if not known and context.config.auto_create_topics_enable:
            self._host.run(context.topics.auto_create([topic]))
        found = self._partition(topic, partition)
        return Log(self._host, found, compression=own_codec, level=compression_level, siblings=self._logs)

    def _partition(self, topic: str, number: int) -> Partition:
        found = self._host.call_locked(lambda: self._host.app.context.replicas.get(topic, number))
        if found.log.tiered_note is not None:
            raise ConfigError(
                f"{topic} is a tiered topic, whose log has only the latest records; use a Kafka client, or open the"
                " address in rsm.config.url for the archived records"
            )
        return found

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
        """Returns the records of a topic for a data frame, like `LogStore.scan`."""
        context = self._host.app.context
        known = range(len(self._host.call_locked(lambda: find_topic(context.topics.image, topic)).partitions))

        def source_of(number: int) -> PartitionSource:
            return PartitionSource(self._host, self._partition(topic, number))

        return Scan(topic_ranges(source_of, known, partitions, offset, until), since, before, isolation)

    def partition_for(self, topic: str, key: bytes | str) -> int:
        """Returns the partition to which Kafka's producers send a record with this key."""
        image = self._host.call_locked(lambda: self._host.app.context.topics.image)
        return partition_of(key, len(find_topic(image, topic).partitions))

    def tend(self) -> None:
        """Runs the background work that is due: timed flushes, retention, compaction and deleting files. A test can
        call it after moving the clock.
        """
        self._host.tend()

    # --- the end ---

    def close(self) -> None:
        """Stops the broker, flushes all logs and unlocks the directory, even if one step fails.

        It is safe to call `close` twice. Raises KstoreError if a batch could not be written, and KafkaStorageError if
        records could not be made durable.
        """
        self._host.run_to_end(self._close)

    def _close_at_exit(self) -> None:
        try:
            self.close()
        except Exception:
            logger.exception("closing %r failed", self)

    def _close(self) -> None:
        atexit.unregister(self._close_at_exit)
        closes: list[Callable[[], object]] = [self._host.close]
        if self._on_closed is not None and not self._host.is_forked:
            closes.append(self._on_closed)
        close_all(chain(self._logs.closes(), closes, [lambda: _open.discard(self)]))

    def _check(self) -> None:
        self._host.check()

    def __repr__(self) -> str:
        return f"<Broker on {self.bootstrap_servers} over {self.path!r}>"


# References to all open brokers, so that each runs until it is closed, even if the program has no reference to it.
_open: set[Broker] = set()


def _close_all() -> None:
    """Closes the brokers whose own hook does not run: those of a forked child, and those that an exit hook creates."""
    for broker in list(_open):
        broker._close_at_exit()


call_at_exit(_close_all)
