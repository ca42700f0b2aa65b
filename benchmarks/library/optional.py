"""The peers of the library are optional packages. A comparison leaves out those that are not installed."""

from collections.abc import Mapping
from importlib.util import find_spec

MODULES = {"lmdb": "lmdb", "rocksdict": "rocksdict", "litequeue": "litequeue", "persist-queue": "persistqueue"}
MISSING = [peer for peer, module in MODULES.items() if find_spec(module) is None]


def why_missing(*peers: str) -> str:
    return f"not installed: {', '.join(peers)} (pip install -e '.[bench]')"


def installed[Engine](engines: Mapping[str, Engine]) -> dict[str, Engine]:
    return {name: engine for name, engine in engines.items() if name not in MISSING}
