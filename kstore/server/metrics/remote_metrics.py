"""Metrics of tiered storage. Only the leader of a partition reports its archive, so sums over the brokers are right."""

from collections import Counter, defaultdict
from collections.abc import Mapping

from prometheus_client.core import CounterMetricFamily

from kstore.server.metrics.page import Metrics, Series, labels_of
from kstore.server.metrics.replication_metrics import gauge
from kstore.server.remote.archive import Alarm
from kstore.server.remote.figures import figures_of, outage_of
from kstore.server.remote.tiering import Tiering
from kstore.server.remote.unarchived import Unarchived, unarchived_of

TOPIC_METRICS = "kafka_server_brokertopicmetrics"
# The fields of `Figures` that are added up for each topic.
SUMS = {
    "local_bytes": ("kstore_remote_local_bytes", "Bytes of the tails that this broker leads"),
    "archived_bytes": (f"{TOPIC_METRICS}_remotelogsizebytes", "Bytes of batches in remote storage"),
    "waiting_bytes": (f"{TOPIC_METRICS}_remotecopylagbytes", "Bytes of closed segments that wait for their upload"),
    "waiting_segments": (f"{TOPIC_METRICS}_remotecopylagsegments", "Closed segments that wait for their upload"),
}


def remote_metrics(tiering: Tiering) -> Metrics:
    sums = {field: Counter[str]() for field in SUMS}
    alarms, failing, waiting_ms = Counter[Alarm](), 0, 0
    unarchived: dict[str, list[Unarchived]] = defaultdict(list, {"": []})
    for archive in tiering.archives:
        alarms.update(archive.alarms().keys())
        failing += outage_of(archive) is not None
        if (figures := figures_of(archive)) is not None:
            waiting_ms = max(waiting_ms, figures.waiting_ms)
            if (own := unarchived_of(archive)) is not None:
                unarchived[archive.topic_partition.topic].append(own)
                unarchived[""].append(own)
            for field, by_topic in sums.items():
                by_topic[archive.topic_partition.topic] += getattr(figures, field) or 0
        yield None
    for field, by_topic in sums.items():
        family = Series(*SUMS[field])
        for topic, value in [("", by_topic.total()), *by_topic.items()]:
            family.add(topic and labels_of(topic=topic), value)
        yield family
    yield from _unarchived_metrics(unarchived)
    family = Series("kstore_remote_alarms", "Partitions whose archive needs a person")
    for alarm in Alarm:
        family.add(labels_of(kind=alarm.name.lower()), alarms[alarm])
    yield family
    yield gauge("kstore_remote_upload_delay_seconds", "Longest wait of a closed segment", waiting_ms / 1000)
    yield gauge("kstore_remote_failing_partitions", "Partitions whose work on remote storage keeps failing", failing)
    shared = tiering.shared
    cached_bytes = shared.blocks.used_bytes + shared.indexes.used_bytes
    yield gauge("kstore_remote_cache_bytes", "Memory of cached and requested parts of archives", cached_bytes)
    yield CounterMetricFamily(f"{TOPIC_METRICS}_remotecopybytes", "Bytes in uploads", shared.traffic.uploaded_bytes)
    yield CounterMetricFamily(
        f"{TOPIC_METRICS}_remotefetchbytes", "Bytes in downloads", shared.traffic.downloaded_bytes
    )
    yield CounterMetricFamily("kstore_remote_errors", "Failed calls of remote storage", shared.calls.failed_calls)


def _unarchived_metrics(by_topic: Mapping[str, list[Unarchived]]) -> Metrics:
    """The topic "" is the total."""
    sizes = Series("kstore_remote_unarchived_bytes", "Bytes that are not archived yet, including active segments")
    ages = Series("kstore_remote_unarchived_age_seconds", "Age of the oldest record that is not archived yet")
    for topic, partitions in by_topic.items():
        labels = topic and labels_of(topic=topic)
        sizes.add(labels, sum(each.size for each in partitions))
        ages.add(labels, max((each.age_ms for each in partitions), default=0) / 1000)
        yield None
    yield from (sizes, ages)
