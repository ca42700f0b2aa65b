"""The topics in a log directory that another process may be writing."""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from weakref import WeakSet

from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.times import Time
from kstore.embedded.paths.directories import refuse_partition
from kstore.embedded.process.closing import Closable
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.scan import Offsets, Scan, topic_ranges
from kstore.embedded.readonly.absent_partitions import AbsentPartitions
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.embedded.readonly.source import ReadonlySource
from kstore.embedded.readonly.tail_warnings import TailWarnings
from kstore.errors import ClosedError, UnknownTopicOrPartitionError
from kstore.log.dirs.contents import has_partition, partitions_in
from kstore.model import TopicPartition


class ReadonlyStore(Closable):
    """Reads the topics in a directory without changing it. Created by `LogStore.open(..., readonly=True)`."""

    def __init__(self, path: str) -> None:
        """Raises OSError if the directory cannot be listed, and ConfigError if it is that of a partition."""
        self.path = path
        """The directory of the store."""
        self._root = os.path.realpath(path)  # The program may change its working directory, or a link in the path.
        self._sources: WeakSet[Source] = WeakSet()
        self._is_closed = False
        self._tails = TailWarnings()
        self._absent = AbsentPartitions(self._root)
        os.listdir(path)
        refuse_partition(path)

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions in this directory, by topic. A warning names those in other directories."""
        counts: dict[str, int] = {}
        for topic_partition in self._partitions():
            counts[topic_partition.topic] = counts.get(topic_partition.topic, 0) + 1
        self._absent.warn([*counts, *(key.topic for key in self._absent.elsewhere)])
        return counts

    def _partitions(self) -> list[TopicPartition]:
        self._check()
        return partitions_in(self._root)

    def _partitions_of(self, topic: str) -> Sequence[int]:
        if numbers := [each.partition for each in self._partitions() if each.topic == topic]:
            return numbers
        raise UnknownTopicOrPartitionError(f"{self.path} holds no topic {topic!r}{self._absent.hint(topic)}")

    def _require_all_partitions(self, topic: str) -> None:
        self._absent.require_all(topic, "partitions=")

    def __contains__(self, topic: object) -> bool:
        return any(each.topic == topic for each in self._partitions())

    def __iter__(self) -> Iterator[str]:
        return iter(self.topics)

    def log(self, topic: str, partition: int = 0) -> ReadonlyLog:
        """Returns the log of one partition. You can also read the metadata log, as the topic `__cluster_metadata`.

        Raises UnknownTopicOrPartitionError if the directory does not contain the partition.
        """
        self._check()
        topic_partition = TopicPartition(topic, partition)
        if topic_partition != METADATA_PARTITION and not has_partition(self._root, topic_partition):
            hint = self._absent.hint(topic, partition)
            raise UnknownTopicOrPartitionError(f"{self.path} holds no partition {topic_partition}{hint}")
        source = ReadonlySource(self._root, topic_partition, self._tails)
        source.warn_if_tail()
        self._sources.add(source)
        return ReadonlyLog(source)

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
        """Returns the records of a topic for a data frame, like `LogStore.scan`.

        Raises UnknownTopicOrPartitionError if some partitions may be on another disk or broker, unless you pass
        `partitions`. Raises OffsetOutOfRangeError if some records may be only in the archive of a tiered topic, unless
        `offset` or `since` leaves them out.
        """
        known = self._partitions_of(topic)
        if partitions is None:
            self._require_all_partitions(topic)
        ranges = topic_ranges(lambda n: self.log(topic, n)._source, known, partitions, offset, until, self._open_all)
        return Scan(ranges, since, before, isolation)

    def _open_all(self, source_of: Callable[[int], Source], numbers: list[int]) -> Iterable[Source]:
        return map(source_of, numbers)

    def close(self) -> None:
        """Closes the store's logs. It is safe to call `close` twice."""
        self._is_closed = True
        for source in list(self._sources):
            source.close()
        self._sources.clear()

    def _check(self) -> None:
        if self._is_closed:
            raise ClosedError(f"the store in {self.path} is closed")

    def __repr__(self) -> str:
        return f"<ReadonlyStore in {self.path!r}>"
