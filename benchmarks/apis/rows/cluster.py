"""Rows that describe the broker and its topics."""

from benchmarks.apis.rows.row import Absent, Rows, rare, regular
from benchmarks.apis.rows.state import first_topics, some
from benchmarks.apis.scene import Scene, Step
from benchmarks.growth.requests import TIMEOUT_MS
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.protocol.api_keys import Api

ROWS = Rows()
ONE_SIZE = Absent("the request names nothing, and one broker has one response")


@ROWS.add(Api.API_VERSIONS, small=regular("all APIs"), wide=ONE_SIZE)
def api_versions(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.API_VERSIONS, client_software_name="bench", client_software_version="1"))


@ROWS.add(Api.METADATA, small=regular("one topic"), wide=regular("all 500 topics"))
def metadata(scene: Scene, is_wide: bool) -> Step:
    topics = None if is_wide else [{"name": name} for name in first_topics(scene, 1, is_wide)]
    return scene.repeat(scene.frame(Api.METADATA, topics=topics, allow_auto_topic_creation=False))


@ROWS.add(Api.METADATA, small=regular("one topic with its operations"), wide=regular("500 topics by name, the same"))
def metadata_operations(scene: Scene, is_wide: bool) -> Step:
    """Admin clients describe topics in this way."""
    topics = [{"name": name} for name in first_topics(scene, 500, is_wide)]
    return scene.repeat(
        scene.frame(
            Api.METADATA, topics=topics, allow_auto_topic_creation=False, include_topic_authorized_operations=True
        )
    )


@ROWS.add(
    Api.DESCRIBE_TOPIC_PARTITIONS, small=regular("one topic"), wide=regular("500 topics, 2,000 partitions a page")
)
def describe_topic_partitions(scene: Scene, is_wide: bool) -> Step:
    topics = scene.indexes(first_topics(scene, 500, is_wide))
    return scene.repeat(scene.frame(Api.DESCRIBE_TOPIC_PARTITIONS, topics=topics))


@ROWS.add(Api.DESCRIBE_CLUSTER, small=regular("the brokers"), wide=ONE_SIZE)
def describe_cluster(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.DESCRIBE_CLUSTER, include_cluster_authorized_operations=True))


@ROWS.add(Api.DESCRIBE_QUORUM, small=regular("the metadata log"), wide=Absent("there is one quorum"))
def describe_quorum(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.DESCRIBE_QUORUM, topics=scene.partitions({"__cluster_metadata": 1})))


@ROWS.add(Api.FIND_COORDINATOR, small=regular("one group"), wide=regular("100 groups"))
def find_coordinator(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.FIND_COORDINATOR, coordinator_keys=some(scene.group_names(), is_wide)))


@ROWS.add(Api.DESCRIBE_LOG_DIRS, small=regular("one partition"), wide=regular("all 5,000 partitions"))
def describe_log_dirs(scene: Scene, is_wide: bool) -> Step:
    topics = None if is_wide else scene.indexes(first_topics(scene, 1, is_wide))
    return scene.repeat(scene.frame(Api.DESCRIBE_LOG_DIRS, topics=topics))


@ROWS.add(Api.DESCRIBE_CONFIGS, small=regular("one topic"), wide=regular("500 topics"))
def describe_configs(scene: Scene, is_wide: bool) -> Step:
    resources = [
        {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None}
        for name in first_topics(scene, 500, is_wide)
    ]
    return scene.repeat(scene.frame(Api.DESCRIBE_CONFIGS, resources=resources, include_synonyms=True))


@ROWS.add(Api.DESCRIBE_CONFIGS, small=regular("the broker"), wide=Absent("a broker describes only itself"))
def describe_broker_configs(scene: Scene, is_wide: bool) -> Step:
    resources = [{"resource_type": BROKER_RESOURCE, "resource_name": "1", "configuration_keys": None}]
    return scene.repeat(scene.frame(Api.DESCRIBE_CONFIGS, resources=resources, include_synonyms=True))


@ROWS.add(Api.LIST_CONFIG_RESOURCES, small=rare("the brokers"), wide=rare("all 500 topics"))
def list_config_resources(scene: Scene, is_wide: bool) -> Step:
    kinds = [TOPIC_RESOURCE if is_wide else BROKER_RESOURCE]
    return scene.repeat(scene.frame(Api.LIST_CONFIG_RESOURCES, resource_types=kinds))


@ROWS.add(Api.LIST_PARTITION_REASSIGNMENTS, small=regular("all, and none runs"), wide=rare("5,000 partitions by name"))
def list_reassignments(scene: Scene, is_wide: bool) -> Step:
    topics = scene.indexes(scene.many_topics()) if is_wide else None
    return scene.repeat(scene.frame(Api.LIST_PARTITION_REASSIGNMENTS, topics=topics, timeout_ms=TIMEOUT_MS))
