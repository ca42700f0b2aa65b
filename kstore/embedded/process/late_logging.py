"""Holds back kstore's log records until the step that has logged them is complete.

A logging handler of the program may append to a log, which is refused in the middle of a change. The filter is on each
of kstore's loggers, because `logging` does not apply the filters of a parent.

The threads of a batch pass their records to another thread, because a handler may hold its lock and wait for the batch.
For the same reason kstore's loggers do not take the lock of `logging`, which `dictConfig` holds while it flushes the
handlers.
"""

import logging
from contextlib import suppress
from functools import partial
from weakref import WeakValueDictionary

from kstore._native.monitor import Monitor
from kstore.embedded.process.threads import is_this_thread_awaited_by, start_thread

# The `extra` of a record about a step that may never end.
AT_ONCE = {"is_at_once": True}

_hosts: WeakValueDictionary[int, Monitor] = WeakValueDictionary()


def log_after_steps(host: Monitor) -> None:
    """From now on a record that is logged in a step of `host` reaches the handlers after that step."""
    _hosts[id(host)] = host
    avoid_lock_of_logging()
    for logger in _own_loggers():
        logger.addFilter(_is_outside_steps)


def avoid_lock_of_logging() -> None:
    """`Logger.isEnabledFor` takes that lock to fill its cache. The replacement has no cache."""
    for logger in _own_loggers():
        if type(logger).isEnabledFor is logging.Logger.isEnabledFor:
            logger.isEnabledFor = partial(_is_enabled_for, logger)  # type: ignore[method-assign]


def _own_loggers() -> list[logging.Logger]:
    loggers = logging.root.manager.loggerDict.copy().items()
    return [logger for name, logger in loggers if name.startswith("kstore.") and isinstance(logger, logging.Logger)]


def _is_enabled_for(logger: logging.Logger, level: int) -> bool:
    return not logger.disabled and level > logger.manager.disable and level >= logger.getEffectiveLevel()


def _is_outside_steps(record: logging.LogRecord) -> bool:
    logger = logging.root.manager.loggerDict.get(record.name)  # `getLogger` takes the lock.
    if hasattr(record, "is_at_once") or not isinstance(logger, logging.Logger):
        return True
    handle = partial(logger.handle, record)
    # `valuerefs` makes a copy, so other threads may open logs meanwhile.
    hosts = [host for reference in _hosts.valuerefs() if (host := reference()) is not None]
    if any(host.postpone(handle) for host in hosts):
        return False
    if any(map(is_this_thread_awaited_by, hosts)):
        with suppress(RuntimeError):
            return start_thread("kstore-log", handle, lambda: None) is None
    return True
