"""Reassignment files of Kafka's tool with their log directories, in each encoding that editors use."""

import json
from pathlib import Path

import pytest

from kstore.cli.moves.plan_file import read_file
from kstore.cli.terminal.errors import UsageError
from tests.cli.run import Kstore, Ran
from tests.fix_kstore import StartKstore

PLAN = {"version": 1, "partitions": [{"topic": "orders", "partition": 1, "replicas": [2, 1], "log_dirs": ["any"]}]}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_reassignment_file_in_each_encoding(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "plan.json").write_bytes(json.dumps(PLAN, indent=1).replace("\n", "\r\n").encode(encoding))
    assert read_file(str(tmp_path / "plan.json"))["orders", 1].replicas == [2, 1]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b"", "not a reassignment file"),
        (b"[]", "not a reassignment file"),
        (b'{"partitions": [{"topic": "t", "partition": 1.5, "replicas": []}]}', "1.5 is not a whole number"),
        (b'{"partitions": [{"topic": "t", "partition": Infinity, "replicas": []}]}', "Infinity is not a whole number"),
        (b'{"partitions": []}', "has no partitions"),
        (b'{"partitions": "\xe9"}', "line 1 is not UTF-8; save the file as UTF-8"),
    ],
)
def test_error_names_an_invalid_reassignment_file(tmp_path: Path, text: bytes, expected: str) -> None:
    (tmp_path / "plan.json").write_bytes(text)
    with pytest.raises(UsageError, match=f"plan.json: .*{expected}"):
        read_file(str(tmp_path / "plan.json"))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, ": orders-1 is named twice, first in partitions[0]"),
        ({"topic": None}, ": topic is missing"),
        ({"replicas": "12"}, '.replicas: "12" is not a list'),
        ({"replicas": [1, 1]}, ".replicas: [1, 1] is not a list of distinct"),
        ({"log_dirs": ["/a"]}, '.log_dirs: ["/a"] is not a list with one entry for each of [2, 1]'),
        ({"log_dirs": ["any", "a"]}, '.log_dirs: "a" is neither an absolute path'),
    ],
)
def test_error_names_the_entry(tmp_path: Path, change: dict[str, object], expected: str) -> None:
    (first,) = PLAN["partitions"]
    (tmp_path / "plan.json").write_text(json.dumps({"partitions": [first, first | change]}))
    with pytest.raises(UsageError) as raised:
        read_file(str(tmp_path / "plan.json"))
    assert f"plan.json: partitions[1]{expected}" in str(raised.value)


def test_replica_moves_to_its_log_directory(kstore: Kstore, start_kstore: StartKstore, tmp_path: Path) -> None:
    def reassign(*arguments: object) -> Ran:
        return kstore("topics", "reassign", *arguments, "--json", "-b", server.bootstrap)

    def move(directory: Path, *arguments: object, partition: int = 0) -> Ran:
        entry = {"topic": "t", "partition": partition, "replicas": [1], "log_dirs": [f"{directory}/"]}
        (tmp_path / "plan.json").write_text(json.dumps({"partitions": [entry]}))
        return reassign("--file", tmp_path / "plan.json", *arguments)

    server = start_kstore(tmp_path / "a", overrides={"log.dirs": f"{tmp_path}/a,{tmp_path}/b"})
    (tmp_path / "lines").write_text(("x" * 500_000 + "\n") * 30)
    kstore("produce", "t", "-f", tmp_path / "lines", "-b", server.bootstrap)
    target, source = sorted((tmp_path / name for name in "ab"), key=lambda each: (each / "t-0").exists())
    row = {"topic": "t", "partition": 0, "broker": 1, "log_dir": str(source), "new_log_dir": str(target)}
    assert "partitions[0].log_dirs: broker 1 has no log directory /c; it has" in move(Path("/c"), "--execute").err
    assert "partitions[0]: t has no partition 7" in move(target, partition=7).err
    assert (move(source).rows, move(target).rows) == ([], [row | {"executed": False}])
    entry = {"topic": "t", "partition": 0, "replicas": [1, 9], "log_dirs": [str(target), "any"]}
    (tmp_path / "plan.json").write_text(json.dumps({"partitions": [entry]}))
    for options in ((), ("--execute",)):
        refused = reassign("--file", tmp_path / "plan.json", *options)
        assert "partitions[0].replicas: t-0: " in refused.err
        assert (refused.status, list(target.glob("t-0*"))) == (1, [])
        assert not any(each["executed"] for each in refused.rows)
    assert "still being moved" in move(target, "--execute", "--throttle", "1kB", "--wait", 0).err
    assert [reassign(option).rows for option in ("--list", "--cancel", "--list")] == [[row], [row], []]
    assert reassign("--unthrottle").status == 0
    assert move(target, "--execute", "--wait", 120).status == 0
    assert [(each / "t-0").exists() for each in (source, target)] == [False, True]
