"""Rows for share groups (KIP-932)."""

from benchmarks.apis.events import event_batch
from benchmarks.apis.rows.groups import describe, join_and_leave
from benchmarks.apis.rows.members import SHARE, Group, stable_members
from benchmarks.apis.rows.row import Absent, Rows, rare, regular
from benchmarks.apis.rows.state import first_topics, share_group
from benchmarks.apis.scene import Scene, Step
from benchmarks.growth.shares import Session
from kstore.cluster.image import GROUP_RESOURCE
from kstore.protocol.api_keys import Api

ROWS = Rows()
STATE_APIS = (
    Api.INITIALIZE_SHARE_GROUP_STATE,
    Api.READ_SHARE_GROUP_STATE,
    Api.WRITE_SHARE_GROUP_STATE,
    Api.READ_SHARE_GROUP_STATE_SUMMARY,
    Api.DELETE_SHARE_GROUP_STATE,
)
# The defaults of Java's share consumer.
MAX_RECORDS, MAX_WAIT_MS = 500, 500
MAX_EMPTY_FETCHES = 20
ACKNOWLEDGED = 2


class Queue:
    """A new topic, with a producer and the only member of a new group."""

    def __init__(self, scene: Scene, is_wide: bool) -> None:
        name, self._wire = scene.new_name("jobs"), scene.connect()
        self._partitions = scene.scaled(100) if is_wide else 1
        topics = scene.create([name], self._partitions, is_empty=True)
        from_start = [{"name": "share.auto.offset.reset", "value": "earliest"}]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": name, "configs": from_start}
        self._wire.query(scene.frame(Api.INCREMENTAL_ALTER_CONFIGS, resources=[resource]))
        (member,) = stable_members(scene, Group(SHARE, name, topics), 1)
        self.session = Session(scene.connect(), name, member.id, scene.topic_ids[name], range(self._partitions))
        self._jobs = scene.produce(topics, event_batch())

    def deliver(self) -> None:
        """Writes a record to each partition, and fetches them all."""
        self._wire.call(self._jobs)
        missing, empty_fetches = self._partitions, 0
        while missing:
            self.session.send(MAX_RECORDS, MAX_WAIT_MS)
            acquired = self.session.receive()
            missing -= acquired
            empty_fetches += not acquired
            assert empty_fetches < MAX_EMPTY_FETCHES, f"{missing} records were not delivered"


@ROWS.add(Api.SHARE_GROUP_DESCRIBE, small=regular("one member"), wide=regular("100 members, 100 partitions"))
def share_describe(scene: Scene, is_wide: bool) -> Step:
    return describe(scene, share_group(scene, is_wide))


@ROWS.add(Api.DESCRIBE_SHARE_GROUP_OFFSETS, small=regular("10 partitions"), wide=regular("100 partitions"))
def share_offsets(scene: Scene, is_wide: bool) -> Step:
    groups = [{"group_id": share_group(scene, is_wide).name, "topics": None}]
    return scene.repeat(scene.frame(Api.DESCRIBE_SHARE_GROUP_OFFSETS, groups=groups))


@ROWS.add(Api.SHARE_GROUP_HEARTBEAT, small=regular("nothing has changed"), wide=Absent("only a join names topics"))
def share_heartbeat(scene: Scene, is_wide: bool) -> Step:
    (member,) = stable_members(scene, share_group(scene, is_wide)._replace(name=scene.new_name("worker")), 1)
    return scene.repeat(member.heartbeat())


@ROWS.add(
    Api.SHARE_GROUP_HEARTBEAT,
    small=regular("a second member joins and leaves"),
    wide=regular("the same in a group of 100 members, with 10 topics"),
)
def share_join(scene: Scene, is_wide: bool) -> Step:
    return join_and_leave(scene, share_group(scene, is_wide))


@ROWS.add(
    Api.SHARE_FETCH,
    small=regular("write a record, fetch it and accept the last"),
    wide=regular("the same in 100 partitions"),
)
def share_fetch(scene: Scene, is_wide: bool) -> Step:
    return Queue(scene, is_wide).deliver


@ROWS.add(
    Api.SHARE_ACKNOWLEDGE,
    small=regular("write, fetch and acknowledge a record"),
    wide=regular("the same in 100 partitions"),
)
def share_acknowledge(scene: Scene, is_wide: bool) -> Step:
    queue = Queue(scene, is_wide)

    def step() -> None:
        queue.deliver()
        queue.session.acknowledge()

    return step


@ROWS.add(
    Api.ALTER_SHARE_GROUP_OFFSETS,
    Api.DELETE_SHARE_GROUP_OFFSETS,
    small=rare("set and delete an offset"),
    wide=rare("the same for 100 offsets"),
)
def change_share_offsets(scene: Scene, is_wide: bool) -> Step:
    topics = scene.partitions(first_topics(scene, 10, is_wide), start_offset=0)
    fields = {"group_id": scene.new_name("worker"), "topics": topics}
    return scene.sequence(
        scene.frame(Api.ALTER_SHARE_GROUP_OFFSETS, **fields), scene.frame(Api.DELETE_SHARE_GROUP_OFFSETS, **fields)
    )


@ROWS.add(*STATE_APIS, small=rare("the state of one partition"), wide=rare("the states of 100 partitions"))
def share_state(scene: Scene, is_wide: bool) -> Step:
    done = [{"first_offset": 0, "last_offset": 0, "delivery_state": ACKNOWLEDGED, "delivery_count": 1}]
    topics = scene.partitions(first_topics(scene, 10, is_wide), state_epoch=1, start_offset=0, state_batches=done)
    group = scene.new_name("worker")
    return scene.sequence(*(scene.frame(api, group_id=group, topics=topics) for api in STATE_APIS))
