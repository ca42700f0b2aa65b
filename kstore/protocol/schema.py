'''Protocol messages, declared as tables and compiled on first use.

A message is a class with a `TABLE`. Each line is a field: name, type, versions and options.

    class MetadataRequest(Message, api_key=Api.METADATA, versions="0-12", flexible="9+"):
        TABLE = """
            topics             []MetadataRequestTopic  0+   null 1+
                topic_id       uuid                    10+  ignorable
                name           string                  0+   null 10+
            leader             LeaderIdAndEpoch        12+  tag 1 12+
                leader_id      int32                   12+  = -1
        """

- versions: `0+`, `3`, `8-10`; `null V`: may be null in these; `tag N V`: a tagged field in these (KIP-482);
- `= x`: the default, else 0, "", false, no bytes, an empty list, or a struct of defaults;
- `ignorable`: the value is dropped in versions without this field. Otherwise encoding it there is an error;
- the fields of a struct are indented below its field. `struct Name` at the margin declares a struct that several
  fields share. Structs are attributes of the message: `MetadataRequest.MetadataRequestTopic`.

Names and rules are Kafka's, with names in snake case (the README.md beside Kafka's schemas). Importing a module
with tables only creates one class per message. Structs and programs are created on first use.
'''

import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, ClassVar, Self, cast, dataclass_transform

from kstore._native.codec import wire
from kstore.errors import UnsupportedVersionError
from kstore.model import ZERO_UUID

if TYPE_CHECKING:
    from collections.abc import Buffer

KINDS = wire.KINDS
ARRAY, STRUCT = KINDS["array"], KINDS["struct"]

# A message or struct whose class is known only at run time, for code that follows the tables. Other code names the
# class, such as `FetchRequest.FetchTopic`: the stubs beside the tables have the fields.
type MessageStruct = Any

if TYPE_CHECKING:

    @dataclass_transform(kw_only_default=True)
    class Struct(wire.Struct):
        """Tells type checkers that the fields of a subclass are the keyword arguments of its constructor."""

else:
    Struct = wire.Struct


LATEST = 32767

# Brokers in one process share the messages, and each struct must have only one class.
_making_parts = threading.RLock()

_ZEROS: dict[str, object] = {
    "bool": False,
    "string": "",
    "bytes": b"",
    "records": b"",
    "uuid": ZERO_UUID,
    "float64": 0.0,
}


type Versions = tuple[int, int]  # lowest, highest
NO_VERSIONS: Versions = (LATEST, -1)


def parse_versions(text: str) -> Versions:
    if text in ("", "none"):
        return NO_VERSIONS
    if text.endswith("+"):
        return int(text[:-1]), LATEST
    lowest, _, highest = text.partition("-")
    return int(lowest), int(highest or lowest)


def within(version: int, versions: Versions) -> bool:
    return versions[0] <= version <= versions[1]


class Field:
    """One line of a table."""

    __slots__ = (
        "default",
        "ignorable",
        "is_array",
        "name",
        "nullable",
        "struct",
        "tag",
        "tagged",
        "type",
        "versions",
    )

    def __init__(self, words: list[str]) -> None:
        self.name, self.type = words[0], words[1]
        self.versions = parse_versions(words[2])
        self.is_array = self.type.startswith("[]")
        if self.is_array:
            self.type = self.type[2:]
        self.struct: list[Field] | None = None
        self.nullable = self.tagged = NO_VERSIONS
        self.tag = -1
        self.ignorable = False
        self.default: str | None = None
        rest = iter(words[3:])
        for word in rest:
            if word == "null":
                self.nullable = parse_versions(next(rest))
            elif word == "tag":
                self.tag = int(next(rest))
                self.tagged = parse_versions(next(rest))
            elif word == "=":
                self.default = next(rest)
            elif word == "ignorable":
                self.ignorable = True
            else:
                raise ValueError(f"{self.name}: {word!r} is not a valid option")

    @property
    def is_struct(self) -> bool:
        return self.type not in KINDS

    def default_value(self, structs: dict[str, type[wire.Struct]]) -> object:
        """The default value. `list` and a class stand for a new object each time."""
        if self.default == "null":
            return None
        if self.is_array:
            return list
        if self.is_struct:
            return structs[self.type]
        if self.default is None:
            return _ZEROS.get(self.type, 0)
        if self.type == "bool":
            return {"true": True, "false": False}[self.default]
        if self.type == "float64":
            return float(self.default)
        return self.default if self.type == "string" else int(self.default, 0)


def parse_table(table: str) -> tuple[list[Field], dict[str, list[Field]]]:
    """The fields of the message, and of each of its structs by name."""
    top: list[Field] = []
    structs: dict[str, list[Field]] = {}
    open_structs: list[tuple[int, list[Field]]] = []  # indentation, fields
    last_type = ""
    for line in table.split("\n"):
        words = line.split()
        if not words:
            continue
        indentation = len(line) - len(line.lstrip())
        if not open_structs:
            open_structs.append((indentation, top))
        while indentation < open_structs[-1][0]:
            open_structs.pop()
        if indentation > open_structs[-1][0]:
            open_structs.append((indentation, structs.setdefault(last_type, [])))
        if words[0] == "struct":
            last_type = words[1]
            continue
        field = Field(words)
        last_type = field.type
        open_structs[-1][1].append(field)
    return top, structs


def top_level_names(table: str) -> tuple[str, ...]:
    """The names of the message's own fields, without parsing the rest."""
    lines = [line for line in table.split("\n") if line and not line.isspace()]
    if not lines:
        return ()
    margin = lines[0][: len(lines[0]) - len(lines[0].lstrip())]
    width = len(margin)
    return tuple(
        line.split(None, 1)[0] for line in lines if line[width] != " " and not line.startswith("struct ", width)
    )


class MessageType(type):
    """Creates a message class from its TABLE: the slots at once, the structs on first access (UnusedMessageType)."""

    def __new__(
        mcs,
        name: str,
        bases: tuple[type, ...],
        namespace: dict[str, Any],
        *,
        api_key: int = -1,
        versions: str = "",
        flexible: str = "none",
    ) -> MessageType:
        table = namespace.get("TABLE")
        if table is not None:
            valid = parse_versions(versions)
            namespace["__slots__"] = top_level_names(table)
            namespace["api_key"] = api_key
            namespace["min_version"], namespace["max_version"] = valid
            namespace["flexible_from"] = parse_versions(flexible)[0]
            namespace["_programs"] = {}
            # Trust responses and records, which come from our own brokers and disks. Requests come from any client.
            namespace["_trusted"] = not name.endswith("Request")
        return super().__new__(mcs, name, bases, namespace)

    def __init__(cls, name: str, bases: tuple[type, ...], namespace: dict[str, object], **declared: object) -> None:
        super().__init__(name, bases, namespace)


class UnusedMessageType(MessageType):
    """The type of a message class until its structs exist. Python looks up all attributes of such a class more slowly,
    because of `__getattr__`."""

    if not TYPE_CHECKING:  # type checkers would accept any name

        def __getattr__(cls, name):
            if "TABLE" not in cls.__dict__ or name.startswith("__"):
                raise AttributeError(f"{cls.__name__} has no {name}")
            with _making_parts:
                if "_layout" not in cls.__dict__:
                    _make_parts(cls)
            return getattr(cls, name)


class Message(Struct, metaclass=UnusedMessageType):
    """The base class of requests, responses and records. Fields are keyword arguments with defaults."""

    __slots__ = ()

    TABLE: ClassVar[str]
    api_key: ClassVar[int]
    min_version: ClassVar[int]
    max_version: ClassVar[int]
    flexible_from: ClassVar[int]
    _programs: ClassVar[dict[int, wire.Program]]
    _trusted: ClassVar[bool]
    _layout: ClassVar[wire.Layout]
    _table: ClassVar[tuple[list[Field], dict[str, list[Field]]]]

    @classmethod
    def decode(cls, buffer: Buffer, position: int, limit: int, version: int) -> Self:
        """The message in [position, limit) of `buffer`. Raises InvalidRequestError."""
        program = cls._programs.get(version) or compile_message(cls, version)
        message: Self = wire.decode(program, buffer, position, limit, cls._trusted)
        return message

    def encode(self, version: int) -> bytes:
        return wire.encode(self._programs.get(version) or compile_message(type(self), version), self)

    def encode_frame(self, version: int, header: bytes) -> bytes:
        """A complete frame: its length, `header` and the message."""
        return wire.encode(self._programs.get(version) or compile_message(type(self), version), self, header)

    @classmethod
    def program(cls, version: int) -> wire.Program:
        return cls._programs.get(version) or compile_message(cls, version)

    @classmethod
    def encoded[StructKind: wire.Struct](
        cls, kind: type[StructKind], structs: list[StructKind], version: int
    ) -> list[StructKind]:
        """The bytes of an array of this message's structs. They stand for the list, but only to be encoded."""
        program = cls.program(version).part(kind)
        assert program is not None, f"version {version} has no {kind.__qualname__}"
        return cast("list[StructKind]", wire.EncodedArray(program, structs))


def as_structs[StructKind: wire.Struct](
    _kind: type[StructKind], rows: Sequence[tuple[object, ...]]
) -> list[StructKind]:
    """Lets NamedTuples with fields of the struct stand for it, but only to be encoded (`_native/codec/wire.pyx`)."""
    return rows  # type: ignore[return-value]


class RequestMessage[ResponseType: Message](Message):
    """For annotations: a request, with the class of its response. Only in the stubs do requests inherit from it."""

    __slots__ = ()


def _make_parts(cls: MessageType) -> None:
    """Creates the classes of a message's structs, and all layouts."""
    top, structs = parse_table(cls.__dict__["TABLE"])
    classes: dict[str, type[wire.Struct]] = {}
    for name, fields in structs.items():
        slots = tuple(field.name for field in fields)
        qualname = f"{cls.__name__}.{name}"
        namespace = {"__slots__": slots, "__module__": cls.__module__, "__qualname__": qualname}
        classes[name] = type(name, (wire.Struct,), namespace)
    for name, part in classes.items():
        part._layout = _layout_of(part, structs[name], classes)  # type: ignore[attr-defined]
    # Other threads use these attributes without the lock, so each is set only when it is complete.
    for name, part in classes.items():
        type.__setattr__(cls, name, part)
    type.__setattr__(cls, "_table", (top, structs))
    type.__setattr__(cls, "_layout", _layout_of(cls, top, classes))
    cls.__class__ = MessageType


def _layout_of(cls: type, fields: list[Field], classes: dict[str, type[wire.Struct]]) -> wire.Layout:
    names = tuple(field.name for field in fields)
    return wire.Layout(cls, names, tuple(field.default_value(classes) for field in fields))


def compile_message(cls: type[Message], version: int) -> wire.Program:
    """Compiles the program of one version of a message, and caches it."""
    if not cls.min_version <= version <= cls.max_version:
        raise UnsupportedVersionError(f"{cls.__name__} v{version} is not in [{cls.min_version}, {cls.max_version}]")
    layout = cls._layout
    top, structs = cls._table
    program = _compile_struct(cls, layout, top, structs, version, "")
    cls._programs[version] = program
    return program


def _compile_struct(
    cls: type[Message],
    layout: wire.Layout,
    fields: list[Field],
    structs: dict[str, list[Field]],
    version: int,
    prefix: str,
) -> wire.Program:
    rows: list[tuple[bool, int, int, bool, int, bool, str, wire.Program | None]] = []
    for field in fields:
        path = prefix + field.name
        present = within(version, field.versions)
        kind = STRUCT if field.is_struct else KINDS[field.type]
        part = None
        if present and field.is_struct:
            part_layout = getattr(cls, field.type)._layout
            part = _compile_struct(cls, part_layout, structs[field.type], structs, version, path + ".")
        tag = field.tag if within(version, field.tagged) else -1
        nullable = within(version, field.nullable)
        rows.append((present, ARRAY if field.is_array else kind, kind, nullable, tag, field.ignorable, path, part))
    return wire.Program(layout, cls.__name__, version, version >= cls.flexible_from, prefix.rstrip("."), rows)
