"""The quotas that are in force on this broker. A change applies to the next request of every connection."""

import logging

from kstore.clock import Clock
from kstore.cluster.quotas.entity import ABSENT, Entity
from kstore.cluster.quotas.keys import BYTE_RATES, CONSUMER_BYTE_RATE, PRODUCER_BYTE_RATE, QuotaValues
from kstore.server.quotas.client_quotas_core import ByteQuotas

log = logging.getLogger(__name__)

# A principal is this prefix and the name of the user.
USER_PREFIX = "User:"


class ClientQuotas:
    def __init__(self, clock: Clock, *, windows: int, window_ms: int) -> None:
        # All stored quotas, also the ones without effect. No entity has an empty mapping.
        self.values: dict[Entity, QuotaValues] = {}
        self.version = 0  # rises with each change
        self.produce = ByteQuotas(clock, windows=windows, window_ms=window_ms)
        self.fetch = ByteQuotas(clock, windows=windows, window_ms=window_ms)
        self._warned_keys: set[str] = set()

    def replace(self, entity: Entity, values: QuotaValues) -> None:
        """Replaces all quotas of an entity. Its counters stay."""
        if values == self.values.get(entity, {}):
            return
        self.version += 1
        if values:
            self.values[entity] = values
        else:
            del self.values[entity]
        log.info("quotas of %.300r: %s", str(entity), dict(values) or "removed")
        for key in sorted(values.keys() - self._warned_keys - set(BYTE_RATES)):
            self._warned_keys.add(key)
            log.warning("the quota %s is stored, but has no effect: kstore limits only byte rates", key)
        if entity.ip == ABSENT:
            _set_limit(self.produce, entity, values.get(PRODUCER_BYTE_RATE))
            _set_limit(self.fetch, entity, values.get(CONSUMER_BYTE_RATE))


def _set_limit(quotas: ByteQuotas, entity: Entity, bytes_per_second: float | None) -> None:
    principal = USER_PREFIX + entity.user if entity.user else entity.user
    if bytes_per_second is None:
        quotas.remove_limit(principal, entity.client_id)
    else:
        quotas.set_limit(principal, entity.client_id, bytes_per_second)
