"""Metrics of the consumer groups that this broker coordinates, with their lag.

Counters have the names of Kafka's GroupMetadataManager and group-coordinator-metrics behind the JMX exporter. Kafka has
no metric for the lag of a group, so those names come from kafka_exporter, which asks a cluster from outside.
"""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.coordinator.group.results import CLASSIC, CONSUMER, SHARE
from kstore.server.context import Context
from kstore.server.metrics.page import Metrics, Series, escaped, labels_of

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


def group_metrics(context: Context) -> Metrics:
    shards = [runner.shard for runner in context.groups.loaded_runners()]
    for name, attribute, text in COUNTERS:
        yield CounterMetricFamily(name, text, value=sum(getattr(shard.state, attribute) for shard in shards))
    states = Counter[tuple[str, str]]()
    members = Series("kafka_consumergroup_members", "Members of a group")
    offsets = Series("kafka_consumergroup_current_offset", "Committed offset of a group")
    lags = Series("kafka_consumergroup_lag", "Records that a group has not consumed yet")
    for shard in shards:
        for group in shard.summaries():
            states[group.type, group.state] += 1
            members.add(labels_of(consumergroup=group.group_id), group.member_count)
            yield from _add_offsets(context, group, offsets, lags)
            yield None
    yield from _counts(states, offsets.count)
    yield from (members, offsets, lags)


def _add_offsets(context: Context, group: GroupSummary, offsets: Series, lags: Series) -> Iterator[None]:
    head = f'{{consumergroup="{escaped(group.group_id)}",partition="'
    for topic, partitions in group.committed.items():
        tail, here = f'",topic="{escaped(topic)}"}}', context.replicas.topics.get(topic, {})
        for index, committed in partitions.items():
            labels = f"{head}{index}{tail}"
            offsets.add(labels, committed.offset)
            if (partition := here.get(index)) is not None:
                lags.add(labels, max(0, partition.log.high_watermark - committed.offset))
        yield


def _counts(states: Counter[tuple[str, str]], offset_count: int) -> Iterator[Metric]:
    """`states` counts the groups by type and state."""
    manager = "kafka_coordinator_group_groupmetadatamanager"
    yield GaugeMetricFamily(f"{manager}_numgroups", "Groups that this broker coordinates", value=states.total())
    yield GaugeMetricFamily(f"{manager}_numoffsets", "Committed offsets that this broker keeps", value=offset_count)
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
    yield from (consumer_groups, share_groups)
