"""Protobuf in its JSON mapping, with the field names of the schema and with default values.

A payload begins with the path to its message type in the schema, as zigzag varints. A count of 0 means the first type.

    count, index of the message, index of the nested message, ..., message
"""

from collections.abc import Mapping
from functools import cache
from io import BytesIO

from fastavro.io.binary_decoder import BinaryDecoder
from google.protobuf import descriptor_pool
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kstore.cli.terminal.output import encode_json
from kstore.cli.values.framing import ReadPayload
from kstore.cli.values.protoc import built_in

ROOT = "_schema.proto"


def protobuf_reader(schemas: Mapping[str, bytes]) -> ReadPayload:
    """`schemas` has the FileDescriptorProto of ROOT, and of each reference by the name that imports use."""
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

    @cache
    def class_at(path: tuple[int, ...]) -> type[Message]:
        name, types = root.package, root.message_type
        for index in path:
            if not 0 <= index < len(types):
                raise ValueError(f"it has no message type at {list(path)!s:.60}")
            name, types = f"{name}.{types[index].name}", types[index].nested_type
        found: type[Message] = GetMessageClass(pool.FindMessageTypeByName(name.removeprefix(".")))
        return found

    def read(payload: bytes) -> str:
        varints = BinaryDecoder(stream := BytesIO(payload))
        path = tuple(varints.read_long() for _ in range(varints.read_long())) or (0,)
        fields = MessageToDict(
            class_at(path).FromString(stream.read()),
            always_print_fields_with_no_presence=True,
            preserving_proto_field_name=True,
            descriptor_pool=pool,
        )
        return encode_json(fields)

    return read
