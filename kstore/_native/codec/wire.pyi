"""The table-driven message codec: a Program per struct and version, run over the bytes in both directions.

Only `kstore.protocol.schema` uses this module, to turn a table into Layouts and Programs. Always true:

- A count or size is checked against the remaining bytes before it is used.
- The recursion is not deeper than the schema.
- The objects of a request take at most four times its size and 32 MiB (see buffer.pxd). Without the limit, they could
  take 36 times its size.
- An error has the message, version and field.
"""

from typing import Any

from typing_extensions import Buffer

KINDS: dict[str, int]

class Struct:
    """Base class of messages and their structs. It has one slot for each field, and compares by value."""

    unknown_tags: list[tuple[int, bytes]] | None
    def __init__(self, **fields: object) -> None: ...

class Layout:
    """The fields of a class and their defaults. The defaults `list` and a class mean a new object each time."""

    def __init__(self, cls: type[Struct], names: tuple[str, ...], defaults: tuple[object, ...]) -> None: ...
    @property
    def names(self) -> tuple[str, ...]: ...
    @property
    def defaults(self) -> tuple[object, ...]: ...

class Program:
    """One version of a struct, with its `path` in the message.

    `fields` follow the layout: (present, kind, element kind, nullable, tag or -1, ignorable, path, program of the
    struct or None).
    """

    def __init__(
        self,
        layout: Layout,
        message: str,
        version: int,
        flexible: bool,
        path: str,
        fields: list[tuple[bool, int, int, bool, int, bool, str, Program | None]],
    ) -> None: ...
    @property
    def min_size(self) -> int: ...

def decode(program: Program, buffer: Buffer, position: int, limit: int, trusted: bool = False) -> Any:
    """The struct in [position, limit) of `buffer`. Raises InvalidRequestError.

    `trusted` is for data from a broker or from the disk. It has no memory limit, and bytes after the end raise an
    error. In a client's request, they are ignored as in Kafka.
    """

def encode(program: Program, message: Struct, header: bytes | None = None) -> bytes:
    """The bytes of `message`, or with a `header` a whole frame: length, header, message.

    Raises UnsupportedVersionError for a value that this version can neither carry nor drop.
    """
