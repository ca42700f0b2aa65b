"""The keys of quotas, and their valid values (QuotaConfigs.java, ClientQuotaControlManager.java)."""

from collections.abc import Mapping
from math import inf

from kstore.cluster.quotas.entity import ABSENT, Entity
from kstore.errors import InvalidRequestError
from kstore.model import LONG_MAX

PRODUCER_BYTE_RATE = "producer_byte_rate"
CONSUMER_BYTE_RATE = "consumer_byte_rate"
BYTE_RATES = (PRODUCER_BYTE_RATE, CONSUMER_BYTE_RATE)
CLIENT_KEYS = (*BYTE_RATES, "request_percentage", "controller_mutation_rate")
IP_KEYS = ("connection_creation_rate",)

# The keys whose values are whole numbers -> the largest value.
LARGEST = dict.fromkeys(BYTE_RATES, LONG_MAX) | dict.fromkeys(IP_KEYS, 2**31 - 1)
# A value is a float on the wire, so it may be this far above a whole number.
EPSILON = 1e-6

# Key -> value.
QuotaValues = Mapping[str, float]
# Key -> new value, or None to remove the key.
type QuotaChanges = Mapping[str, float | None]


def keys_of(entity: Entity) -> tuple[str, ...]:
    return CLIENT_KEYS if entity.ip == ABSENT else IP_KEYS


def check_value(entity: Entity, key: str, value: float) -> None:
    """Raises InvalidRequestError unless the entity may have this quota."""
    if key not in keys_of(entity):
        raise InvalidRequestError(
            f"{key!r:.100} is not a quota of this entity; its quotas are {', '.join(keys_of(entity))}"
        )
    if not 0 < value < inf:
        raise InvalidRequestError(f"{key} must be a number above 0, not {value}")
    if key not in LARGEST:
        return
    if value > float(LARGEST[key]):
        raise InvalidRequestError(f"{key} must be at most {LARGEST[key]}, not {value}")
    if value % 1 > EPSILON:
        raise InvalidRequestError(f"{key} must be a whole number, not {value}")


def with_changes(values: QuotaValues, changes: QuotaChanges) -> dict[str, float]:
    return {key: value for key, value in {**values, **changes}.items() if value is not None}
