"""Protobuf in its JSON mapping, with the field names of the schema and with default values.

A payload begins with the path to its message type in the schema, as zigzag varints. A count of 0 means the first type.

    count, index of the message, index of the nested message, ..., message

Serializers differ in whether an index counts the hidden entry types of maps. If that matters, the bytes decide.
"""

from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from io import BytesIO

from fastavro.io.binary_decoder import BinaryDecoder
from google.protobuf import descriptor_pool
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.internal.decoder import _DecodeVarint
from google.protobuf.internal.encoder import _VarintBytes
from google.protobuf.json_format import SerializeToJsonError, _Printer
from google.protobuf.message import DecodeError, Message
from google.protobuf.message_factory import GetMessageClass

from kstore.cli.terminal.output import encode_json
from kstore.cli.values.framing import ReadPayload
from kstore.cli.values.protoc import built_in

ROOT = "_schema.proto"
# Wire types.
VARINT, WITH_LENGTH, FIXED_SIZES = 0, 2, {1: 8, 5: 4}


class _LenientPrinter(_Printer):  # type: ignore[misc]
    """Shows the plain fields of a value without a JSON form, such as an Any of an unknown type or a far Timestamp."""

    def _MessageToJsonObject(self, message: Message) -> object:
        try:
            return super()._MessageToJsonObject(message)
        except DecodeError, OverflowError, SerializeToJsonError, TypeError, ValueError:
            if not message.DESCRIPTOR.full_name.startswith("google.protobuf."):
                raise
            return self._RegularMessageToJsonObject(message, {})

    def _FieldToJsonObject(self, field: FieldDescriptor, value: object) -> object:
        if field.type == field.TYPE_STRING and isinstance(value, bytes):  # So proto2 gives one that is not UTF-8.
            return value.decode("utf-8", "backslashreplace")
        return super()._FieldToJsonObject(field, value)


def _with_escapes(kind: Descriptor, data: bytes) -> bytes:
    """The message with escapes in its strings that are not UTF-8. Raises DecodeError, LookupError."""
    result, position = bytearray(), 0
    while (start := position) < len(data):
        tag, position = _DecodeVarint(data, position)
        number, wire_type = divmod(tag, 8)
        if wire_type != WITH_LENGTH:
            position = _DecodeVarint(data, position)[1] if wire_type == VARINT else position + FIXED_SIZES[wire_type]
            result += data[start:position]
            continue
        size, start = _DecodeVarint(data, position)
        if (position := start + size) > len(data):
            raise DecodeError(f"field {number} of {kind.full_name} is cut off")
        field, value = kind.fields_by_number.get(number), data[start:position]
        if field is not None and field.type == field.TYPE_STRING:
            value = value.decode("utf-8", "backslashreplace").encode()
        elif field is not None and field.type == field.TYPE_MESSAGE:
            value = _with_escapes(field.message_type, value)
        result += _VarintBytes(tag) + _VarintBytes(len(value)) + value
    return bytes(result)


def _parse(kind: type[Message], data: bytes) -> Message:
    """The parser of proto3 refuses a whole message for one string that is not UTF-8."""
    try:
        return kind.FromString(data)
    except DecodeError:
        with suppress(DecodeError, LookupError, RecursionError):
            return kind.FromString(_with_escapes(kind.DESCRIPTOR, data))
        raise


def _name_at(root: FileDescriptorProto, path: tuple[int, ...], *, counts_maps: bool) -> str | None:
    name, types = root.package, root.message_type
    for index in path:
        types = [each for each in types if counts_maps or not each.options.map_entry]
        if not 0 <= index < len(types) or types[index].options.map_entry:
            return None
        name, types = f"{name}.{types[index].name}", types[index].nested_type
    return str(name).removeprefix(".")


def _fitting(classes: list[type[Message]], data: bytes) -> list[type[Message]]:
    """The types that have a field for all of the bytes."""
    found = []
    for each in classes:
        with suppress(DecodeError):
            size = len((message := each.FromString(data)).SerializePartialToString())
            message.DiscardUnknownFields()
            if len(message.SerializePartialToString()) == size:
                found.append(each)
    return found


def protobuf_reader(schemas: Mapping[str, bytes], *, has_hidden_types: bool = False) -> ReadPayload:
    """`schemas` has the FileDescriptorProto of ROOT, and of each reference by the name that imports use.

    `has_hidden_types` is true if the registry has not told the place of a map's entry type.
    """
    pool = descriptor_pool.DescriptorPool()

    @cache
    def add_file(name: str) -> FileDescriptorProto:
        file = FileDescriptorProto.FromString(schemas[name] if name in schemas else built_in(name))
        file.name = name
        for each in file.dependency:
            add_file(each)
        pool.Add(file)
        return file

    root = add_file(ROOT)
    printer = _LenientPrinter(
        always_print_fields_with_no_presence=True, preserving_proto_field_name=True, descriptor_pool=pool
    )

    @cache
    def classes_at(path: tuple[int, ...]) -> list[type[Message]]:
        names = dict.fromkeys(filter(None, (_name_at(root, path, counts_maps=each) for each in (True, False))))
        if not names:
            raise ValueError(f"it has no message type at {list(path)!s:.60}")
        return [GetMessageClass(pool.FindMessageTypeByName(name)) for name in names]

    def read(payload: bytes) -> str:
        varints = BinaryDecoder(stream := BytesIO(payload))
        path = tuple(varints.read_long() for _ in range(varints.read_long())) or (0,)
        classes, data = classes_at(path), stream.read()
        if len(classes) > 1:
            classes = _fitting(classes, data) or classes
        if len(classes) > 1 and has_hidden_types:
            raise ValueError(f"its type may be {' or '.join(each.DESCRIPTOR.full_name for each in classes)}")
        return encode_json(printer._MessageToJsonObject(_parse(classes[0], data)))

    return read
