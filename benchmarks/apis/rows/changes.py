"""Rows that change topics and features. One broker with one directory cannot move replicas, so it only checks them."""

from benchmarks.apis.rows.row import Absent, Rows, rare
from benchmarks.apis.rows.state import first_topics, some
from benchmarks.apis.scene import LATEST, PARTITIONS_PER_TOPIC, Scene, Step
from benchmarks.apis.stage import HOUR_MS
from benchmarks.apis.wire import Frame
from benchmarks.growth.requests import TIMEOUT_MS
from kstore.cluster.controller.controller_decisions import PREFERRED
from kstore.cluster.image import TOPIC_RESOURCE, TRANSACTION_VERSION
from kstore.errors import ElectionNotNeededError
from kstore.protocol.api_keys import Api

ROWS = Rows()
UPGRADE = 1


@ROWS.add(Api.ELECT_LEADERS, small=rare("one leader does not change"), wide=rare("5,000 leaders do not change"))
def elect_leaders(scene: Scene, is_wide: bool) -> Step:
    topics = scene.indexes(first_topics(scene, 500, is_wide))
    fields = {"election_type": PREFERRED, "topic_partitions": topics, "timeout_ms": TIMEOUT_MS}
    return scene.repeat(scene.frame(Api.ELECT_LEADERS, expected=[ElectionNotNeededError.code], **fields))


@ROWS.add(
    Api.ALTER_PARTITION_REASSIGNMENTS,
    small=rare("one partition keeps its replicas"),
    wide=rare("1,000 partitions keep their replicas"),
)
def reassign(scene: Scene, is_wide: bool) -> Step:
    topics = scene.partitions(first_topics(scene, 100, is_wide), replicas=[1])
    return scene.repeat(scene.frame(Api.ALTER_PARTITION_REASSIGNMENTS, topics=topics, timeout_ms=TIMEOUT_MS))


@ROWS.add(Api.ALTER_REPLICA_LOG_DIRS, small=rare("one partition stays"), wide=rare("1,000 partitions stay"))
def alter_log_dirs(scene: Scene, is_wide: bool) -> Step:
    wish = {"path": str(scene.broker.log_directory), "topics": scene.indexes(first_topics(scene, 100, is_wide))}
    return scene.repeat(scene.frame(Api.ALTER_REPLICA_LOG_DIRS, dirs=[wish]))


@ROWS.add(Api.UPDATE_FEATURES, small=rare("validate one level"), wide=Absent("there are only a few features"))
def update_features(scene: Scene, is_wide: bool) -> Step:
    update = {"feature": TRANSACTION_VERSION, "max_version_level": 2, "upgrade_type": UPGRADE}
    return scene.repeat(scene.frame(Api.UPDATE_FEATURES, feature_updates=[update], validate_only=True))


@ROWS.add(Api.ALTER_CONFIGS, small=rare("one topic"), wide=rare("100 topics"))
def alter_configs(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(*set_retentions(scene, Api.ALTER_CONFIGS, is_wide))


@ROWS.add(Api.INCREMENTAL_ALTER_CONFIGS, small=rare("one topic"), wide=rare("100 topics"))
def incremental_alter_configs(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(*set_retentions(scene, Api.INCREMENTAL_ALTER_CONFIGS, is_wide))


def set_retentions(scene: Scene, api: Api, is_wide: bool) -> list[Frame]:
    """Two requests with different values, so that each changes something."""

    def set_retention(hours: int) -> Frame:
        configs = [{"name": "retention.ms", "value": str(hours * HOUR_MS)}]
        resources = [
            {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configs": configs}
            for name in first_topics(scene, 100, is_wide)
        ]
        return scene.frame(api, resources=resources)

    return [set_retention(24), set_retention(48)]


@ROWS.add(
    Api.CREATE_TOPICS,
    Api.CREATE_PARTITIONS,
    Api.DELETE_TOPICS,
    small=rare("create a topic, extend it to 10 partitions, delete it"),
    wide=rare("the same for 20 topics"),
)
def change_topics(scene: Scene, is_wide: bool) -> Step:
    """Kafka responds before it has the logs. A step waits for them, or Kafka could skip them."""
    wire = scene.connect()

    def step() -> None:
        names = some([scene.new_name("job") for _ in range(scene.scaled(20))], is_wide)
        sizes = {"num_partitions": PARTITIONS_PER_TOPIC // 2, "count": PARTITIONS_PER_TOPIC}
        topics = [{"name": name, "replication_factor": 1, "assignments": [], **sizes} for name in names]
        extended = [topic | {"assignments": None} for topic in topics]
        wire.call(
            scene.frame(Api.CREATE_TOPICS, topics=topics, timeout_ms=TIMEOUT_MS),
            scene.frame(Api.CREATE_PARTITIONS, topics=extended, timeout_ms=TIMEOUT_MS),
        )
        wire.insist(scene.list_offsets(dict.fromkeys(names, PARTITIONS_PER_TOPIC), LATEST))
        wire.call(scene.frame(Api.DELETE_TOPICS, topics=topics, timeout_ms=TIMEOUT_MS))

    return step
