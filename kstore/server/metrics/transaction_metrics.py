"""Metrics of the transactional ids that this broker coordinates, and of transactions in its partitions.

Kafka has no metric for their states, so those names are kstore's own.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.server.context import Context

if TYPE_CHECKING:
    from kstore.coordinator.transaction.metadata import TransactionMetadata

# Listed here, because a broker without transactions does not import their modules.
OPEN_STATES = ("Ongoing", "PrepareCommit", "PrepareAbort")
STATES = ("Empty", *OPEN_STATES, "CompleteCommit", "CompleteAbort")
# A transaction is late this long after transaction.max.timeout.ms (KIP-664).
LATE_AFTER_MS = 5 * 60 * 1000


class Copied(NamedTuple):
    """A copy of the transaction state for metrics.

    The event loop only copies it, because there may be hundreds of thousands of transactional ids.
    """

    transactions: "list[TransactionMetadata]"
    completion_retries: int
    now_ms: int


def partition_transactions(context: Context) -> Iterator[Metric]:
    lags = GaugeMetricFamily(
        "kafka_cluster_partition_laststableoffsetlag",
        "Offsets that open transactions hold back",
        labels=["topic", "partition"],
    )
    late, latest_ms = 0, context.clock.now_ms() - context.config.transaction_max_timeout_ms - LATE_AFTER_MS
    for partition in context.replicas:
        (topic, index), log = partition.topic_partition, partition.log
        lags.add_metric([topic, str(index)], log.high_watermark - log.last_stable_offset)
        state = log.producer_state
        late += any(0 < state.producers[txn.producer_id].last_timestamp < latest_ms for txn in state.ongoing.values())
    yield lags
    yield GaugeMetricFamily(
        "kafka_server_replicamanager_partitionswithlatetransactionscount",
        "Partitions with a hanging transaction",
        value=late,
    )
    yield CounterMetricFamily(
        "kafka_server_addpartitionstotxnmanager_verificationfailurerate",
        "Batches whose partition could not be verified as a part of their transaction",
        value=context.transactions.verification_failures,
    )
    yield GaugeMetricFamily(
        "kafka_server_transaction_coordinator_metrics_partition_load_time_max",
        "Milliseconds of the longest load among the partitions of __transaction_state that this broker leads",
        value=max((runner.load_ms for runner in context.transactions.loaded_runners()), default=0),
    )


def copy_transactions(context: Context) -> Copied:
    transactions: list[TransactionMetadata] = []
    completion_retries = 0
    for runner in context.transactions.loaded_runners():
        transactions.extend(metadata for _, metadata in runner.shard.listed())
        completion_retries += runner.shard.completion_retries
    return Copied(transactions, completion_retries, context.clock.now_ms())


def describe_transactions(copied: Copied) -> Iterator[Metric]:
    counts = dict.fromkeys(STATES, 0)
    oldest_start_ms = copied.now_ms
    for transaction in copied.transactions:
        state = transaction.state.value
        counts[state] += 1
        if state in OPEN_STATES:
            oldest_start_ms = min(oldest_start_ms, transaction.start_ms)
    yield GaugeMetricFamily(
        "kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize",
        "Ended transactions whose last record could not be written and is tried again",
        value=copied.completion_retries,
    )
    ids = GaugeMetricFamily("kstore_transactional_ids", "Transactional ids by state", labels=["state"])
    for state, count in counts.items():
        ids.add_metric([state], count)
    yield ids
    yield GaugeMetricFamily(
        "kstore_oldest_open_transaction_age_seconds",
        "Age of the oldest transaction without all its markers, 0 if there is none",
        value=(copied.now_ms - oldest_start_ms) / 1000,
    )
