"""The public class of a shared log."""

import os
from collections.abc import Mapping
from contextlib import ExitStack
from typing import TYPE_CHECKING, NoReturn, Self, SupportsIndex

from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.embedded.options import OptionValue, log_config, topic_configs, warn_of_large_segments
from kstore.embedded.paths.home import MEMORY, expand_home
from kstore.embedded.process.closing import close_all
from kstore.embedded.process.descriptors import limit_read_files
from kstore.embedded.shared.host import SharedHost
from kstore.embedded.shared.member_options import options_of_member
from kstore.embedded.shared.source import SharedSource
from kstore.embedded.shared_page import FLUSHED_OFFSET
from kstore.embedded.single import ONLY, check_is_single
from kstore.embedded.writable import WritableLog
from kstore.errors import ConfigError, InvalidConfigError
from kstore.log.config import LogConfig
from kstore.log.dirs.contents import partitions_in

if TYPE_CHECKING:
    from kstore.embedded.queues.finished import NamedReaders

# Appenders know neither the reserved blocks of a segment nor the size of its indexes.
REFUSED_OPTIONS = ("preallocate", "segment_index_bytes")


class SharedLog(WritableLog):
    """A log that several processes append to and read. Created by `Log.open(path, shared=True)`.

    It has the same methods as a `Log`. A forked child process can continue to use the log and its queues.
    """

    _source: SharedSource

    def __init__(self, host: SharedHost, compression: int, level: int | None) -> None:
        super().__init__(SharedSource(host, compression, level))

    def __copy__(self) -> Self:
        other = type(self).__new__(type(self))
        other.__dict__.update(self.__dict__)
        other._source = self._source
        return other

    def __reduce_ex__(self, protocol: SupportsIndex) -> NoReturn:
        raise TypeError(
            f"an open log cannot be pickled: pass its path, and call Log.open({self._source.host.root!r}, shared=True)"
            " in the other process"
        )

    # --- writing ---

    @property
    def flushed_offset(self) -> int:
        """The offset below which records are durable and survive a crash of the machine."""
        return self._source.host.join()[FLUSHED_OFFSET]

    def flush(self) -> None:
        """Makes the earlier appends of all processes durable.

        Raises KafkaStorageError if the fsync fails. The log is then offline until all processes have closed it.
        """
        self._source.flush()

    # --- deleting records ---

    def truncate_to(self, offset: int) -> NoReturn:
        """Always raises ConfigError. A shared log cannot be truncated, because other processes rely on the records that
        they have appended.
        """
        raise ConfigError(
            "truncate_to is not possible with shared=True: open the log in a single process, without shared=True"
        )

    def compact(self) -> None:
        """Compacts the log now, like `Log.compact`. Appends can continue in the meantime."""
        self._source.compact()

    # --- the end ---

    @property
    def is_closed(self) -> bool:
        """True once the log has been closed."""
        return self._source.is_closed

    def close(self) -> None:
        """Writes the records of all open batches, flushes the log and closes it, like `Log.close`. The last process to
        close the log unlocks the directory.
        """
        host = self._source.host
        host.run_to_end(lambda: close_all([*self._last_writes(), self._source.close, host.close]))


def open_shared(
    path: str | os.PathLike[str],
    options: Mapping[str, OptionValue],
    readers: NamedReaders | None,
    undo: ExitStack,
    *,
    clock: Clock | None,
    background: bool,
) -> SharedHost:
    """Opens or creates the log. `undo` gets the call that leaves it again."""
    if path == MEMORY:
        raise ValueError("shared=True needs a directory, because other processes cannot find a log in memory")
    config = log_config(topic_configs(options))
    for name in REFUSED_OPTIONS:
        if getattr(config, name) != getattr(LogConfig(), name):
            raise InvalidConfigError(f"{name}: this option is not possible with shared=True")
    root = os.path.realpath(expand_home(path))
    check_is_single(root)
    limit_read_files()
    topic_partition = min(partitions_in(root) if os.path.isdir(root) else (), default=ONLY)
    own_options = options_of_member(config, readers)
    host = SharedHost(root, topic_partition, config, own_options, clock or SystemClock(), background=background)
    undo.callback(host.close)
    host.join()
    warn_of_large_segments(root, config)
    return host
