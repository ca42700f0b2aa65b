"""Byte rates and pauses of the clients that have a quota.

The label `user` is empty if all users share the counter, and likewise `client_id`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.server.context import Context
from kstore.server.quotas.client_quotas import USER_PREFIX

LABELS = ("user", "client_id")


class Usage(NamedTuple):
    labels: tuple[str, str]
    bytes_per_second: float
    quota: float
    throttled_ms: int


def copy_usage(context: Context) -> dict[str, list[Usage]]:
    """The counters by the name of their request. To be called on the event loop."""
    monotonic_ms = context.clock.monotonic_ms()
    return {
        request: [
            Usage(
                (principal.removeprefix(USER_PREFIX), client_id),
                counter.measure(monotonic_ms),
                counter.limit.bytes_per_second,
                counter.throttled_ms,
            )
            for (principal, client_id), counter in quotas.active_counters().items()
        ]
        for request, quotas in (("Produce", context.quotas.produce), ("Fetch", context.quotas.fetch))
    }


def describe_usage(usage: dict[str, list[Usage]]) -> Iterator[Metric]:
    labels = ("request", *LABELS)
    quotas = GaugeMetricFamily("kstore_quota_bytes_per_second", "The quota that applies to a client", labels=labels)
    pauses = CounterMetricFamily("kstore_quota_throttle_seconds", "Pauses that a quota has caused", labels=labels)
    for request, counters in usage.items():
        rates = GaugeMetricFamily(
            f"kafka_server_{request.lower()}_byte_rate", "Bytes per second that count for a quota", labels=LABELS
        )
        for each in counters:
            rates.add_metric(each.labels, each.bytes_per_second)
            quotas.add_metric((request, *each.labels), each.quota)
            pauses.add_metric((request, *each.labels), each.throttled_ms / 1000)
        yield rates
    yield from (quotas, pauses)
