"""Real brokers for the tests of other programs (`docs/testing/pytest.md`).

    with EphemeralBroker() as broker:
        broker.fill("orders", [{"id": 1}])

pytest imports this package at every start, so it loads no name before its first use.

The files, in dependency order: child, settings, waiting, stuck, releases, records, record_files, comparison, refusals,
znodes, node, node_config, memory_store, nodes, secured, archives, topics, coordinators, expiry, snapshot, faults,
ephemeral, web, control_api, pytest_plugin.
"""

from importlib import import_module

from kstore.common.late_imports import load

TYPE_CHECKING = False
if TYPE_CHECKING:
    from kstore.testing.ephemeral import EphemeralBroker, EphemeralCluster
    from kstore.testing.faults.fault import Fault
    from kstore.testing.records import TopicRecord
    from kstore.testing.snapshot import Snapshot
    from kstore.testing.web.token_issuer import TokenIssuer

__all__ = ["EphemeralBroker", "EphemeralCluster", "Fault", "Snapshot", "TokenIssuer", "TopicRecord"]

_MODULES = {
    "EphemeralBroker": "ephemeral",
    "EphemeralCluster": "ephemeral",
    "Fault": "faults.fault",
    "Snapshot": "snapshot",
    "TokenIssuer": "web.token_issuer",
    "TopicRecord": "records",
}


def __getattr__(name: str) -> object:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    load(module := f"{__name__}.{_MODULES[name]}")
    value = globals()[name] = getattr(import_module(module), name)
    return value
