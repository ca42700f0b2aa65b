"""Metrics of the scrub, and of damage that was found, repaired or is still there."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.server.context import Context
from kstore.server.metrics.replication_metrics import gauge


def damage_metrics(context: Context) -> Iterator[Metric]:
    counts = context.damage
    yield CounterMetricFamily("kstore_scrub_bytes", "Bytes of segments that were checked", value=counts.checked_bytes)
    yield CounterMetricFamily("kstore_damage_found", "Damaged ranges and files that were found", value=counts.found)
    yield CounterMetricFamily(
        "kstore_damage_repaired", "Damaged ranges and files that were repaired", value=counts.repaired
    )
    damaged_ranges = [
        damaged
        for log in context.replicas.logs.cleaner.in_repair
        for segment in log.segments
        for damaged in segment.damaged_ranges
        if damaged.has_records_from(log.log_start_offset)
    ]
    yield gauge("kstore_damaged_ranges", "Ranges of offsets that cannot be read now", len(damaged_ranges))
    yield gauge(
        "kstore_damaged_ranges_without_copy",
        "Damaged ranges that no replica has",
        sum(damaged.is_final for damaged in damaged_ranges),
    )
    ages = GaugeMetricFamily("kstore_scrub_age_seconds", "Time since the last complete check", labels=["logdirectory"])
    for path, completed_ms in counts.completed_ms.items():
        ages.add_metric([path], max(0, context.clock.now_ms() - completed_ms) / 1000)
    yield ages
