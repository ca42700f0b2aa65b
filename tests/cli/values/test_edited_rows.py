"""`kstore produce` writes the original bytes of a decoded row, so it must refuse a row that was edited."""

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from kstore import Log, Record
from kstore.cli.terminal.errors import UsageError
from kstore.cli.values.decoder import Decoder
from kstore.cli.values.json_lines import export_line
from kstore.cli.values.json_records import parse_record
from kstore.model import JsonObject
from kstore.testing import EphemeralBroker
from tests.cli.run import Kstore

FRAMED = (
    b'\0\0\0\0\7{"name": "M\xc3\xbcller;=1", "card": "secret", "price": 12.50, "count": 1.0, "id": 9007199254740993}'
)
ODD_VALUES = [
    b"",
    b"null",
    b'"12"',
    b"-1",
    b"007",
    b"'a",
    b"a;=1",
    b"a\r\nb\n",
    b"\0\x7f\xff",
    b" 1e5 ",
    b"\xe2\x80\xa8",
]


@pytest.fixture
def row() -> JsonObject:
    return json.loads(export_line(0, Record(0, 1, FRAMED, FRAMED), Decoder("t", None).decode))


@pytest.mark.parametrize(
    "edit",
    [
        lambda row: row["value"].update(card="xxx"),
        lambda row: row["key"].pop("card"),
        lambda row: row["value"].update(id=9007199254740992),
        lambda row: row.update(value=None),
        lambda row: row.pop("value"),
    ],
)
def test_edited_row_is_refused(row: JsonObject, edit: Callable[[JsonObject], object]) -> None:
    edit(row)
    with pytest.raises(UsageError, match="kstore cannot encode it"):
        parse_record(json.dumps(row), "line 1")


def test_reformatted_row_is_not_an_edit(row: JsonObject) -> None:
    row["value"]["count"] = 1
    assert parse_record(json.dumps(row, sort_keys=True), "line 1").value == FRAMED


def test_both_ways_out_work(row: JsonObject) -> None:
    row["value"] = {"card": "xxx"}
    row["key"] = "edited"
    del row["value_base64"], row["key_checksum"]
    assert parse_record(json.dumps(row), "line 1")[:2] == (FRAMED, b'{"card":"xxx"}')


@pytest.mark.parametrize("form", ["json", "text", "hex"])
@pytest.mark.parametrize(("kind", "option"), [("jsonl", "--json"), ("csv", "--input-format=csv")])
def test_export_returns_unless_it_is_redacted(
    kstore: Kstore, kstore_broker: EphemeralBroker, tmp_path: Path, form: str, kind: str, option: str
) -> None:
    values, file = [b'{"card": "secret"}', FRAMED, *ODD_VALUES], tmp_path / f"export.{kind}"
    with Log.open(tmp_path / "data", durable=False) as log:
        log.extend(values)
    assert kstore("log", "export", tmp_path / "data", "-o", file, "--value-format", form).status == 0
    produce = ("produce", "t", "-f", file, option, "-b", kstore_broker.bootstrap_servers)
    assert (ran := kstore(*produce)).status == 0, ran.err
    file.write_bytes(file.read_bytes().replace(b"secret", b"xxx").replace(b"secret".hex().encode(), b"00"))
    ran = kstore(*produce)
    assert (ran.status, '"value" was changed' in ran.err) == (2, True)
    assert [each.value for each in kstore_broker.read("t")] == values
