"""The prefix with which the serializers of a schema registry name a schema.

0x00, id: int32, payload          in the key or the value
0x01, GUID: 16 bytes              or the same without a payload, in a header such as __value_schema_id
"""

from collections.abc import Callable
from typing import NamedTuple
from uuid import UUID

ID_MAGIC, ID_END = b"\0", 5
GUID_MAGIC, GUID_END = b"\1", 17

# A number, or a GUID.
type SchemaId = int | str
# Returns the JSON text of a payload. For wrong bytes it raises any error of the format's library.
type ReadPayload = Callable[[bytes], str]


class DecodeError(Exception):
    """The message is the reason that the reader sees beside the record."""


class Framed(NamedTuple):
    schema_id: SchemaId
    payload: bytes


def split_prefix(data: bytes, header: bytes | None) -> Framed | None:
    """None without a prefix. Registries count from 1, so a small integer of 64 bits is no prefix."""
    if header:
        data = header + data
        if header.startswith(GUID_MAGIC) and len(header) >= GUID_END:
            return Framed(str(UUID(bytes=header[1:GUID_END])), data[GUID_END:])
    if not data.startswith(ID_MAGIC) or len(data) < ID_END:
        return None
    schema_id = int.from_bytes(data[1:ID_END], signed=True)
    return Framed(schema_id, data[ID_END:]) if schema_id > 0 else None
