"""Reassignment files of Kafka's tool are read in each encoding that editors use."""

import json
from pathlib import Path

import pytest

from kstore.cli.commands.topics.reassign import read_file
from kstore.cli.terminal.errors import UsageError

PLAN = {"version": 1, "partitions": [{"topic": "orders", "partition": 1, "replicas": [2, 1], "log_dirs": ["any"]}]}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le"])
def test_reassignment_file_in_each_encoding(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "plan.json").write_bytes(json.dumps(PLAN, indent=1).replace("\n", "\r\n").encode(encoding))
    assert read_file(str(tmp_path / "plan.json")) == {("orders", 1): [2, 1]}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (b"", "not a reassignment file"),
        (b"[]", "not a reassignment file"),
        (b'{"partitions": [{"topic": "t", "partition": 1.5, "replicas": []}]}', "1.5 is not a whole number"),
        (b'{"partitions": [{"topic": "t", "partition": Infinity, "replicas": []}]}', "infinity"),
        (b'{"partitions": []}', "has no partitions"),
        (b'{"partitions": "\xe9"}', "line 1 is not UTF-8; save the file as UTF-8"),
    ],
)
def test_error_names_an_invalid_reassignment_file(tmp_path: Path, text: bytes, expected: str) -> None:
    (tmp_path / "plan.json").write_bytes(text)
    with pytest.raises(UsageError, match=f"plan.json: .*{expected}"):
        read_file(str(tmp_path / "plan.json"))
