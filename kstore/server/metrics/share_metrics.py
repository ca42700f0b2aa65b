"""Metrics of share groups in the partitions that this broker leads."""

from collections import Counter

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from kstore.server.context import Context
from kstore.server.metrics.page import Metrics, Series, labels_of
from kstore.server.shares.counters import ShareCounters

COUNTERS = (
    ("acquired_records", "acquired", "Deliveries of records to members of share groups"),
    ("accepted_records", "accepted", "Records that members of share groups have accepted"),
    ("rejected_records", "rejected", "Records that members of share groups have rejected"),
    ("expired_locks", "expired", "Records that a member of a share group has held longer than its lock"),
    ("dead_letters", "dead_letters", "Records of share groups that were written to a dead-letter topic"),
    ("dropped_records", "dropped", "Records that a share group has given up without a dead letter"),
    ("partition_stops", "stops", "Times that unfinished records have stopped a share group's partition for 5 s"),
)


def share_metrics(context: Context) -> Metrics:
    sessions = context.shares.started_sessions
    counters = ShareCounters() if sessions is None else sessions.counters
    for name, attribute, text in COUNTERS:
        yield CounterMetricFamily(f"kstore_share_{name}", text, value=getattr(counters, attribute))
    yield GaugeMetricFamily(
        "kafka_server_sharesessioncache_sharesessionscount",
        "Members of share groups that fetch from this broker",
        value=0 if sessions is None else sessions.count,
    )
    lags = Counter[tuple[str, str]]()
    for group in () if sessions is None else list(sessions.groups.values()):
        for share in group.partitions.values():
            if share.is_loaded and share.is_current:
                unread = max(0, share.partition.log.high_watermark - share.window.end_offset)
                lags[group.group_id, share.partition.topic_partition.topic] += unread + share.window.unfinished_count
        yield None
    text = "Unfinished records of a share group with members, in the partitions that this broker leads"
    lag = Series("kstore_share_lag", text)
    for (group_id, topic), records in lags.items():
        lag.add(labels_of(group=group_id, topic=topic), records)
        yield None
    yield lag
