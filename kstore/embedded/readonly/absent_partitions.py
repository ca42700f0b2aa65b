"""Tells the reader of one log directory which partitions of a topic are in another directory, or on other brokers."""

import logging
import os
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import cached_property

from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.cluster.other_directories import listed, partitions_elsewhere
from kstore.errors import KstoreError, UnknownTopicOrPartitionError
from kstore.log.dirs.contents import has_partition, partitions_in
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties
from kstore.model import TopicPartition

logger = logging.getLogger(__name__)


class AbsentPartitions:
    """For warnings and hints it looks once, when it is first asked. It warns once for each topic."""

    def __init__(self, root: str) -> None:
        self._root = root
        self._warned: set[str] = set()

    @cached_property
    def _owner(self) -> MetaProperties | None:
        with suppress(KstoreError, OSError):
            return read_meta_properties(self._root)
        return None

    @cached_property
    def _has_metadata(self) -> bool:
        return has_partition(self._root, METADATA_PARTITION)

    @cached_property
    def elsewhere(self) -> Collection[TopicPartition]:
        """Without the metadata log, only the gaps between the numbers of the partitions show some of them."""
        if self._owner is None:
            return ()
        with suppress(KstoreError, OSError):  # A reader of the partitions does not need the metadata log.
            if self._has_metadata:
                image = read_image(os.path.join(self._root, str(METADATA_PARTITION)))
                return partitions_elsewhere(image, self._owner, set(partitions_in(self._root)))
            present = partitions_in(self._root)
            below = {TopicPartition(topic, index) for topic, last in dict(present).items() for index in range(last)}
            return below.difference(present)
        return ()

    def warn(self, topics: Iterable[str]) -> None:
        new = set(topics) - self._warned
        self._warned |= new
        absent = [key for key in self.elsewhere if key.topic in new] if new else []
        # With ZooKeeper no directory has a metadata log, so there its absence is no sign of a second directory.
        is_further_disk = self._owner is not None and self._owner.version > 0 and not self._has_metadata
        if absent:
            more = "" if self._has_metadata else " or on another broker, and later partitions may be too"
            logger.warning("%s lacks %s, which must be in another log directory%s", self._root, listed(absent), more)
        elif new and is_further_disk:
            logger.warning(
                "%s has no metadata log, so further partitions of %s may be in another log directory",
                self._root,
                min(new) if len(new) == 1 else "its topics",
            )

    def require_all(self, topic: str, remedy: str) -> None:
        """Raises UnknownTopicOrPartitionError unless the directory is known to have all partitions of the topic."""
        present = {key.partition for key in partitions_in(self._root) if key.topic == topic}
        count = self._partition_count(topic)
        numbers = range(max(count or 0, max(present, default=0) + 1))
        if absent := [TopicPartition(topic, number) for number in numbers if number not in present]:
            doubt = f"lacks {listed(absent)}, which may be in another log directory or on another broker"
        elif count is None:
            doubt = f"has no readable metadata log, so further partitions of {topic} may be on another disk or broker"
        else:
            return
        here = ", ".join(map(str, sorted(present)))
        raise UnknownTopicOrPartitionError(
            f"{self._root} {doubt}. To read only the partitions that are here ({here}), name them with {remedy}"
        )

    def _partition_count(self, topic: str) -> int | None:
        """The number of partitions: None if unknown, 0 for a missing topic. Not cached, because a topic can grow."""
        with suppress(KstoreError, OSError):
            if self._has_metadata:
                known = read_image(os.path.join(self._root, str(METADATA_PARTITION))).topics.get(topic)
                return 0 if known is None else len(known.partitions)
            if read_meta_properties(self._root) is None:
                return 0
        return None

    def hint(self, topic: str, partition: int | None = None) -> str:
        """The end of an error message about a topic or partition that is not in the directory."""
        absent = [key for key in self.elsewhere if key.topic == topic and partition in (None, key.partition)]
        return f"; {listed(absent)} must be in another log directory" if absent else ""
