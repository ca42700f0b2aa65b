"""The script that moves leaders before a restart, with a fake command `kstore`."""

import json
import subprocess
import sys
from pathlib import Path

SCRIPT = Path(__file__).parents[2] / "deploy/ansible/roles/kstore/files/move_leaders.py"

FAKE = """#!/bin/sh
case "$*" in
    "topics list"*) echo '{"topic": "t"}' ;;
    "topics describe"*) cat described ;;
    *--list*) echo '{"topic": "t", "partition": 2}' ;;
    *--execute*) cat > plan ;;
esac
"""


def move(directory: Path, direction: str, *replicas: list[int]) -> dict[int, list[int]]:
    """The new replicas that the script asks for, for broker 1. Partition 2 is being reassigned."""
    partitions = [{"partition": number, "leader": each[0], "replicas": each} for number, each in enumerate(replicas)]
    (directory / "described").write_text(json.dumps({"topic": "t", "partitions": partitions}))
    (directory / "plan").write_text('{"partitions": []}')
    (directory / "kstore").write_text(FAKE)
    (directory / "kstore").chmod(0o755)
    command = [sys.executable, SCRIPT, "./kstore", "unused", "1", direction, "1", "moved"]
    subprocess.run(command, cwd=directory, check=True)
    return {each["partition"]: each["replicas"] for each in json.loads((directory / "plan").read_text())["partitions"]}


def test_order_is_restored_after_an_interrupted_run(tmp_path: Path) -> None:
    assert move(tmp_path, "away", [1, 3, 2], [2, 3, 1]) == {0: [3, 2, 1]}
    assert move(tmp_path, "away", [3, 2, 1], [2, 3, 1]) == {}
    assert move(tmp_path, "back", [3, 2, 1], [2, 3, 1]) == {0: [1, 3, 2]}
    assert not (tmp_path / "moved").exists()


def test_reassignments_of_the_operator_are_kept(tmp_path: Path) -> None:
    assert move(tmp_path, "away", [1, 2], [1, 3], [1, 2, 4]) == {0: [2, 1], 1: [3, 1]}
    assert move(tmp_path, "back", [4, 2]) == {0: [4, 2]}
