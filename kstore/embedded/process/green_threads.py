"""Refuses to start a broker in a process whose threads or sockets gevent has replaced.

The broker's event loop would never let another green thread run, and its threads cannot share green sockets.
"""

import sys

from kstore.errors import ConfigError


def _is_patched(module: str) -> bool:
    is_patched = getattr(sys.modules.get("gevent.monkey"), "is_module_patched", None)
    return is_patched is not None and bool(is_patched(module))


def has_green_threads() -> bool:
    return _is_patched("threading")


def is_monkey_patched() -> bool:
    return has_green_threads() or _is_patched("socket")


def refuse_green_threads() -> None:
    """Raises ConfigError."""
    if is_monkey_patched():
        raise ConfigError(
            "a broker cannot run in a process that gevent has monkey-patched; start it in a"
            " process of its own with `kstore-server --ephemeral --port 0`, or with `kstore-server --data-dir DIR`."
            " For a broker of `kstore.testing`, pass process=True"
        )
