"""Refuses to start a broker in a process whose threads or sockets gevent or eventlet has replaced.

The broker's event loop would never let another green thread run, and its threads cannot share green sockets.
"""

import sys

from kstore.errors import ConfigError

# Module of a library -> its function that tells whether a standard module is replaced, and its names for
# the threads and the sockets.
PATCHERS = {
    "gevent.monkey": ("is_module_patched", ("threading", "socket")),
    "eventlet.patcher": ("is_monkey_patched", ("thread", "socket")),
}


def _find_patcher(*, only_of_threads: bool) -> str | None:
    """The name of the library that has patched this process."""
    for name, (function, modules) in PATCHERS.items():
        is_patched = getattr(sys.modules.get(name), function, None)
        if is_patched is not None and any(map(is_patched, modules[:1] if only_of_threads else modules)):
            return name.partition(".")[0]
    return None


def has_green_threads() -> bool:
    return _find_patcher(only_of_threads=True) is not None


def is_monkey_patched() -> bool:
    return _find_patcher(only_of_threads=False) is not None


def refuse_green_threads() -> None:
    """Raises ConfigError."""
    if (patcher := _find_patcher(only_of_threads=False)) is not None:
        raise ConfigError(
            f"a broker cannot run in a process that {patcher} has monkey-patched; start it in a"
            " process of its own with `kstore-server --ephemeral --port 0`, or with `kstore-server --data-dir DIR`."
            " For a broker of `kstore.testing`, pass process=True"
        )
