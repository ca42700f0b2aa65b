"""Byte rates and pauses of the clients that have a quota.

The label `user` is empty if all users share the counter, and likewise `client_id`.
"""

from kstore.server.context import Context
from kstore.server.metrics.page import Metrics, Series, labels_of
from kstore.server.quotas.client_quotas import USER_PREFIX


def quota_metrics(context: Context) -> Metrics:
    limits = Series("kstore_quota_bytes_per_second", "The quota that applies to a client")
    pauses = Series("kstore_quota_throttle_seconds", "Pauses that a quota has caused", "counter")
    for request, quotas in (("Produce", context.quotas.produce), ("Fetch", context.quotas.fetch)):
        rates = Series(f"kafka_server_{request.lower()}_byte_rate", "Bytes per second that count for a quota")
        for (principal, client_id), counter in quotas.active_counters().items():
            user = principal.removeprefix(USER_PREFIX)
            rates.add(labels_of(user=user, client_id=client_id), counter.measure(context.clock.monotonic_ms()))
            labels = labels_of(request=request, user=user, client_id=client_id)
            limits.add(labels, counter.limit.bytes_per_second)
            pauses.add(labels, counter.throttled_ms / 1000)
            yield None
        yield rates
    yield from (limits, pauses)
