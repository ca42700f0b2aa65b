"""Records, groups and configurations of the directories of format 1, for their writer and the tests."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
FIRST_TIMESTAMP = 1_700_000_000_000


class Written(NamedTuple):
    key: bytes
    value: bytes | None
    headers: list[tuple[str, bytes | None]]
    timestamp: int


def records(count: int, *, size: int = 50, keys: int = 0) -> list[Written]:
    """Numbered records; with `keys` so many keys take turns."""
    return [
        Written(
            b"key %d" % (number % keys if keys else number),
            b"%d " % number * (size // 4),
            [("number", b"%d" % number), ("empty", None)] if number % 3 == 0 else [],
            FIRST_TIMESTAMP + 1000 * number,
        )
        for number in range(count)
    ]


class Topic(NamedTuple):
    name: str
    records: list[Written]
    config: Mapping[str, str] = MappingProxyType({})
    compression: str = "none"
    idempotent: bool = False


TOPICS = [
    *(Topic(f"codec-{codec}", records(40, size=400), compression=codec) for codec in CODECS),
    # Smaller than Kafka 4 accepts.
    Topic("segments", records(100, size=200), {"segment.bytes": "4000", "index.interval.bytes": "500"}),
    Topic("idempotent", records(30), idempotent=True),
    Topic("shortened", records(30)),
    Topic(
        "compacted",
        records(200, keys=10),
        {"cleanup.policy": "compact", "segment.bytes": "4000", "min.cleanable.dirty.ratio": "0.01"},
        compression="lz4",
    ),
]
# DeleteRecords cut `shortened` here.
SHORTENED_TO = 12
DELETED = "deleted"

# Group -> (topic, committed offset). One had a member when the broker ended.
GROUPS = {"finished": ("codec-zstd", 25), "open": ("codec-none", 17)}

# The topics of the cluster, with their replicas.
REPLICAS = {"replicated": [1, 2], "alone": [1]}
CLUSTER_RECORDS = records(60)
CLUSTER_GROUP = ("cluster-group", "replicated", 33)
