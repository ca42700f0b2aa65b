"""Rows that write, read and delete records."""

from itertools import count

from benchmarks.apis.events import event_batch
from benchmarks.apis.rows.row import Rows, rare, regular
from benchmarks.apis.rows.state import first_topics, written_topics
from benchmarks.apis.scene import LATEST, Scene, Step
from benchmarks.growth.requests import TIMEOUT_MS
from kstore.protocol.api_keys import Api

ROWS = Rows()
HIGH_WATERMARK = -1
# kstore lets a thread store the new start before it responds (guarantee 4.9). Kafka only changes it in memory.
MAX_DELETION_RATIO = 1.2


@ROWS.add(Api.PRODUCE, small=regular("one record"), wide=regular("a record for each of 100 partitions"))
def produce(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.produce(written_topics(scene, is_wide), event_batch()))


@ROWS.add(Api.FETCH, small=regular("one record"), wide=regular("a record of each of 1,000 partitions"))
def fetch(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.fetch(first_topics(scene, 100, is_wide), 0))


@ROWS.add(Api.FETCH, small=regular("a session of one idle partition"), wide=regular("a session of 1,000"))
def fetch_session(scene: Scene, is_wide: bool) -> Step:
    wire, epochs = scene.connect(), count(1)
    session_id = wire.query(scene.fetch(first_topics(scene, 100, is_wide), 1, session_epoch=0)).session_id
    assert session_id, "the broker has opened no session"
    return lambda: wire.call(scene.fetch({}, 1, session_id=session_id, session_epoch=next(epochs)))


@ROWS.add(Api.LIST_OFFSETS, small=regular("the end of one partition"), wide=regular("the ends of 5,000 partitions"))
def list_offsets(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.list_offsets(first_topics(scene, 500, is_wide), LATEST))


@ROWS.add(Api.OFFSET_FOR_LEADER_EPOCH, small=rare("one partition"), wide=rare("1,000 partitions"))
def offset_for_leader_epoch(scene: Scene, is_wide: bool) -> Step:
    topics = scene.partitions(first_topics(scene, 100, is_wide), leader_epoch=0)
    return scene.repeat(scene.frame(Api.OFFSET_FOR_LEADER_EPOCH, replica_id=-1, topics=topics))


@ROWS.add(
    Api.DELETE_RECORDS,
    small=regular("write and delete a record", MAX_DELETION_RATIO),
    wide=regular("the same in 100 partitions"),
)
def delete_records(scene: Scene, is_wide: bool) -> Step:
    """Kafka Streams regularly purges its repartition topics."""
    topics = written_topics(scene, is_wide)
    deleted = scene.partitions(topics, offset=HIGH_WATERMARK)
    return scene.sequence(
        scene.produce(topics, event_batch()), scene.frame(Api.DELETE_RECORDS, topics=deleted, timeout_ms=TIMEOUT_MS)
    )
