"""The addresses and the form of configuration that all parts of the fixtures share."""

from collections.abc import Mapping

LOOPBACK = "127.0.0.1"
WILDCARDS = ("", "0.0.0.0", "::")
# The brokers of a cluster reach each other on this listener, so that faults and `as_version` affect only clients.
BROKER_LISTENER = "BROKERS"

Config = Mapping[str, str | int | float | bool]
"""Kafka's configuration keys, written with dots, and their values."""


def as_text(given: Config) -> dict[str, str]:
    return {key: str(value).lower() if isinstance(value, bool) else str(value) for key, value in given.items()}
