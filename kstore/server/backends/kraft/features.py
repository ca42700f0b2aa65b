"""The features that kstore claims at its registration (KIP-584).

The controller does not choose leaders by their abilities, so a false claim would stall clients. It refuses to raise a
feature while a broker without it is registered.
"""

from collections.abc import Mapping

from kstore.cluster.image import (
    DEAD_LETTERS_LEVEL,
    GROUP_VERSION,
    KRAFT_VERSION,
    METADATA_VERSION,
    SHARE_VERSION,
    STREAMS_VERSION,
    TRANSACTION_VERSION,
)
from kstore.cluster.records import METADATA_VERSION_39, NEWEST_METADATA_VERSION
from kstore.coordinator.writes import EPOCH_PER_TRANSACTION
from kstore.errors import ConfigError
from kstore.server.config.cluster.controllers import ControllerAddress
from kstore.server.metadata.backend import Levels

SUPPORTED = {
    "eligible.leader.replicas.version": Levels(0, 1),
    GROUP_VERSION: Levels(0, 1),
    KRAFT_VERSION: Levels(0, 1),
    METADATA_VERSION: Levels(METADATA_VERSION_39, NEWEST_METADATA_VERSION),
    SHARE_VERSION: Levels(0, DEAD_LETTERS_LEVEL),
    # As a Kafka broker without `streams` in group.coordinator.rebalance.protocols: its clients fail at once.
    STREAMS_VERSION: Levels(0, 1),
    TRANSACTION_VERSION: Levels(0, EPOCH_PER_TRANSACTION),
}
NOT_SERVED = Levels(0, 0)


def check_features(finalized: Mapping[str, int], controller: ControllerAddress) -> None:
    """Raises ConfigError with the command that makes the cluster fit, if there is one."""
    command = f"kafka-features.sh --bootstrap-controller {controller}"
    level = finalized.get(METADATA_VERSION, METADATA_VERSION_39)
    if level < METADATA_VERSION_39:
        raise ConfigError(
            f"the cluster has {METADATA_VERSION}={level}, and kstore needs {METADATA_VERSION_39} (Kafka 3.9) or later;"
            f" run: {command} upgrade --metadata 3.9"
        )
    if level > NEWEST_METADATA_VERSION:
        raise ConfigError(
            f"the cluster has {METADATA_VERSION}={level}, and kstore knows up to {NEWEST_METADATA_VERSION} (Kafka 4.4);"
            " use a newer kstore"
        )
    too_high = sorted(name for name, level in finalized.items() if level > SUPPORTED.get(name, NOT_SERVED).highest)
    if too_high:
        levels = " and ".join(f"{name}={finalized[name]}" for name in too_high)
        options = " ".join(f"--feature {name}={SUPPORTED.get(name, NOT_SERVED).highest}" for name in too_high)
        raise ConfigError(
            f"the cluster has {levels}, which kstore does not support. Use a newer kstore, or lower the level for the"
            f" whole cluster: {command} downgrade {options}"
        )
