"""Refuses to start a broker in a process whose threads or sockets gevent or eventlet has replaced.

The broker's event loop would never let another green thread run, and its threads cannot share green sockets.
"""

import sys

from kstore.errors import ConfigError

# Module of a library -> its function that tells whether a standard module is replaced, and its names for them.
PATCHERS = {
    "gevent.monkey": ("is_module_patched", ("threading", "socket")),
    "eventlet.patcher": ("is_monkey_patched", ("thread", "socket")),
}


def refuse_green_threads() -> None:
    """Raises ConfigError."""
    for name, (function, modules) in PATCHERS.items():
        is_patched = getattr(sys.modules.get(name), function, None)
        if is_patched is not None and any(map(is_patched, modules)):
            raise ConfigError(
                f"a broker cannot run in a process that {name.partition('.')[0]} has monkey-patched; start it in a"
                " process of its own with `kstore-server --ephemeral --port 0`, or with `kstore-server --data-dir DIR`"
            )
