"""`kstore log verify` prints the findings of the library. `tests/operations/verifying` tests the checks themselves."""

import re
from pathlib import Path

import pytest

import kstore as library
from kstore.operations.verifying.findings import CHANGED
from kstore.operations.verifying.partition_check import PartitionCheck
from tests.cli.run import Kstore, Ran
from tests.log.build import batch
from tests.operations.verifying.test_checks import DAMAGE, rewrite, segments, write_directory


def codes(ran: Ran, severity: str = "damage") -> list[str]:
    return [row["code"] for row in ran.rows if row["type"] == "finding" and row["severity"] == severity]


def verify(kstore: Kstore, *paths: object) -> Ran:
    return kstore("log", "verify", *paths, "--json")


@pytest.fixture
def data(tmp_path: Path) -> Path:
    return write_directory(tmp_path / "data")


def test_intact_partition_gives_one_line(kstore: Kstore, data: Path) -> None:
    assert kstore("log", "verify", data / "topic-0").out.startswith("sound: 1 partition, ")
    (summary,) = verify(kstore, data).rows
    assert (summary["segments"], summary["bytes"]) == (
        len(segments(data)),
        sum(f.stat().st_size for f in segments(data)),
    )


@pytest.mark.parametrize("name", DAMAGE)
def test_command_prints_the_findings_of_the_library(kstore: Kstore, data: Path, name: str) -> None:
    code, spoil = DAMAGE[name]
    spoil(data)
    ran = verify(kstore, data)
    assert ran.status == 1
    assert [{"position": None} | row for row in ran.rows_of("finding")] == [
        {"type": "finding", **each._asdict()} for each in library.verify(data)
    ]
    text = kstore("log", "verify", data).out
    assert f"DAMAGE [{code}] " in text
    assert re.search(r"^[1-9]\d* DAMAGED", text, re.MULTILINE)


def test_notice_fails_only_with_strict(kstore: Kstore, tmp_path: Path) -> None:
    with library.Log.open(tmp_path / "events") as log:
        log.append("value")
    assert kstore("log", "verify", tmp_path / "events", "--strict").status == 0
    (tmp_path / "events" / "notes.txt").touch()
    assert kstore("log", "verify", tmp_path / "events").status == 0
    assert kstore("log", "verify", tmp_path / "events", "--strict").status == 1


def test_segment_that_could_not_be_checked_is_no_success(
    kstore: Kstore, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PartitionCheck, "run", lambda check: check.findings.note("0.log", CHANGED, "was replaced"))
    ran = kstore("log", "verify", data / "topic-0")
    assert (ran.status, ran.out.splitlines()[-1].partition(":")[0]) == (1, "INCOMPLETE, 1 notice")


def test_text_output_shortens_many_findings(kstore: Kstore, data: Path) -> None:
    rewrite(
        segments(data)[0],
        lambda c: c.__setitem__(slice(None), b"".join(bytes(batch(base_offset=0)) for _ in range(50))),
    )
    text = kstore("log", "verify", data).out
    assert text.count("[offsets]") == 11
    assert "and 39 more" in text
    assert len([code for code in codes(verify(kstore, data)) if code == "offsets"]) == 49


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["/no/such/place"], "/no/such/place: there is no such directory"),
        (["."], ".: not a log directory; give a directory from log.dirs"),
        ([__file__], "is a file; give its partition's directory"),
        ([], "DIR"),
    ],
)
def test_unreadable_path_gives_one_line(
    kstore: Kstore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: list[str], expected: str
) -> None:
    monkeypatch.chdir(tmp_path)
    ran = kstore("log", "verify", *arguments)
    assert (ran.status, ran.out) == (2, "")
    assert expected in ran.err
    assert len(ran.err.splitlines()) == 1


def test_read_error_is_not_damage(kstore: Kstore, data: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*arguments: object) -> None:
        raise OSError(5, "Input/output error", str(segments(data)[0]))

    monkeypatch.setattr("kstore.operations.verifying.segment_check.walk", refuse)
    ran = kstore("log", "verify", data)
    assert ran.status == 2
    assert ran.err == f"kstore: {segments(data)[0]}: Input/output error\n"
