"""Keeps the library's share of the program's file descriptors small, however many segments its logs have."""

import resource
from weakref import WeakValueDictionary

from kstore._native.monitor import Monitor
from kstore._native.storage.open_files import limit_open_files

# A sealed segment stays open until it is flushed. After so many rolls an append does not wait for the background work.
MAX_UNFLUSHED_SEGMENTS = 16
# Files that stay open after a read. To open one again costs some microseconds.
MAX_READ_FILES = 64

_brokers: WeakValueDictionary[int, Monitor] = WeakValueDictionary()


def limit_read_files(broker: Monitor | None = None) -> None:
    """Allows an eighth of the process's limit, at most MAX_READ_FILES unless a broker is running.

    `broker` is the host of a new one. Its consumers may read from hundreds of segments in turn.
    """
    if broker is not None:
        _brokers[id(broker)] = broker
    hosts = (reference() for reference in _brokers.valuerefs())
    has_broker = any(host is not None and host.refusal is None for host in hosts)
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    share = MAX_READ_FILES if limit == resource.RLIM_INFINITY else max(1, limit // 8)
    limit_open_files(share if has_broker else min(share, MAX_READ_FILES))
