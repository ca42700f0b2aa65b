"""Features of a broker on its own (KIP-584): the records that its metadata log may hold, and how its voter is known.

metadata.version can be raised up to the level that both Kafka 3.9 and 4.3 start on. A log that a newer Kafka wrote
keeps its level. It is not lowered, because a lower level has no room for what was written. Features that kstore does
not have, such as streams.version, are not listed, even if a Kafka has finalized them in this directory.
"""

from kstore.cluster.image import (
    DEAD_LETTERS_LEVEL,
    GROUP_VERSION,
    KRAFT_VERSION,
    METADATA_VERSION,
    SHARE_VERSION,
    TRANSACTION_VERSION,
)
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.cluster.records import METADATA_VERSION_39
from kstore.coordinator.writes import EPOCH_PER_TRANSACTION
from kstore.server.metadata.backend import Features, Levels

# metadata.version 7 (3.3-IV3) is the oldest that the tools of Kafka 3.9 and 4.3 can name.
OLDEST_METADATA_VERSION = 7
# kraft.version is 0 or 1 (KRaftVersion.java).
NEWEST_KRAFT_VERSION = 1


def features_of(metadata: MetadataLog) -> Features:
    image, level = metadata.image, metadata.image.metadata_version
    supported = {
        GROUP_VERSION: Levels(0, 1),
        KRAFT_VERSION: Levels(0, NEWEST_KRAFT_VERSION),
        METADATA_VERSION: Levels(min(OLDEST_METADATA_VERSION, level), max(METADATA_VERSION_39, level)),
        SHARE_VERSION: Levels(0, DEAD_LETTERS_LEVEL),
        TRANSACTION_VERSION: Levels(0, EPOCH_PER_TRANSACTION),
    }
    levels = {**image.features, KRAFT_VERSION: metadata.kraft_version}
    return Features(supported, {name: levels[name] for name in supported if levels.get(name)}, image.offset)
