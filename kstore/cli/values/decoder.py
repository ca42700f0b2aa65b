"""Decodes the key and the value of a record, each in the form that the reader has chosen."""

import json
import re
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from kstore.cli.terminal.output import encode_json
from kstore.cli.values.framing import DecodeError, Framed, SchemaId, split_prefix

if TYPE_CHECKING:
    from kstore._native.batches.record import Record
    from kstore.cli.values.registry import Registry

AUTO, TEXT, JSON, HEX = "auto", "text", "json", "hex"
INTEGER_BYTES = {"int32": 4, "int64": 8}
FORMS = (AUTO, TEXT, JSON, HEX, *INTEGER_BYTES)
PARTS = ("key", "value")
CONTROLS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


class Content(NamedTuple):
    """A key or a value. Without a `form` it is not decoded, and `text` is its bytes read as UTF-8."""

    data: bytes
    text: str
    form: str | None = None
    schema_id: SchemaId | None = None
    error: str | None = None

    @property
    def is_json(self) -> bool:
        return self.form not in (None, TEXT, HEX)

    @property
    def is_binary(self) -> bool:
        """The console shows such data as hex."""
        if self.form is not None:
            return self.form == HEX
        return bool(CONTROLS.search(self.text)) or self.text.encode() != self.data


def undecoded(data: bytes, schema_id: SchemaId | None = None, error: str | None = None) -> Content:
    return Content(data, data.decode("utf-8", "replace"), None, schema_id, error)


class Decoder:
    """For the records of one topic."""

    def __init__(self, topic: str, registry: Registry | None, key_form: str = AUTO, value_form: str = AUTO) -> None:
        from kstore.cli.values.internal_topics import decoder_of

        self._internal = decoder_of(topic, is_control=False)
        self._registry = registry
        self._topic = topic
        self._forms = {"key": key_form, "value": value_form}

    def decode(self, record: Record, part: str) -> Content | None:
        """`part` is one of PARTS. None is null."""
        data, form, framed = record.key if part == "key" else record.value, self._forms[part], None
        if data is None:
            return None
        try:
            if form in (AUTO, JSON):
                if self._internal is not None:
                    return Content(data, self._internal_json(record, part), "kafka")
                headers = dict(record.headers)
                if (framed := split_prefix(data, headers.get(f"__{part}_schema_id"))) is not None:
                    source = headers.get("__dlq.errors.topic")  # A dead letter has the schema of its record.
                    topic = source.decode("utf-8", "replace") if source else self._topic
                    return self._with_schema(data, framed, f"{topic}-{part}")
            return undecoded(data) if form == AUTO else Content(data, _text_in(form, data), form)
        except DecodeError as error:
            return undecoded(data, framed.schema_id if framed else None, str(error))

    def _with_schema(self, data: bytes, framed: Framed, subject: str) -> Content:
        schema_id, payload = framed
        if self._registry is None:
            with suppress(DecodeError):
                if payload.lstrip().startswith((b"{", b"[", b'"')):
                    return Content(data, _text_in(JSON, payload), JSON, schema_id)
            raise DecodeError(f"schema {schema_id} is unknown without --schema-registry")
        form, read = self._registry.reader_of(schema_id, subject)
        try:
            text = read(payload)
        except Exception as error:  # the errors of the formats' libraries have no common class
            raise DecodeError(f"the bytes do not fit schema {schema_id}: {str(error) or repr(error):.200}") from None
        return Content(data, _checked_json(text) if form == JSON else text, form, schema_id)

    def _internal_json(self, record: Record, part: str) -> str:
        from kstore.cli.values.internal_topics import decode

        assert self._internal is not None
        if isinstance(found := decode(self._internal, record), str):
            raise DecodeError(found)
        if "key" not in found.fields:  # the metadata log has only values
            return encode_json({"record": found.kind, **found.fields})
        return encode_json({**found.fields[part], "record": found.kind} if part == "key" else found.fields[part])


def _text_in(form: str, data: bytes) -> str:
    """Integers are signed and big-endian, as Kafka's serializers write them. Raises DecodeError."""
    if form == HEX:
        return data.hex()
    if form == TEXT:
        return data.decode("utf-8", "replace")
    if form == JSON:
        try:
            return _checked_json(data.decode("utf-8-sig"))
        except UnicodeDecodeError as error:
            raise DecodeError(f"it is not JSON: byte {error.start} is not UTF-8") from None
    if len(data) != INTEGER_BYTES[form]:
        raise DecodeError(f"an {form} has {INTEGER_BYTES[form]} bytes, not {len(data)}")
    return str(int.from_bytes(data, signed=True))


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"it has {name}")


_parse_json = json.JSONDecoder(parse_constant=_refuse_constant).decode


def _checked_json(text: str) -> str:
    """The same text in one line, so that numbers keep their digits. Raises DecodeError."""
    try:
        _parse_json(text)
    except (ValueError, RecursionError) as error:
        raise DecodeError(f"it is not JSON: {error}") from None
    return text.strip().replace("\r", "").replace("\n", "").replace("\t", " ")
