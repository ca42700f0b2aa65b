"""Metrics of replication, of the ZooKeeper session, and of the controller.

The names are those of Kafka's ReplicaManager, ReplicaFetcherManager, FetcherLagMetrics, KafkaController and
SessionExpireListener behind the JMX exporter. As in Kafka, metrics of the controller are 0 on all other brokers, so the
sum over all brokers is that of the cluster.
"""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.cluster.image import ClusterImage
from kstore.model import TopicPartition
from kstore.server.context import Context
from kstore.server.metadata.backend import Status
from kstore.server.metrics.page import Metrics, Series

# The client id of Kafka's fetcher manager, and the form of its fetchers'.
MANAGER = "Replica"


def replication_metrics(context: Context) -> Metrics:
    status = context.backend.status()
    yield from _partitions(context, status)
    yield from _in_sync_replicas(context)
    yield from _lags(status)
    yield _held_partitions(status)
    yield from _controller(context, status)
    yield from _session(status)
    yield gauge(
        "kstore_lost_contacts",
        "Other brokers and controllers that this broker needs, and has not reached for 10 s",
        len(list(context.backend.lost_contacts())),
    )
    yield GaugeMetricFamily(
        "kafka_server_broker_metadata_metrics_last_applied_record_offset",
        "The offset in the metadata log of the KRaft controllers that has taken effect",
        value=status.metadata_offset,
    )


def _partitions(context: Context, status: Status) -> Metrics:
    replicas = context.replicas
    led = under_replicated = under_min_isr = at_min_isr = reassigning = 0
    for partition in replicas.visit():
        if (leader := partition.leader) is not None:
            led += 1
            under_replicated += leader.is_under_replicated
            under_min_isr += leader.is_under_min_isr
            at_min_isr += leader.is_at_min_isr
            reassigning += partition.topic_partition in status.reassigning
            yield None
    type_name = "kafka_server_replicamanager"
    yield gauge(f"{type_name}_partitioncount", "Partitions that this broker holds", len(replicas.partitions))
    yield gauge(f"{type_name}_leadercount", "Partitions that this broker leads", led)
    yield gauge(f"{type_name}_offlinereplicacount", "Partitions whose log directory has failed", len(replicas.offline))
    yield gauge(
        f"{type_name}_underreplicatedpartitions",
        "Leader partitions with fewer in-sync replicas than replicas, not counting those that are being added",
        under_replicated,
    )
    yield gauge(
        f"{type_name}_underminisrpartitioncount",
        "Leader partitions with fewer in-sync replicas than min.insync.replicas",
        under_min_isr,
    )
    yield gauge(
        f"{type_name}_atminisrpartitioncount",
        "Leader partitions with exactly min.insync.replicas in-sync replicas",
        at_min_isr,
    )
    yield gauge(
        f"{type_name}_reassigningpartitions",
        "Leader partitions whose replicas are being changed",
        reassigning,
    )


def _in_sync_replicas(context: Context) -> Iterator[Metric]:
    replicas = context.replicas
    for name, text, count in (
        ("isrshrinks", "Times that a replica left the ISR of a partition that this broker leads", replicas.isr_shrinks),
        (
            "isrexpands",
            "Times that a replica joined the ISR of a partition that this broker leads",
            replicas.isr_expands,
        ),
        ("failedisrupdates", "ISR changes that the controller refused", replicas.failed_isr_updates),
    ):
        yield CounterMetricFamily(f"kafka_server_replicamanager_{name}", text, value=count)


def _lags(status: Status) -> Metrics:
    text = "Records that a followed partition is behind its leader's high watermark"
    family = Series("kafka_server_fetcherlagmetrics_consumerlag", text)
    for (topic, index), leader_id, number, records in status.lags:
        client_id = f"ReplicaFetcherThread-{number}-{leader_id}"
        family.add(f'{{clientid="{client_id}",partition="{index}",topic="{topic}"}}', records)
        yield None
    yield family
    for name, text, value in (
        ("maxlag", "Largest lag of a followed partition behind its leader, in records", status.max_lag),
        ("failedpartitionscount", "Partitions that are no longer fetched because of damage", status.failed_partitions),
    ):
        manager = GaugeMetricFamily(f"kafka_server_replicafetchermanager_{name}", text, labels=["clientid"])
        manager.add_metric([MANAGER], value)
        yield manager


def _held_partitions(status: Status) -> Metric:
    family = GaugeMetricFamily(
        "kstore_cleaner_held_partitions",
        "Compacted logs that keep expired tombstones or markers for the replica on another broker",
        labels=["broker"],
    )
    for broker_id, count in sorted(status.held_partitions.items()):
        family.add_metric([str(broker_id)], count)
    return family


def _controller(context: Context, status: Status) -> Metrics:
    controls = context.backend.is_controller or status.reports_for_controller
    image: ClusterImage = context.topics.image if controls else ClusterImage()
    brokers = len(context.backend.live_brokers)
    count = offline = imbalanced = 0
    for topic in image.topics.values():
        for index, partition in topic.partitions.items():
            offline += partition.leader < 0
            if partition.replicas and partition.leader != (preferred := partition.replicas[0]):
                # A replica that is still being copied cannot lead yet (ControllerContext.hasPreferredLeader).
                state = (status.controller_image or image).partition(TopicPartition(topic.name, index)) or partition
                imbalanced += preferred in state.isr or preferred not in state.adding_replicas
        count += len(topic.partitions)
        yield None
    for name, text, value in (
        ("activecontrollercount", "1 on the broker that reports for the controller, 0 on the others", int(controls)),
        ("activebrokercount", "Live brokers of the cluster", brokers if controls else 0),
        ("offlinepartitionscount", "Partitions without a leader", offline),
        (
            "preferredreplicaimbalancecount",
            "Partitions whose leader is not the preferred replica",
            imbalanced,
        ),
        ("globaltopiccount", "Topics of the cluster", len(image.topics)),
        ("globalpartitioncount", "Partitions of all topics", count),
    ):
        yield gauge(f"kafka_controller_kafkacontroller_{name}", text, value)


def _session(status: Status) -> Iterator[Metric]:
    """Metrics of the ZooKeeper session. Without ZooKeeper they have names but no samples."""
    session = status.zookeeper_session
    type_name = "kafka_server_sessionexpirelistener"
    yield GaugeMetricFamily(
        f"{type_name}_sessionstate",
        "1 while the session with ZooKeeper is alive and connected",
        value=None if session is None else int(session.is_connected),
    )
    for name, text, value in (
        ("zookeepersyncconnects", "Times that a connection to ZooKeeper began", session.connects if session else None),
        ("zookeeperdisconnects", "Connections to ZooKeeper that were lost", session.disconnects if session else None),
        ("zookeeperexpires", "ZooKeeper sessions that expired", session.expirations if session else None),
    ):
        yield CounterMetricFamily(f"{type_name}_{name}", text, value=value)


def gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(name, text, value=value)
