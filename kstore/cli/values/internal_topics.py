"""Decodes records of Kafka's internal topics into plain values: metadata, groups and offsets, transactions, markers.

A record that cannot be decoded is shown unchanged with the reason, and the dump continues.
"""

from base64 import b64decode, b64encode
from collections.abc import Callable
from typing import Any, NamedTuple

from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER, Record, parse_control_record
from kstore._native.codec.wire import Struct
from kstore.errors import CorruptRecordError, KafkaError, UnsupportedVersionError
from kstore.model import METADATA_TOPIC, JsonObject, uuid_to_text
from kstore.protocol.schema import Field, Message, MessageStruct, within

MARKERS = {ABORT_MARKER: "ABORT", COMMIT_MARKER: "COMMIT"}
HIDDEN = "(hidden)"


class Decoded(NamedTuple):
    """A decoded record: record type, version and fields."""

    kind: str
    version: int
    fields: JsonObject


type Decoder = Callable[[Record], Decoded]


def plain_message(message: Message, version: int) -> JsonObject:
    """The fields of `message` in `version`, as values for JSON."""
    fields, structs = type(message)._table
    return _plain_struct(message, fields, structs, version)


def _plain_struct(struct: Struct, fields: list[Field], structs: dict[str, list[Field]], version: int) -> JsonObject:
    return {
        field.name: _plain_field(getattr(struct, field.name), field, structs, version)
        for field in fields
        if within(version, field.versions)
    }


def _plain_field(value: Any, field: Field, structs: dict[str, list[Field]], version: int) -> object:
    if value is None:
        return None
    if field.is_array:
        return [_plain_value(element, field, structs, version) for element in value]
    return _plain_value(value, field, structs, version)


def _plain_value(value: Any, field: Field, structs: dict[str, list[Field]], version: int) -> object:
    if field.is_struct:
        return _plain_struct(value, structs[field.type], structs, version)
    if field.type == "uuid":
        return uuid_to_text(value)
    if isinstance(value, bytes | bytearray | memoryview):
        return b64encode(value).decode()
    return value


def decode_metadata(record: Record) -> Decoded:
    """A record of the metadata log, without its passwords and their hashes. Raises KafkaError."""
    from kstore.cluster.image import BROKER_RESOURCE
    from kstore.protocol.messages.metadata_records import ConfigRecord, UserScramCredentialRecord, decode_record
    from kstore.server.config.config_keys import may_hold_secret

    message, version = decode_record(record.value or b"")
    fields = plain_message(message, version)
    if isinstance(message, UserScramCredentialRecord):
        fields |= dict.fromkeys(("salt", "stored_key", "server_key"), HIDDEN)
    is_of_broker = isinstance(message, ConfigRecord) and message.resource_type == BROKER_RESOURCE
    if is_of_broker and fields["value"] and may_hold_secret(fields["name"], fields["value"]):
        fields["value"] = HIDDEN
    return Decoded(type(message).__name__, version, fields)


def decode_control(record: Record) -> Decoded:
    """A record of a control batch: a transaction marker or a KRaft record. Raises KafkaError."""
    from kstore.protocol.messages.control_records import decode_control_record

    control_type, coordinator_epoch = parse_control_record(record)
    if control_type in MARKERS:
        return Decoded(MARKERS[control_type], 0, {"coordinator_epoch": coordinator_epoch})
    message: MessageStruct = decode_control_record(bytes(record.key or b""), bytes(record.value or b""))
    version = message.version
    return Decoded(type(message).__name__, version, plain_message(message, version))


def decode_group(record: Record) -> Decoded:
    """A record of `__consumer_offsets`: a committed offset or a group. Raises KafkaError."""
    from kstore.protocol.messages import consumer_group_records, share_group_records
    from kstore.protocol.messages import group_records as kinds

    key = bytes(record.key or b"")
    record_type = version_of(key, "the key")
    name = kinds.record_name(record_type)
    if record_type in (0, 1):
        return decode_pair(name, kinds.OffsetCommitKey, kinds.OffsetCommitValue, record)
    if classes := (consumer_group_records.RECORDS | share_group_records.RECORDS).get(record_type):
        return decode_pair(name, *classes, record)
    if record_type != 2:
        raise UnsupportedVersionError(f"{name} is not supported")
    decoded = decode_pair(name, kinds.GroupMetadataKey, kinds.GroupMetadataValue, record)
    for member in (decoded.fields["value"] or {}).get("members", ()):
        show_consumer(decoded.fields["value"]["protocol_type"], member)
    return decoded


def decode_transaction(record: Record) -> Decoded:
    """A record of `__transaction_state`. Raises KafkaError."""
    from kstore.protocol.messages.transaction_records import STATES, TransactionLogKey, TransactionLogValue

    decoded = decode_pair("TransactionMetadata", TransactionLogKey, TransactionLogValue, record)
    value = decoded.fields["value"]
    if value is not None and 0 <= value["transaction_status"] < len(STATES):
        value["transaction_status"] = STATES[value["transaction_status"]]
    return decoded


def decode_share_state(record: Record) -> Decoded:
    """A record of `__share_group_state`. Raises KafkaError."""
    from kstore.protocol.messages.share_state_records import ShareSnapshotValue, ShareStateKey, ShareUpdateValue

    value_class = ShareUpdateValue if version_of(bytes(record.key or b""), "the key") else ShareSnapshotValue
    return decode_pair(value_class.__name__.removesuffix("Value"), ShareStateKey, value_class, record)


def version_of(data: bytes, what: str) -> int:
    if len(data) < 2:
        raise CorruptRecordError(f"{what} has {len(data)} bytes, too few for a version")
    return int.from_bytes(data[:2], "big", signed=True)


def decode_pair(name: str, key_class: type[Message], value_class: type[Message], record: Record) -> Decoded:
    """A record whose key and value each begin with a version. A record without a value is a tombstone."""
    key, value = bytes(record.key or b""), record.value
    key_version = version_of(key, "the key")
    fields: JsonObject = {
        "key": plain_message(key_class.decode(key, 2, len(key), key_version), key_version),
        "value": None,
    }
    if value is None:
        return Decoded(name, key_version, fields)
    version = version_of(value, "the value")
    fields["value"] = plain_message(value_class.decode(value, 2, len(value), version), version)
    return Decoded(name, version, fields)


def show_consumer(protocol_type: str, member: JsonObject) -> None:
    """Replaces the bytes of a consumer's subscription and assignment by their decoded fields."""
    from kstore.protocol.messages import consumer_protocol as protocol

    if protocol_type != "consumer":
        return
    for name, message_class in (
        ("subscription", protocol.ConsumerProtocolSubscription),
        ("assignment", protocol.ConsumerProtocolAssignment),
    ):
        data = b64decode(member[name])
        if data:
            try:
                member[name] = plain_message(*protocol.decode_versioned(message_class, data))
            except KafkaError:
                continue  # keep the bytes


DECODERS: dict[str, Decoder] = {
    METADATA_TOPIC: decode_metadata,
    "__consumer_offsets": decode_group,
    "__transaction_state": decode_transaction,
    "__share_group_state": decode_share_state,
}


def decoder_of(topic: str | None, *, is_control: bool) -> Decoder | None:
    """The decoder for the records of a batch, or None for records of users."""
    if is_control:
        return decode_control
    return DECODERS.get(topic or "")


def decode(decoder: Decoder, record: Record) -> Decoded | str:
    """The decoded record, or the reason why it cannot be decoded."""
    try:
        return decoder(record)
    except (KafkaError, ValueError) as error:
        return str(error) or type(error).__name__


def decode_if_secret(record: Record) -> Decoded | None:
    """For a record that would be shown as bytes. None unless it is a metadata record with a password or a hash."""
    # Each metadata record has no key, and begins with the version of its frame.
    if record.key is not None or bytes((record.value or b"")[:1]) != b"\x01":
        return None
    decoded = decode(decode_metadata, record)
    return decoded if isinstance(decoded, Decoded) and HIDDEN in decoded.fields.values() else None
