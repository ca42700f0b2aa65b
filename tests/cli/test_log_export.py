"""`kstore log export` writes Parquet, CSV and JSON Lines."""

import csv
import io
import json
import os
import shlex
import stat
from base64 import b64decode

import pyarrow as pa
import pyarrow.parquet
import pytest

from kstore import Log, LogStore, ManualClock
from kstore.cli.values.json_records import parse_record
from tests.embedded.logs import NOW, fill, first_segment, flip
from tests.embedded.reading.test_isolation import Transactions


@pytest.fixture
def data(tmp_path):
    with LogStore.open(tmp_path / "data", clock=ManualClock(NOW)) as store:
        store.create("orders", partitions=2)
        store.create("other")
        store.log("orders", 0).append("값", key=b"\xff", headers={"h": "1"})
        store.log("orders", 0).append(None, key="", timestamp_ms=NOW + 1000)
        fill(store.log("orders", 1), 3)
    return tmp_path / "data"


def csv_rows(path):
    with path.open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def test_parquet_has_the_scan(kstore, data, tmp_path):
    ran = kstore("log", "export", data, "--topic", "orders", "-o", tmp_path / "orders.parquet")
    assert (ran.status, ran.err) == (0, f"5 records written to {tmp_path}/orders.parquet\n")
    expected = pa.table(LogStore.open(data, readonly=True).scan("orders"))
    assert pyarrow.parquet.read_table(tmp_path / "orders.parquet").to_pylist() == expected.to_pylist()


def test_json_lines_can_be_produced_again(kstore, data):
    lines = kstore("log", "export", data / "orders-0").out.splitlines()
    assert [parse_record(line, "")[:5] for line in lines] == [
        (b"\xff", "값".encode(), [("h", b"1")], 0, NOW),
        (b"", None, [], 0, NOW + 1000),
    ]


def test_csv_tells_null_from_empty_and_bytes_from_text(kstore, data, tmp_path):
    kstore("log", "export", data / "orders-0", "-o", tmp_path / "out.CSV")
    assert (tmp_path / "out.CSV").read_bytes().decode().split("\r\n") == [
        "\ufeffpartition,offset,timestamp,key,value,headers,key_base64,value_base64",
        '0,0,2023-11-14T22:13:20.000Z,,"값","[{""key"":""h"",""value"":""1""}]","/w==",',
        '0,1,2023-11-14T22:13:21.000Z,"",,,,',
        "",
    ]


def test_csv_text_stays_text_in_a_spreadsheet(kstore, tmp_path):
    guarded = ["=1+1", "+49 30", "-2", "@SUM(A1)", " =1", "\t=1", "\ra", "'quoted", "007", "1" * 16, "1e5"]
    guarded += ["1.10", "00.50", "1.0", ".5", "5.", "1,10", "0.1234567890123456789", "12345678901234.5678", "1/2", " 7"]
    guarded += ["2024-05-01", "2024-05-01T12:00:00", "true", "FALSE", " True ", "Wahr", "#N/A", "¥5", "5 €"]
    guarded += ["Jan 5", "5-Jan", "MARCH1", "SEPT2", "Monday, May 5, 2024", "5. Dezember", "12:30 PM", "3am", "9 a"]
    plain = ["a=b", 'say "hi", twice', "two\nlines", "42", "0", "0.5", "19.99", "a;b;5;c", "v1.10", "...", "1" * 15]
    plain += ["May", "true story", "order-1", "market 5", "a1", "5 apples", "5 marks", "amp 3"]
    with Log.open(tmp_path / "log") as log:
        log.extend([*guarded, *plain, b"\x1b[2J", b"\xf8\x00"])
    kstore("log", "export", tmp_path / "log", "-o", tmp_path / "out.csv")
    *texts, controls, binary = csv_rows(tmp_path / "out.csv")
    assert [row["value"] for row in texts] == [f"'{text}" for text in guarded] + plain
    assert (b64decode(controls["value_base64"]), binary["value_base64"]) == (b"\x1b[2J", "'+AA=")


@pytest.mark.parametrize("options", [[], ["--value-format", "text"], ["--value-format", "json"]], ids=str)
def test_csv_has_no_formula_in_a_spreadsheet_that_splits_at_semicolons(kstore, tmp_path, options):
    texts = ["a;=1+1;b", "a\n=1+1", "\r=1", 'a;"=1"', "a; +1", "a;\t@b", "a;007;b", "a\r\n1.10\r\n", '["a;-1"]']
    texts += ["a;true;b", "a;Jan 5;b"]
    with Log.open(tmp_path / "log") as log:
        for text in texts:
            log.append(text, key=text, headers={text: text})
    kstore("log", "export", tmp_path / "log", "-o", tmp_path / "out.csv", *options)
    content = (tmp_path / "out.csv").read_bytes().decode("utf-8-sig")
    cells = [cell.strip() for row in csv.reader(io.StringIO(content, newline=""), delimiter=";") for cell in row]
    assert [cell for cell in cells if cell.startswith(tuple("=+-@")) or cell in ("007", "1.10")] == []
    for text, row in zip(texts, csv_rows(tmp_path / "out.csv"), strict=True):
        assert [b64decode(row[f"{part}_base64"]).decode() for part in ("key", "value")] == [text, text]
        assert json.loads(row["headers"]) == [{"key": text, "value": text}]
        assert row["value"] == "" or json.loads(row["value"]) == json.loads(text)


def test_new_file_is_closed_to_other_users(kstore, data, tmp_path):
    assert kstore("log", "export", data / "orders-0", "-o", tmp_path / "out.csv").status == 0
    assert not (tmp_path / "out.csv").stat().st_mode & stat.S_IRWXO


@pytest.mark.parametrize("mode", [0o600, 0o664, 0o400])
def test_replaced_file_keeps_its_mode_and_its_owner(kstore, data, tmp_path, mode):
    (file := tmp_path / "out.csv").touch()
    file.chmod(mode)
    owner = (1234, 5678) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    os.chown(file, *owner)
    (link := tmp_path / "link.csv").symlink_to(file)
    assert kstore("log", "export", data / "orders-0", "-o", link).status == 0
    found = file.stat()
    assert (stat.S_IMODE(found.st_mode), found.st_uid, found.st_gid, len(csv_rows(file))) == (mode, *owner, 2)


@pytest.mark.parametrize(
    ("selection", "expected"),
    [
        (["-p", "1", "--from", "1"], [(1, 1), (1, 2)]),
        (["--from", "-1"], [(0, 1), (1, 2)]),
        (["--until", "1"], [(0, 0), (1, 0)]),
        (["--from", "2023-11-14T22:13:21"], [(0, 1)]),
        (["-p", "0", "--until", "2023-11-14T22:13:21Z"], [(0, 0)]),
    ],
)
def test_selection(kstore, data, selection, expected):
    rows = kstore("log", "export", data, "--topic", "orders", *selection).rows
    assert [(row["partition"], row["offset"]) for row in rows] == expected


def test_aborted_records_need_a_flag(kstore, tmp_path):
    with Log.open(tmp_path) as log:
        transactions = Transactions(log)
        transactions.write(7)
        transactions.end(7, commit=False)
    assert [len(kstore("log", "export", tmp_path, *flag).rows) for flag in ([], ["--uncommitted"])] == [0, 1]


@pytest.mark.parametrize(
    ("path", "options", "message"),
    [
        ("data", [], "has several topics, so name one with --topic: orders, other"),
        ("data", ["--topic", "order"], "has no topic 'order'; it has orders, other"),
        ("data/orders-0", ["-p", "1"], "has no partition 1 of 'orders'; it has 0"),
        ("data/orders-0", ["-o", "out.xlsx"], "out.xlsx does not end with .parquet"),
        ("missing", [], "missing: No such file or directory"),
        (".", [], "is neither a log directory nor the directory of a partition"),
    ],
)
def test_wrong_arguments(kstore, data, path, options, message):
    ran = kstore("log", "export", data.parent / path, *options)
    assert (ran.status, ran.out) == (2, "")
    assert message in ran.err


@pytest.mark.parametrize("name", ["out.parquet", "out.csv", "out.jsonl"])
def test_damage_fails_and_keeps_the_old_file(kstore, data, tmp_path, name):
    flip(first_segment(Log.open(data / "orders-1", readonly=True)), 140)
    (tmp_path / name).write_text("old")
    ran = kstore("log", "export", data, "--topic", "orders", "-o", tmp_path / name)
    assert (ran.status, (tmp_path / name).read_text()) == (1, "old")
    assert "stored CRC" in ran.err
    assert {each.name for each in tmp_path.iterdir()} == {"data", name}


def test_export_over_a_lost_segment_fails_and_names_its_parts(kstore, tmp_path):
    with Log.open(tmp_path / "data", segment_bytes=1000) as log:
        for _ in range(4):
            log.append(b"x" * 900)
    for file in tmp_path.glob(f"data/log-0/{2:020}.*"):
        file.unlink()
    ran = kstore("log", "export", tmp_path / "data", "-o", tmp_path / "out.csv")
    assert (ran.status, "--until 2 and --from 3" in ran.err, (tmp_path / "out.csv").exists()) == (1, True, False)
    parts = [kstore("log", "export", tmp_path / "data", part) for part in ("--until=2", "--from=3")]
    assert [(each.status, len(each.rows)) for each in parts] == [(0, 2), (0, 1)]


@pytest.mark.parametrize("command", ["export", "verify", "dump"])
def test_address_of_a_continuous_backup_leads_to_its_restore(kstore, data, tmp_path, command):
    address = f"file://{tmp_path}/copy"
    assert kstore("log", "backup", data, address).status == 0
    ran = kstore("log", command, address, "--topic", "orders")
    assert (ran.status, "is a continuous backup" in ran.err) == (2, True)
    _, *advised = shlex.split(ran.err.split("`")[1].replace("DIR", f"{tmp_path}/restored"))
    assert kstore(*advised).status == 0
    assert len(kstore("log", "export", tmp_path / "restored", "--topic", "orders").rows) == 5
