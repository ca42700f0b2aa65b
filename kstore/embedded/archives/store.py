"""The archived topics in a bucket or directory of tiered storage, as a read-only store."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from weakref import WeakSet

from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic, list_topic_folders, only_one, topics_named, with_files
from kstore.client.stores.opening import open_store
from kstore.embedded.archives.log import ArchivedLog
from kstore.embedded.archives.source import ArchiveSource, Caches
from kstore.embedded.reading.source import Source
from kstore.embedded.readonly.store import ReadonlyStore
from kstore.errors import UnknownTopicOrPartitionError


class ArchiveStore(ReadonlyStore):
    """It knows the topics that existed when it was opened. The methods raise KafkaStorageError if the store fails."""

    def __init__(self, address: str, *, endpoint: str | None = None, region: str | None = None) -> None:
        self._store = open_store(address, endpoint=endpoint, region=region, is_patient=True)
        self._topics = list_topic_folders(self._store)
        self._caches = Caches()
        self.path, self._sources, self._is_closed = self._store.address, WeakSet(), False

    def _by_name(self) -> dict[str, ArchivedTopic]:
        """Topics that share a name have their ids in it."""
        self._check()
        self._topics = with_files(self._topics)
        counts = Counter(each.name for each in self._topics)
        return {each.name if counts[each.name] == 1 else each.full_name: each for each in self._topics}

    @property
    def topics(self) -> dict[str, int]:
        return {name: topic.partition_count for name, topic in self._by_name().items()}

    def __iter__(self) -> Iterator[str]:
        return iter(self._by_name())

    def __contains__(self, topic: object) -> bool:
        self._check()
        with suppress(UnknownTopicOrPartitionError):
            return isinstance(topic, str) and bool(topics_named(self._store, self._topics, topic))
        return False

    def _find(self, topic: str) -> ArchivedTopic:
        self._check()
        return only_one(topics_named(self._store, self._topics, topic))

    def _partitions_of(self, topic: str) -> Sequence[int]:
        return range(self._find(topic).partition_count)

    def _require_all_partitions(self, topic: str) -> None:
        """An archive has all partitions of its topic."""

    def log(self, topic: str, partition: int = 0) -> ArchivedLog:
        found = self._find(topic)
        found.check_partition(partition)
        self._sources.add(source := ArchiveSource(found, partition, self._caches))
        return ArchivedLog(source)

    def _open_all(self, source_of: Callable[[int], Source], numbers: list[int]) -> Iterable[Source]:
        return map_ahead(source_of, numbers)

    def close(self) -> None:
        super().close()
        self._store.stop_retrying()
        self._caches.close()

    def __repr__(self) -> str:
        return f"<ArchiveStore in {self.path!r}>"
