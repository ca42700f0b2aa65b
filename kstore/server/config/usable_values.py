"""Finds the stored values of brokers that can take effect together, and leaves out only those at fault.

Each change was checked when it was made. But the file may have changed since, a value for all brokers may contradict
that of one broker, and KRaft controllers store values without a check.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.log.topic_keys import BROKER_SYNONYMS, KEEP_EVERYTHING
from kstore.server.config.config_keys import is_security_key
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)

MIN_ISR = "min.insync.replicas"
# Broker key -> the value that deletes no record. It replaces a stored value that cannot be used.
KEEPING = {BROKER_SYNONYMS[name][0][0]: text for name, text in KEEP_EVERYTHING.items()}


class Stored(NamedTuple):
    cluster: Mapping[str, str]
    broker: Mapping[str, str]


def with_usable_values(started_with: ServerConfig, stored: Stored) -> ServerConfig:
    """Security keys are never left out, because the file may be more permissive. Neither is MIN_ISR, because the
    controller elects leaders by it. Raises ConfigError if they cannot take effect."""
    if not any(stored):
        return started_with
    with suppress(ConfigError):
        return started_with.with_dynamic(*stored)
    cluster, broker = (_safe_part(values) for values in stored)
    config = started_with.with_dynamic(cluster, broker)
    # The values of this broker come first. A value may need another one, so refused ones are tried again.
    waiting = [(broker, *each) for each in stored.broker.items()]
    waiting += [(cluster, *each) for each in stored.cluster.items()]
    while True:
        refused, faults = [], {}
        for layer, name, text in waiting:
            before = dict(layer)
            layer[name] = text
            try:
                config = started_with.with_dynamic(cluster, broker)
            except ConfigError as error:
                layer.clear()
                layer.update(before)
                refused.append((layer, name, text))
                faults[name] = error
        if len(refused) == len(waiting):
            break
        waiting = refused
    for name, fault in faults.items():
        log.warning("the stored value of %s has no effect: %.300s", name, fault)
    return config


def _safe_part(values: Mapping[str, str]) -> dict[str, str]:
    """The keys that are never left out, and the keys about retention with values that keep all records."""
    required = {name: text for name, text in values.items() if name == MIN_ISR or is_security_key(name)}
    return required | {name: text for name, text in KEEPING.items() if name in values}
