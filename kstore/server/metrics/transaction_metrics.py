"""Metrics of the transactional ids that this broker coordinates, and of transactions in its partitions.

Kafka has no metric for their states, so those names are kstore's own.
"""

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from kstore.server.context import Context
from kstore.server.metrics.page import Metrics, Series, partition_labels
from kstore.server.responses.problems import hanging_transactions

# Listed here, because a broker without transactions does not import their modules.
OPEN_STATES = ("Ongoing", "PrepareCommit", "PrepareAbort")
STATES = ("Empty", *OPEN_STATES, "CompleteCommit", "CompleteAbort")


def partition_transactions(context: Context) -> Metrics:
    lags = Series("kafka_cluster_partition_laststableoffsetlag", "Offsets that open transactions hold back")
    late = producers = 0
    for partition in context.replicas.visit():
        log, state = partition.log, partition.log.producer_state
        lags.add(partition_labels(*partition.topic_partition), log.high_watermark - log.last_stable_offset)
        producers += len(state.producers)
        if state.ongoing:
            late += bool(list(hanging_transactions(context, log)))
        yield None
    yield lags
    yield GaugeMetricFamily(
        "kafka_server_replicamanager_produceridcount",
        "Producers that the partitions remember; a producer counts once for each partition",
        value=producers,
    )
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


def transaction_metrics(context: Context) -> Metrics:
    counts, completion_retries = dict.fromkeys(STATES, 0), 0
    oldest_start_ms = now_ms = context.clock.now_ms()
    for runner in list(context.transactions.loaded_runners()):
        completion_retries += runner.shard.completion_retries
        for transaction in [each for _, each in runner.shard.listed()] if runner.shard.is_loaded else ():
            state = transaction.state.value
            counts[state] += 1
            if state in OPEN_STATES:
                oldest_start_ms = min(oldest_start_ms, transaction.start_ms)
            yield None
    yield GaugeMetricFamily(
        "kafka_coordinator_transaction_transactionmarkerchannelmanager_logappendretryqueuesize",
        "Ended transactions whose final state the coordinator could not write yet",
        value=completion_retries,
    )
    ids = GaugeMetricFamily("kstore_transactional_ids", "Transactional ids by state", labels=["state"])
    for state, count in counts.items():
        ids.add_metric([state], count)
    yield ids
    yield GaugeMetricFamily(
        "kstore_oldest_open_transaction_age_seconds",
        "Age of the oldest transaction without all its markers, 0 if there is none",
        value=(now_ms - oldest_start_ms) / 1000,
    )
