"""The public class of a log that another process may be writing."""

import os

from kstore.embedded.paths.directories import has_segments
from kstore.embedded.readable import ReadableLog
from kstore.embedded.reading.source import Source
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import (
    ConfigError,
)
from kstore.log.dirs.contents import partitions_in
from kstore.log.storage.directory import (
    parse_partition_dir_name,
)


class ReadonlyLog(ReadableLog):
    """A log that another process may be writing. Created by `ReadonlyStore.log` and `Log.open(..., readonly=True)`."""

    def __init__(self, source: Source) -> None:
        self._source = source

    def close(self) -> None:
        """Closes the log. This stops the iterators of `follow`, and unfinished reads no longer hold back compaction."""
        self._source.close()

    def _reader_directory(self, kind: str) -> str:
        raise ValueError(
            f"a read-only log cannot write into {self.path}: name the {kind}'s file, as in"
            f' log.{kind}(path="mailer.{kind}")'
        )


def open_readonly(path: str) -> ReadonlyLog:
    """The log in `path`, which is the directory of a partition, or a log directory with a single partition.

    Raises ConfigError if there is not exactly one.
    """
    path = os.path.abspath(path)
    root, name = os.path.split(path)
    topic_partition = parse_partition_dir_name(name)
    if topic_partition is not None and has_segments(path):
        source = ReadonlySource(os.path.realpath(root), topic_partition)
    elif len(partitions := partitions_in(path)) == 1:
        source = ReadonlySource(os.path.realpath(path), partitions[0])
    else:
        raise ConfigError(f"{path} holds {len(partitions)} logs: LogStore.open({path!r}, readonly=True) opens it")
    source.warn_if_tail()
    return ReadonlyLog(source)
