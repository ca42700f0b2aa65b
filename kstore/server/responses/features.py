"""Features and their levels (KIP-584): the records that the metadata log may hold, and how its voters are known.

metadata.version can be raised up to the level that both Kafka 3.9 and 4.3 start on. A log that a newer Kafka wrote
keeps its level. No level is lowered, because a lower one has no room for what was written. A cluster with ZooKeeper has
no features, as with Kafka. Features that kstore does not have, such as share.version, are not listed, even if a Kafka
has finalized them in this directory.
"""

from typing import NamedTuple

from kstore.cluster.image import GROUP_VERSION, METADATA_VERSION, TRANSACTION_VERSION
from kstore.cluster.records import METADATA_VERSION_39
from kstore.coordinator.transaction.metadata import EPOCH_PER_TRANSACTION
from kstore.server.context import Context

KRAFT_VERSION = "kraft.version"
# metadata.version 7 (3.3-IV3) is the oldest that the tools of Kafka 3.9 and 4.3 can name.
OLDEST_METADATA_VERSION = 7
# kraft.version is 0 or 1 (KRaftVersion.java).
NEWEST_KRAFT_VERSION = 1


class Levels(NamedTuple):
    lowest: int
    highest: int


def supported(context: Context) -> dict[str, Levels]:
    """The levels that each feature can have here."""
    if context.metadata is None:
        return {}
    level = context.metadata.image.metadata_version
    return {
        GROUP_VERSION: Levels(0, 1),
        KRAFT_VERSION: Levels(0, NEWEST_KRAFT_VERSION),
        METADATA_VERSION: Levels(min(OLDEST_METADATA_VERSION, level), max(METADATA_VERSION_39, level)),
        TRANSACTION_VERSION: Levels(0, EPOCH_PER_TRANSACTION),
    }


def finalized(context: Context) -> dict[str, int]:
    """The level that each feature has; a feature without one is at 0."""
    if context.metadata is None:
        return {}
    levels = {
        GROUP_VERSION: context.metadata.image.features.get(GROUP_VERSION, 0),
        KRAFT_VERSION: context.metadata.kraft_version,
        METADATA_VERSION: context.metadata.image.metadata_version,
        TRANSACTION_VERSION: context.metadata.image.features.get(TRANSACTION_VERSION, 0),
    }
    return {name: level for name, level in levels.items() if level}


def finalized_epoch(context: Context) -> int:
    """The epoch of the finalized features, which rises with every change of a level: the offset of the metadata log, or
    0 in a cluster with ZooKeeper."""
    return 0 if context.metadata is None else context.metadata.image.offset
