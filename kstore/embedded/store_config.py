"""The defaults of a store's topics: those that `kstore cluster config` has set for the broker of its directory.

A store never removes a record because of such a default. It leaves retention and compaction to the broker, unless the
topic itself has a `cleanup.policy`, because the broker's file may name any policy, and a store cannot read that file.
The store then rolls, compacts and drops tombstones no earlier than without those stored defaults.
"""

from typing import cast

from kstore.cluster.image import BROKER_RESOURCE, ClusterImage
from kstore.common.late_imports import load
from kstore.embedded.standalone import config_of
from kstore.log.topic_keys import BROKER_SYNONYMS
from kstore.server.config.config_keys import KAFKAS_DEFAULTS
from kstore.server.config.server_config import ServerConfig

# The other keys of a broker may need its file, for example to read a password.
KEYS = frozenset((*(key for keys in BROKER_SYNONYMS.values() for key, _ in keys), "producer.id.expiration.ms"))
KEEP_MORE_IF_HIGHER = (
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "segment.bytes",
    "segment.index.bytes",
    "segment.ms",
)


def own_config(directory: str, *, durable: bool = False) -> ServerConfig:
    """The configuration before the metadata log is read. Raises ConfigError.

    `durable` sets only the default of `flush.messages`, which a topic or a stored default replaces.
    """
    flushes = ["log.flush.interval.messages=1"] if durable else []
    config = config_of(directory, [KAFKAS_DEFAULTS, "log.cleanup.policy=", "log.retention.ms=-1", *flushes])
    return config.with_strict_limits()


def with_broker_defaults(own: ServerConfig, image: ClusterImage, node_id: int) -> ServerConfig:
    stored = {
        resource: {key: text for key, text in values.items() if key in KEYS}
        for resource in ((BROKER_RESOURCE, ""), (BROKER_RESOURCE, str(node_id)))
        if (values := image.configs.get(resource))
    }
    if not any(stored.values()):
        return own
    load("kstore.server.config.dynamic_config")
    from kstore.server.config.dynamic_config import effective_config

    config = effective_config(own, ClusterImage(configs=stored), node_id)
    keeping = {
        "log.cleanup.policy": "",
        "log.retention.bytes": "-1",
        "log.retention.ms": "-1",
    }
    for name in KEEP_MORE_IF_HIGHER:
        highest = max(cast("float", each.topic_defaults[name]) for each in (own, config))
        if highest != config.topic_defaults[name]:  # A key that is set here would end the scaling of segments.
            keeping[BROKER_SYNONYMS[name][0][0]] = str(highest)
    return config.with_dynamic(config.cluster, config.broker | keeping)
