"""Real brokers for the tests of other programs (`docs/fixtures.md`).

    with EphemeralBroker() as broker:
        broker.fill("orders", [{"id": 1}])

pytest imports this package at every start, so it loads no name before its first use.

The files, in dependency order: waiting, releases, records, record_files, comparison, refusals, znodes, node,
node_config, nodes, topics, coordinators, expiry, snapshot, faults, ephemeral, web, control_api, pytest_plugin.
"""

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
    value = globals()[name] = getattr(_import_without_collections(f"{__name__}.{_MODULES[name]}"), name)
    return value


def _import_without_collections(module: str) -> object:
    """The objects of the broker's modules stay, so the garbage collector would search them in vain."""
    import gc
    from importlib import import_module

    if not gc.isenabled():
        return import_module(module)
    try:
        gc.disable()
        return import_module(module)
    finally:
        if not gc.get_freeze_count():
            # Moves all objects to the oldest generation, unless that would undo a freeze of the program.
            gc.freeze()
            gc.unfreeze()
        gc.enable()
