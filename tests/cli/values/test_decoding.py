"""Records of confluent-kafka's serializers, in `kstore consume` and `kstore log export`."""

import csv
import json
import sys
from collections.abc import Iterator
from io import BytesIO
from pathlib import Path
from urllib.parse import unquote

import pytest
from confluent_kafka.schema_registry import (
    Schema,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from fastavro import schemaless_writer
from pyarrow.parquet import read_table

from kstore import Log, Record
from kstore.cli.values.avro import avro_reader
from kstore.cli.values.decoder import Content, Decoder
from kstore.cli.values.options import open_registry
from kstore.cli.values.registry import RETRY_S, Registry
from kstore.testing import EphemeralBroker, TopicRecord
from tests.cli.run import Kstore
from tests.judge.schemas import FakeRegistry, avro_of, orders_in_all_formats, reference_to, running_registry

pytestmark = pytest.mark.extended

ORDERS = [
    {"id": 0, "customer": {"name": "Müller"}, "price": "12.50", "placed": "2024-05-01T12:00:00+00:00"},
    {"id": 1, "customer": {"name": "Müller"}, "placed": "2024-05-01T12:00:00Z"},
    {"id": 2, "customer": {"name": "Müller"}},
]


@pytest.fixture
def registry() -> Iterator[FakeRegistry]:
    with running_registry() as started:
        yield started


@pytest.fixture
def orders(registry: FakeRegistry) -> list[bytes]:
    return orders_in_all_formats(registry.url, "Müller")


def decoded(data: bytes, registry: Registry | None, form: str = "auto") -> Content:
    return Decoder("t", registry, value_form=form).decode(Record(0, 0, None, data), "value")


def test_consume_decodes_only_on_request_or_for_a_terminal(
    kstore: Kstore,
    kstore_broker: EphemeralBroker,
    registry: FakeRegistry,
    orders: list[bytes],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    key = avro_of(registry.url, '"string"', "k")
    kstore_broker.fill("t", [orders[0][:-2], *(TopicRecord(each, key) for each in orders)])
    plain = ("consume", "t", "-e", "-b", kstore_broker.bootstrap_servers)
    decoding = (*plain, "--schema-registry", registry.url)
    ran = kstore(*decoding, "--json")
    assert [(row["key"], row["value"]) for row in ran.rows[1:]] == [("k", each) for each in ORDERS]
    assert ran.err == f"kstore: t-0, offset 0: the value is not decoded: {ran.rows[0]['value_error']}\n"
    assert kstore(*decoding, "--field", "customer.name=Müller").rows == ORDERS
    assert kstore(*decoding, "--field", "price=12.5").rows == ORDERS[:1]
    assert kstore(*decoding, "--key", "k", "--grep", "12.50", "-f", "%k %S").out == f'"k" {len(orders[0])}'
    assert kstore(*plain, "--from", 3, "--grep", "Müller") == (0, f"{orders[2].decode()}\n", "")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert kstore(*plain, "--from", 3).out == f"[schema 6] {orders[2][5:].decode()}\n"
    assert kstore(*plain, "--from", 3, "--json").rows[0]["value"] == orders[2].decode()


def test_exports_are_decoded_and_keep_the_bytes(
    kstore: Kstore, kstore_broker: EphemeralBroker, registry: FakeRegistry, orders: list[bytes], tmp_path: Path
) -> None:
    values = [*orders, b"\0\0\0\1\0\xff", b"plain", None]
    with Log.open(tmp_path / "data") as log:
        for each in values:
            log.append(each, key=b"\xff" * 4)
    for kind in ("jsonl", "csv", "parquet"):
        options = ("--format", kind, "--schema-registry", registry.url, "--key-format", "int32")
        assert "has no schema 256" in kstore("log", "export", tmp_path / "data", "-o", tmp_path / kind, *options).err
    lines = list(map(json.loads, (tmp_path / "jsonl").read_text().splitlines()))
    assert [(each["key"], each["value"]) for each in lines[:3]] == [(-1, each) for each in ORDERS]
    table = read_table(tmp_path / "parquet").to_pylist()
    assert [each["value_bytes"] for each in table] == values
    for rows in (table, list(csv.DictReader((tmp_path / "csv").read_text("utf-8-sig").splitlines()))):
        assert [json.loads(each["value"]) for each in rows[:3]] == ORDERS
        assert (rows[1]["value_format"], rows[3]["value_schema_id"], rows[4]["value"]) == ("protobuf", "256", "plain")
    for kind, option in (("jsonl", "--json"), ("csv", "--input-format=csv")):
        kstore("produce", kind, "-f", tmp_path / kind, option, "-b", kstore_broker.bootstrap_servers)
        kstore_broker.assert_topic(kind, [TopicRecord(each, b"\xff" * 4) for each in values])


@pytest.mark.parametrize(
    ("schema", "value", "text"),
    [
        ('"bytes"', b"\xff", '"/w=="'),
        ('"double"', float("nan"), '"NaN"'),
        ('["null", "long"]', 2**62 + 1, str(2**62 + 1)),
    ],
)
def test_avro_without_a_record_becomes_json(registry: FakeRegistry, schema: str, value: object, text: str) -> None:
    assert decoded(avro_of(registry.url, schema, value), open_registry(registry.url)).text == text


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("shop/item.proto", '{"items":{"k":{"count":0}},"day":{"year":1,"month":0,"day":0}}'),
        ("other.proto", "shop/item.proto: File not found"),
        ("../item.proto", "'../item.proto' is not a relative path"),
    ],
)
def test_source_of_protobuf_is_compiled(registry: FakeRegistry, name: str, expected: str) -> None:
    client = SchemaRegistryClient({"url": registry.url})
    item = reference_to(
        client, name, Schema('syntax = "proto3"; message Item { optional int32 count = 1; }', "PROTOBUF")
    )
    source = """syntax = "proto3"; import "shop/item.proto"; import "google/type/date.proto";
        import "confluent/meta.proto"; message Cart { map<string, Item> items = 1; google.type.Date day = 2; }"""
    prefix = client.register_schema("cart", Schema(source, "PROTOBUF", [item])).to_bytes(5)
    content = decoded(prefix + bytes.fromhex("00 0a07 0a016b 12020800 12020801"), open_registry(registry.url))
    assert expected in (content.error or content.text)


def test_schema_may_be_named_in_a_header(registry: FakeRegistry) -> None:
    context, config = (
        SerializationContext("t", MessageField.VALUE, []),
        {"schema.id.serializer": header_schema_id_serializer},
    )
    data = AvroSerializer(SchemaRegistryClient({"url": registry.url}), '"long"', conf=config)(7, context)
    assert (
        Decoder("t", open_registry(registry.url)).decode(Record(0, 0, None, data, context.headers), "value").text == "7"
    )


def test_damaged_bytes_give_a_reason_or_valid_json(registry: FakeRegistry, orders: list[bytes]) -> None:
    opened = open_registry(registry.url)
    for data in orders:
        assert decoded(data + b"\xff", opened).error
        for end in range(5, len(data)):
            for damaged in (data[:end], data[:end] + b"\xfe" + data[end + 1 :]):
                content = decoded(damaged, opened)
                assert content.error or isinstance(json.loads(content.text), dict)


def test_registry_that_is_down_is_asked_again_later(registry: FakeRegistry, orders: list[bytes]) -> None:
    now_s = 0
    opened = Registry(registry.url, None, lambda: now_s)
    decoded(orders[0], opened)
    registry.is_down, registry.request_count = True, 0
    assert [decoded(each, opened).form for each in orders * 2] == ["avro", None, None] * 2
    assert f"{registry.url} sends no schemas" in decoded(orders[1], opened).error
    assert registry.request_count == 1
    registry.is_down, now_s = False, RETRY_S + 1
    assert [decoded(each, opened).form for each in orders] == ["avro", "protobuf", "json"]


def test_login_is_sent_and_never_shown(
    registry: FakeRegistry, orders: list[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    registry.login = "ann:p@ss"
    assert decoded(orders[0], open_registry(registry.url.replace("//", "//ann:p%40ss@"))).form == "avro"
    refused = decoded(orders[0], open_registry(registry.url.replace("//", "//ann:secret@")))
    assert refused.error == f"the schema registry {registry.url} refuses schema 2: HTTP 401, Unauthorized"
    monkeypatch.setenv("KSTORE_SCHEMA_REGISTRY_LOGIN", registry.login)
    assert decoded(orders[0], open_registry(registry.url)).form == "avro"


@pytest.mark.parametrize("url", ["ftp://127.0.0.1", "http://", "http://127.0.0.1:port"])
def test_wrong_url_is_named(kstore: Kstore, url: str) -> None:
    ran = kstore("consume", "t", "--schema-registry", url)
    assert (ran.status, f"{url!r} is not a URL" in ran.err) == (2, True)


@pytest.mark.parametrize(
    ("form", "data", "expected"),
    [
        ("json", b'{\r\n"a": 1.10}\n', '{"a": 1.10}'),
        ("json", b"[NaN]", "it is not JSON: it has NaN"),
        ("int64", b"\x7f" + b"\xff" * 7, str(2**63 - 1)),
        ("int32", b"abc", "an int32 has 4 bytes, not 3"),
        ("hex", b"a\xff", "61ff"),
    ],
)
def test_form_gives_a_text_or_a_reason(form: str, data: bytes, expected: str) -> None:
    content = decoded(data, None, form)
    assert (content.error or content.text) == expected


def test_avro_float_has_its_shortest_digits_and_a_double_all(registry: FakeRegistry) -> None:
    types = {"a": "float", "b": {"type": "array", "items": ["null", {"type": "float"}]}, "c": "double"}
    schema = {"type": "record", "name": "R", "fields": [{"name": name, "type": each} for name, each in types.items()]}
    value = {"a": 19.99, "b": [None, 0.1, 3.4028235e38], "c": 19.989999771118164}
    data = avro_of(registry.url, json.dumps(schema), value)
    assert json.loads(decoded(data, open_registry(registry.url)).text) == value


def logical(base: str, name: str, /, **more: object) -> dict[str, object]:
    return {"type": base, "logicalType": name, **more}


@pytest.mark.parametrize(
    ("kind", "stored", "shown"),
    [
        (logical("bytes", "decimal", precision=64, scale=127), (5 * 10**127).to_bytes(54), "5." + "0" * 127),
        (logical("bytes", "decimal", precision=4, scale=2), (1234567).to_bytes(3), "12345.67"),
        (logical("bytes", "decimal", scale=-2), b"\xff", "-100"),
        (logical("bytes", "decimal", scale=10**9), b"\xff", "/w=="),
        (logical("fixed", "decimal", name="F", size=1, precision=38), b"\7", "7"),
        (logical("fixed", "duration", name="F", size=12), b"\1\0\0\0" * 3, "P1M1DT0.001S"),
        (logical("long", "timestamp-millis"), -62135769600000, -62135769600000),
        (logical("long", "local-timestamp-micros"), 2**63 - 1, 2**63 - 1),
        (logical("int", "date"), 2**31 - 1, 2**31 - 1),
        (logical("int", "date"), -1, "1969-12-31"),
        (logical("int", "time-millis"), -1, -1),
        (logical("int", "time-millis"), 1000, "00:00:01"),
        (logical("long", "time-micros"), 86_400_000_000, 86_400_000_000),
        (logical("string", "uuid"), "", ""),
    ],
    ids=lambda each: f"{each!s:.20}",
)
def test_odd_avro_value_is_exact_or_keeps_its_base_type(kind: dict[str, object], stored: object, shown: object) -> None:
    schemaless_writer(data := BytesIO(), {"type": "array", "items": ["null", kind | {"logicalType": "none"}]}, [stored])
    read = avro_reader(json.dumps({"type": "array", "items": ["null", kind]}), ())
    assert json.loads(read(data.getvalue())) == [shown]


def test_avro_bytes_alone_have_no_length_and_a_string_may_have_any_bytes() -> None:
    assert avro_reader(json.dumps(logical("bytes", "decimal", precision=10)), ())(b"\2\7") == '"519"'
    assert avro_reader('{"type": "bytes", "connect.version": 1}', ())(b"\2\7") == '"Agc="'
    assert json.loads(avro_reader('"string"', ())(b"\4M\xfc")) == "M\\xfc"


def test_odd_protobuf_field_hides_no_other_and_no_type_is_taken_for_another(registry: FakeRegistry) -> None:
    source = """syntax = "proto3"; import "google/protobuf/any.proto"; import "google/protobuf/timestamp.proto";
        import "google/type/decimal.proto"; import "google/type/localized_text.proto";
        message Order {
          repeated .Order.TagsEntry tags = 1; google.protobuf.Any any = 2; google.protobuf.Timestamp at = 3;
          message TagsEntry { option map_entry = true; optional string key = 1; string value = 2; }
        }
        message Cart { map<string, int32> tags = 1; message A { string a = 1; } message B { int32 b = 1; } }"""
    prefix = SchemaRegistryClient({"url": registry.url}).register_schema("s", Schema(source, "PROTOBUF")).to_bytes(5)
    expected = {
        "00 0a06 0a0161 120162": '{"tags":{"a":"b"}}',
        "00 1206 0a0178 120101": '"any":{"type_url":"x","value":"AQ=="}',
        "00 1a08 08 80808080808001": f'"at":{{"seconds":"{2**42}","nanos":0}}',
        "00 0a06 0a01fc 1201fd 1a02 0801": r'{"tags":{"\\xfc":"\\xfd"},"at":"1970-01-01T00:00:01Z"}',
        "040200 0a05fc": "do not fit",
        "040200 0a0178": '{"a":"x"}',
        "040202 0a0178": '{"a":"x"}',
        "040202 0807": '{"b":7}',
        "040204 0807": '{"b":7}',
        "040202": "its type may be Cart.A or Cart.B",
    }
    opened = open_registry(registry.url)
    for data, text in expected.items():
        content = decoded(prefix + bytes.fromhex(data), opened)
        assert text in (content.error or content.text)


def test_schema_and_its_references_come_from_the_context_of_the_topic(
    registry: FakeRegistry, capsys: pytest.CaptureFixture[str]
) -> None:
    def row(field: str) -> dict[str, object]:
        return {"schema": json.dumps({"type": "record", "name": "Row", "fields": [{"name": field, "type": "long"}]})}

    def get(path: str, query: dict[str, str]) -> object:
        if (key := (unquote(path), query.get("subject"))) not in pages:
            raise SchemaRegistryError(404, 40403, "unknown")
        return pages[key]

    references = [{"name": "Row", "subject": "row", "version": 1}]
    pages = {
        ("contexts", None): [".", ".eu"],
        ("schemas/ids/1", None): row("customer"),
        ("schemas/ids/1", "t-value"): {"schema": '"Row"', "subject": ":.eu:t-value", "references": references},
        ("subjects/:.eu:row/versions/1", None): row("order"),
    }
    opened = open_registry(registry.url)
    opened._clients[None]._rest_client.get = get
    record, decoder = Record(0, 0, *[b"\0\0\0\0\1\x0e"] * 2), Decoder("t", opened)
    assert [decoder.decode(record, part).text for part in ("key", "value")] == ['{"customer":7}', '{"order":7}']
    letter = Record(0, 0, None, record.value, [("__dlq.errors.topic", b"t")])
    assert Decoder("dlq.t", opened).decode(letter, "value").text == '{"order":7}'
    (warning,) = capsys.readouterr().err.splitlines()
    assert "t-key has no schema 1" in warning
    pages["contexts", None] = ["."]
    assert Decoder("copy", opened).decode(record, "key").text == '{"customer":7}'
    assert not capsys.readouterr().err


@pytest.mark.parametrize("syntax", ["proto2", "proto3"])
def test_protobuf_string_may_have_any_bytes(registry: FakeRegistry, syntax: str) -> None:
    source = f'syntax = "{syntax}"; message M {{ optional string a = 1; optional bytes b = 2; }}'
    prefix = SchemaRegistryClient({"url": registry.url}).register_schema("s", Schema(source, "PROTOBUF")).to_bytes(5)
    content = decoded(prefix + bytes.fromhex("00 0a024dfc 1201fc"), open_registry(registry.url))
    assert json.loads(content.text) == {"a": "M\\xfc", "b": "/A=="}
