"""Metrics of a broker, with the names that Kafka's metrics get from the Prometheus JMX exporter.

kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec,topic=t becomes
kafka_server_brokertopicmetrics_bytesin_total{topic="t"}. The sample without a topic counts all topics. kstore has a
histogram in seconds in place of Kafka's quantiles of the last minutes, because rates and quantiles over any time and
several brokers can be computed from it.

To be iterated on the event loop, which owns the counters. Other requests are handled between the items, so a walk
over many things uses a copy of their list.
"""

from collections.abc import Callable, Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from kstore import __version__
from kstore.protocol.api_keys import api_name
from kstore.server.context import Context
from kstore.server.durations import Durations
from kstore.server.filling_disks import filling_disks
from kstore.server.metrics.damage_metrics import damage_metrics
from kstore.server.metrics.group_metrics import group_metrics
from kstore.server.metrics.journal_metrics import journal_metrics
from kstore.server.metrics.page import MAX_SERIES_BYTES, Metrics, Series, labels_of, partition_labels
from kstore.server.metrics.quota_metrics import quota_metrics
from kstore.server.metrics.replication_metrics import gauge, replication_metrics
from kstore.server.metrics.share_metrics import share_metrics
from kstore.server.metrics.stall_metrics import stall_metrics
from kstore.server.metrics.transaction_metrics import partition_transactions, transaction_metrics
from kstore.server.network.listener import Listeners
from kstore.server.responses.problems import late_from_ms
from kstore.server.traffic import TopicTraffic

TRAFFIC: tuple[tuple[str, str, Callable[[TopicTraffic], int]], ...] = (
    ("messagesin", "Records that producers wrote", lambda traffic: traffic.messages_in),
    ("bytesin", "Bytes of batches that producers wrote", lambda traffic: traffic.bytes_in),
    ("bytesout", "Bytes of batches that consumers were sent", lambda traffic: traffic.bytes_out),
    ("totalproducerequests", "Partitions in Produce requests", lambda traffic: traffic.produces),
    (
        "failedproducerequests",
        "Partitions of Produce requests that were refused",
        lambda traffic: traffic.failed_produces,
    ),
    ("totalfetchrequests", "Partitions in Fetch responses", lambda traffic: traffic.fetches),
    ("failedfetchrequests", "Partitions in Fetch responses with an error", lambda traffic: traffic.failed_fetches),
)


def collect(context: Context, listeners: Listeners) -> Metrics:
    omitted = 0
    for metric in _families(context, listeners):
        if isinstance(metric, Series):
            omitted += metric.omitted
        yield metric
    text = f"Samples that this page lacks, because their metric has more than {MAX_SERIES_BYTES >> 20} MiB of text"
    yield gauge("kstore_omitted_samples", text, omitted)


def _families(context: Context, listeners: Listeners) -> Metrics:
    yield from traffic(context)
    yield from requests(listeners)
    yield from connections(listeners)
    yield from replication_metrics(context)
    yield from logs(context)
    yield from partition_transactions(context)
    yield from cleaner(context)
    yield from late_logs(context)
    yield from purgatories(context)
    yield from flushes(context)
    yield from journal_metrics(context)
    yield from writeback(context)
    yield from loop_delays(context)
    yield from stall_metrics(context.hung_disks)
    yield from damage_metrics(context)
    yield from info(context)
    if listeners.authenticator is not None:
        from kstore.server.metrics.authentication_metrics import authentication_metrics

        yield from list(authentication_metrics(listeners.authenticator, context.clock.now_ms()))
    if context.backup is not None:
        from kstore.server.metrics.backup_metrics import backup_metrics

        yield from backup_metrics(context.backup)
    if context.tiering is not None:
        from kstore.server.metrics.remote_metrics import remote_metrics

        yield from remote_metrics(context.tiering)
    yield from group_metrics(context)
    yield from share_metrics(context)
    yield from transaction_metrics(context)
    yield from quota_metrics(context)


def traffic(context: Context) -> Metrics:
    topics = context.topics.image.topics
    for deleted in context.traffic.keys() - topics.keys():
        context.traffic.forget(deleted)
    families = [Series(f"kafka_server_brokertopicmetrics_{name}", text, "counter") for name, text, _ in TRAFFIC]
    # As in Kafka, the sample of all topics has no label.
    for topic, counted in [("", context.traffic.all_topics()), *context.traffic.items()]:
        labels = topic and labels_of(topic=topic)
        for family, (_, _, value) in zip(families, TRAFFIC, strict=True):
            family.add(labels, value(counted))
        yield None
    yield from families


def requests(listeners: Listeners) -> Iterator[Metric]:
    counts = CounterMetricFamily(
        "kafka_network_requestmetrics_requests", "Requests that got a response", labels=["request"]
    )
    times = HistogramMetricFamily(
        "kafka_network_requestmetrics_totaltime_seconds",
        "Time from the start of a request until its response was ready, including the time in purgatory",
        labels=["request"],
    )
    for api_key, durations in enumerate(listeners.durations):
        if durations.count:
            counts.add_metric([api_name(api_key)], durations.count)
            times.add_metric([api_name(api_key)], *histogram(durations))
    yield counts
    yield times


def histogram(durations: Durations) -> tuple[list[tuple[str, float]], float]:
    """Buckets and sum as prometheus_client wants them."""
    buckets = [
        ("+Inf" if bound == float("inf") else repr(bound), float(count)) for bound, count in durations.cumulative()
    ]
    return buckets, durations.seconds


def connections(listeners: Listeners) -> Iterator[Metric]:
    counts = {endpoint.listener: 0 for endpoint in listeners.endpoints}
    for connection in listeners.connections:
        counts[connection.listener_name] += 1
    family = GaugeMetricFamily(
        "kafka_server_socketservermetrics_connection_count", "Open connections of a listener", labels=["listener"]
    )
    for listener, count in counts.items():
        family.add_metric([listener], count)
    yield family
    yield gauge(
        "kafka_network_requestchannel_requestmemory_bytes",
        "Memory of unfinished requests, bounded by queued.max.request.bytes",
        listeners.request_memory,
    )
    yield gauge(
        "kstore_unsent_response_bytes",
        "Memory of responses that clients have not read yet",
        listeners.unsent_responses.size,
    )


def logs(context: Context) -> Metrics:
    sizes = Series("kafka_log_log_size", "Bytes of a partition's segments")
    segments = Series("kafka_log_log_numlogsegments", "Segments of a partition")
    starts = Series("kafka_log_log_logstartoffset", "First offset of a partition")
    ends = Series("kafka_log_log_logendoffset", "Offset of a partition's next record")
    for partition in context.replicas.visit():
        log, labels = partition.log, partition_labels(*partition.topic_partition)
        sizes.add(labels, log.size_in_bytes)
        segments.add(labels, len(log.segments))
        starts.add(labels, log.log_start_offset)
        ends.add(labels, log.log_end_offset)
        yield None
    yield from (sizes, segments, starts, ends)
    manager = context.replicas.logs
    failed = len(context.config.log_dirs) - len(manager.live_dirs)
    yield gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that have failed", failed)
    full = sum(log_dir.space.is_full for log_dir in manager.live_dirs)
    yield gauge("kstore_full_log_directories", "Log directories whose disk is full", full)
    yield _filling_disks(context)
    future = sum(len(log.future_segments) for log in manager.logs.values())
    if context.tiering is not None:
        future += sum(archive.has_future_timestamp for archive in context.tiering.archives)
    yield gauge("kstore_future_timestamp_segments", "Segments with a timestamp from the future", future)


def _filling_disks(context: Context) -> Metric:
    family = GaugeMetricFamily(
        "kstore_filling_log_directory",
        "1 if the disk of a log directory is filling up; a label then names its largest topics without a retention",
        labels=["logdirectory", "topics"],
    )
    filling = {disk.path: sorted(topic for topic, _ in disk.topics) for disk in filling_disks(context.replicas.logs)}
    for log_dir in context.replicas.logs.live_dirs:
        family.add_metric([log_dir.path, ", ".join(filling.get(log_dir.path, ()))], log_dir.path in filling)
    return family


def writeback(context: Context) -> Iterator[Metric]:
    labels = ["logdirectory"]
    backlog = GaugeMetricFamily("kstore_writeback_backlog_bytes", "Records that wait for the disk", labels=labels)
    for log_dir, each in context.held_writers.writebacks.items():
        backlog.add_metric([log_dir.path], each.backlog_bytes)
    yield backlog
    text = "Times that a connection, a follower's partition or a log move was held back, because the disk was too slow"
    yield CounterMetricFamily("kstore_held_writers", text, context.held_writers.holds)


def cleaner(context: Context) -> Iterator[Metric]:
    """Metrics of compaction. Those of a single cleaning belong to the last one that finished."""
    manager = context.replicas.logs
    found, stats = manager.cleaner, manager.cleaner.stats
    type_name = "kafka_log_logcleanermanager"
    uncleanable = GaugeMetricFamily(
        f"{type_name}_uncleanable_partitions_count",
        "Partitions that are not compacted because of damage",
        labels=["logdirectory"],
    )
    for log_dir in manager.dirs:
        uncleanable.add_metric([log_dir.path], sum(log.log_dir is log_dir for log in found.uncleanable))
    yield uncleanable
    yield gauge(
        f"{type_name}_max_dirty_percent",
        "Largest share of uncompacted bytes in a compacted log",
        100 * found.max_dirty_ratio,
    )
    idle_ms = context.clock.monotonic_ms() - found.last_run_ms if found.last_run_ms >= 0 else 0
    yield gauge(f"{type_name}_time_since_last_run_ms", "Time since the last search for logs to compact", idle_ms)
    type_name = "kafka_log_logcleaner"
    yield gauge(
        f"{type_name}_cleaner_recopy_percent",
        "Share of the bytes that the last compaction kept",
        0 if stats is None else 100 * stats.bytes_kept / max(1, stats.bytes_read),
    )
    yield gauge(
        f"{type_name}_max_buffer_utilization_percent",
        "Share of the memory for keys that the last compaction used",
        0 if stats is None else 100 * stats.map_used,
    )
    yield gauge(
        f"{type_name}_max_clean_time_secs",
        "Duration of the last compaction",
        0 if stats is None else stats.elapsed_ms / 1000,
    )


def late_logs(context: Context) -> Metrics:
    """The logs that still have data after its deadline, and the intervals of the checks (promises, section 7)."""
    manager, now_ms = context.replicas.logs, context.clock.now_ms()
    text = "Time since a partition should have removed data; only for late partitions"
    delays = Series("kstore_deletion_delay_seconds", text)
    late, compaction_ms = 0, now_ms
    for key in list(manager.logs):
        yield None
        if (log := manager.logs.get(key)) is None:
            continue
        deadlines = manager.cleaner.deadlines(log)
        compaction_ms = min(compaction_ms, deadlines.compaction)
        if late_from_ms(context, log, min(deadlines)) >= now_ms:
            continue
        late += 1
        for kind, deadline_ms in deadlines._asdict().items():
            if (late_ms := late_from_ms(context, log, deadline_ms)) < now_ms:
                labels = labels_of(topic=key.topic, partition=key.partition, kind=kind)
                delays.add(labels, (now_ms - late_ms) / 1000)
    yield gauge("kstore_late_deletion_partitions", "Partitions with data that should be removed by now", late)
    yield delays
    yield gauge(
        "kafka_log_logcleaner_max_compaction_delay_secs",
        "Longest time that a log has waited beyond its compaction lags",
        (now_ms - compaction_ms) / 1000,
    )


def purgatories(context: Context) -> Iterator[Metric]:
    family = GaugeMetricFamily(
        "kafka_server_delayedoperationpurgatory_purgatorysize",
        "Requests that wait in purgatory: Produce for replicas, Fetch for records",
        labels=["delayedoperation"],
    )
    family.add_metric(["Produce"], len(context.effects.produces))
    family.add_metric(["Fetch"], len(context.effects.fetches))
    yield family


def flushes(context: Context) -> Iterator[Metric]:
    buckets, seconds = histogram(context.flusher.durations)
    family = HistogramMetricFamily("kafka_log_logflushstats_logflush_seconds", "Duration of flushes of logs")
    family.add_metric([], buckets, seconds)
    yield family


def loop_delays(context: Context) -> Iterator[Metric]:
    family = HistogramMetricFamily(
        "kstore_event_loop_blocked_seconds",
        "Time for which a disk call or other work held up a timer of the event loop",
    )
    family.add_metric([], *histogram(context.loop_delays))
    yield family


def info(context: Context) -> Iterator[Metric]:
    family = GaugeMetricFamily(
        "kafka_server_app_info",
        "Version and ids of this broker as labels; always 1",
        labels=["version", "cluster_id", "node_id"],
    )
    family.add_metric([__version__, context.cluster_id, str(context.node_id)], 1)
    yield family
