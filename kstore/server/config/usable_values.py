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

    def without(self, name: str, *, of_cluster: bool, of_broker: bool) -> "Stored":
        return Stored(
            _without(self.cluster, name) if of_cluster else self.cluster,
            _without(self.broker, name) if of_broker else self.broker,
        )


def _without(values: Mapping[str, str], name: str) -> Mapping[str, str]:
    if name in values and name in KEEPING:
        return {**values, name: KEEPING[name]}
    return {key: text for key, text in values.items() if key != name}


def with_usable_values(started_with: ServerConfig, stored: Stored) -> ServerConfig:
    """Security keys are never left out, because the file may be more permissive. Neither is MIN_ISR, because the
    controller elects leaders by it. Raises ConfigError if they cannot take effect."""
    if not any(stored):
        return started_with
    with suppress(ConfigError):
        return started_with.with_dynamic(*stored)
    required = ({name: text for name, text in each.items() if not _may_be_left_out(name)} for each in stored)
    started_with.with_dynamic(*required)
    while faults := _faults(started_with, stored):
        names = [name for name in sorted({*stored.cluster, *stored.broker}) if _may_be_left_out(name)]
        # Keys about retention come last, and a value of this broker after that for all brokers.
        attempts = [
            (name, smaller)
            for of_cluster, of_broker in ((True, False), (False, True), (True, True))
            for name in sorted(names, key=KEEPING.__contains__)
            if (smaller := stored.without(name, of_cluster=of_cluster, of_broker=of_broker)) != stored
        ]
        helpful = (each for each in attempts if not faults <= _faults(started_with, each[1]))
        # Two keys may each cause the same fault. Then no single step helps, and any step is taken.
        name, stored = next(helpful, attempts[0])
        log.warning("the stored value of %s has no effect: %.300s", name, "; ".join(sorted(faults)))
    return started_with.with_dynamic(*stored)


def _may_be_left_out(name: str) -> bool:
    return name != MIN_ISR and not is_security_key(name)


def _faults(started_with: ServerConfig, stored: Stored) -> set[str]:
    try:
        started_with.with_dynamic(*stored)
    except ConfigError as error:
        return set(str(error).splitlines())
    return set()
