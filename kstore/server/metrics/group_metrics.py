"""Metrics of the consumer groups that this broker coordinates, with their lag.

Counters have the names of Kafka's GroupMetadataManager and group-coordinator-metrics behind the JMX exporter. Kafka has
no metric for the lag of a group, so those names come from kafka_exporter, which asks a cluster from outside.
"""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.coordinator.group.results import CLASSIC, CONSUMER, SHARE
from kstore.server.context import Context

if TYPE_CHECKING:
    from kstore.coordinator.group.group import GroupSummary

PREFIX = "kafka_server_group_coordinator_metrics"
STATES = ("PreparingRebalance", "CompletingRebalance", "Stable", "Empty", "Dead")
CONSUMER_STATES = ("Assigning", "Reconciling", "Stable", "Empty", "Dead")
SHARE_STATES = ("Stable", "Empty", "Dead")
COUNTERS = (
    (f"{PREFIX}_offset_commit", "committed_offsets", "Offsets that were committed"),
    (f"{PREFIX}_offset_expiration", "expired_offsets", "Offsets that outlived offsets.retention.minutes"),
    (
        f"{PREFIX}_offset_deletion",
        "deleted_offsets",
        "Offsets that were deleted on request, or with their topic or group",
    ),
    (
        f"{PREFIX}_group_completed_rebalance",
        "completed_rebalances",
        "Rebalances that led to a new generation of a group",
    ),
    (f"{PREFIX}_consumer_group_rebalance", "consumer_rebalances", "New epochs of groups of the consumer protocol"),
    ("kstore_stopped_streams_groups", "stopped_streams_groups", "Streams groups that came to kstore with members"),
)


class Counted(NamedTuple):
    """A copy of the group state for metrics.

    The event loop only copies it, because there may be hundreds of thousands of offsets.
    """

    counters: list[int]
    groups: "list[GroupSummary]"
    high_watermarks: dict[tuple[str, int], int]


def count_groups(context: Context) -> Counted:
    counted = Counted([0] * len(COUNTERS), [], {})
    for runner in context.groups.loaded_runners():
        shard = runner.shard
        for index, (_, attribute, _) in enumerate(COUNTERS):
            counted.counters[index] += getattr(shard.state, attribute)
        counted.groups.extend(shard.summaries())
    if counted.groups:
        for key, partition in context.replicas.partitions.items():
            counted.high_watermarks[key] = partition.log.high_watermark
    return counted


def describe_groups(counted: Counted) -> Iterator[Metric]:
    for (name, _, text), value in zip(COUNTERS, counted.counters, strict=True):
        yield CounterMetricFamily(name, text, value=value)
    states = Counter((group.type, group.state) for group in counted.groups)
    members = GaugeMetricFamily("kafka_consumergroup_members", "Members of a group", labels=["consumergroup"])
    labels = ["consumergroup", "topic", "partition"]
    offsets = GaugeMetricFamily("kafka_consumergroup_current_offset", "Committed offset of a group", labels=labels)
    lags = GaugeMetricFamily("kafka_consumergroup_lag", "Records that a group has still to consume", labels=labels)
    for group in counted.groups:
        members.add_metric([group.group_id], group.member_count)
        for topic, partitions in group.committed:
            for partition, committed in partitions:
                where = [group.group_id, topic, str(partition)]
                offsets.add_metric(where, committed.offset)
                end = counted.high_watermarks.get((topic, partition))
                if end is not None:  # the partition is here
                    lags.add_metric(where, max(0, end - committed.offset))
    manager = "kafka_coordinator_group_groupmetadatamanager"
    yield GaugeMetricFamily(f"{manager}_numgroups", "Groups that this broker coordinates", value=len(counted.groups))
    yield GaugeMetricFamily(
        f"{manager}_numoffsets", "Committed offsets that this broker keeps", value=len(offsets.samples)
    )
    for state in STATES:
        text = f"Classic groups in the state {state}"
        yield GaugeMetricFamily(f"{manager}_numgroups{state.lower()}", text, value=states[CLASSIC, state])
    consumer_groups = GaugeMetricFamily(
        f"{PREFIX}_consumer_group_count",
        "Groups of the consumer protocol",
        labels=["state"],
    )
    for state in CONSUMER_STATES:
        consumer_groups.add_metric([state.lower()], states[CONSUMER, state])
    share_groups = GaugeMetricFamily(f"{PREFIX}_share_group_count", "Share groups by their state", labels=["state"])
    for state in SHARE_STATES:
        share_groups.add_metric([state.lower()], states[SHARE, state])
    yield from (consumer_groups, share_groups, members, offsets, lags)
