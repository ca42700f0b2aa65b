"""Records of `__share_group_state`, and the states in messages (ShareCoordinatorRecordHelpers.java).

A snapshot has a whole state, and an update the changed ranges. Only the key of a snapshot gets a tombstone, because
Kafka cannot replay another one.
"""

from functools import cache, lru_cache

from kstore.coordinator.group.records import decode_part, encode_part, version_of
from kstore.coordinator.share_state.state import NO_STATE, Range, ShareKey, ShareState
from kstore.coordinator.writes import Record
from kstore.protocol.messages.share_state_records import ShareSnapshotValue, ShareStateKey, ShareUpdateValue
from kstore.protocol.schema import MessageStruct

SNAPSHOT, UPDATE = 0, 1
VALUES: dict[int, MessageStruct] = {SNAPSHOT: ShareSnapshotValue, UPDATE: ShareUpdateValue}
VALUE_VERSION = 0


@cache
def _state_fields(kind: MessageStruct) -> list[str]:
    return [name for name in ShareState._fields if name in kind.__slots__]


def state_of(struct: MessageStruct) -> ShareState:
    """The fields of a state that a record, a request or a response has."""
    fields = {name: getattr(struct, name) for name in _state_fields(struct.__class__)}
    if "state_batches" in fields:
        fields["state_batches"] = [
            Range(each.first_offset, each.last_offset, each.delivery_state, each.delivery_count)
            for each in fields["state_batches"]
        ]
    return ShareState(**fields) if fields else NO_STATE


def struct_of(message: MessageStruct, kind: MessageStruct, state: ShareState, **others: object) -> MessageStruct:
    """The reverse of `state_of`. `kind` is the class `message` or one of its structs."""
    for name in _state_fields(kind):
        others[name] = getattr(state, name)
    if "state_batches" in others:
        others["state_batches"] = [
            message.StateBatch(first_offset=first, last_offset=last, delivery_state=code, delivery_count=count)
            for first, last, code, count in state.state_batches
        ]
    return kind(**others)


@lru_cache(maxsize=512)
def _key(key: ShareKey, record_type: int) -> bytes:
    return encode_part(ShareStateKey(**key._asdict()), record_type)


def update(key: ShareKey, change: ShareState, snapshot_epoch: int) -> Record:
    value = struct_of(ShareUpdateValue, ShareUpdateValue, change, snapshot_epoch=snapshot_epoch)
    return _key(key, UPDATE), encode_part(value, VALUE_VERSION)


def snapshot(key: ShareKey, state: ShareState, snapshot_epoch: int, wall_ms: int) -> list[Record]:
    """Kafka writes leader epoch 0 for a state that no leader has read. So a real epoch 0 also needs an update."""
    value = struct_of(ShareSnapshotValue, ShareSnapshotValue, state, snapshot_epoch=snapshot_epoch)
    value.leader_epoch = max(state.leader_epoch, 0)
    value.create_timestamp = value.write_timestamp = wall_ms
    records: list[Record] = [(_key(key, SNAPSHOT), encode_part(value, VALUE_VERSION))]
    if state.leader_epoch == 0:
        records.append(update(key, state._replace(state_batches=()), snapshot_epoch))
    return records


def tombstone(key: ShareKey) -> Record:
    return _key(key, SNAPSHOT), None


def read_key(data: bytes) -> tuple[int, ShareKey] | None:
    """The type of the record and its key. None for a type of a later Kafka. Raises CorruptRecordError."""
    record_type = version_of(data, "a key of the share states")
    if record_type not in VALUES:
        return None
    key = decode_part(ShareStateKey, data, record_type)
    return record_type, ShareKey(key.group_id, key.topic_id, key.partition)


def read_value(record_type: int, data: bytes) -> tuple[int, ShareState]:
    """The snapshot epoch and the state. Raises CorruptRecordError."""
    value = decode_part(VALUES[record_type], data, version_of(data, "a share state"))
    return value.snapshot_epoch, state_of(value)
