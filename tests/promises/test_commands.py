"""Scripts written for the last release get the same exit statuses, and find all fields of the JSON output.

RECORD=X.Y .venv/bin/pytest tests/promises/test_commands.py -m extended     writes commands-X.Y.json
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.run import Kstore
from tests.cli.statuses.scene import Scene
from tests.cli.statuses.test_statuses import PROGRAMS, TIMEOUT_S
from tests.promises.commands import CASES, Case, facts_of, without_implied
from tests.promises.records import HERE, PROMISED


@pytest.fixture
def scene(
    request: pytest.FixtureRequest, capfd: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Scene]:
    monkeypatch.chdir(tmp_path)
    with Scene(request, Kstore(capfd)) as scene:
        yield scene


def run(case: Case, scene: Scene) -> set[str]:
    program, *words = case.words.format_map(scene).split()
    command = [sys.executable, *PROGRAMS[program], *words]
    ended = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert "Traceback" not in ended.stderr, ended.stderr
    return facts_of(ended.returncode, ended.stdout if case.prints_json else "")


def record(release: str, name: str, facts: set[str]) -> None:
    file = HERE / f"commands-{release}.json"
    recorded = json.loads(file.read_text()) if file.exists() else {}
    file.write_text(json.dumps(recorded | {name: without_implied(facts)}, indent=1, sort_keys=True) + "\n")


@pytest.mark.extended
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=[pytest.mark.kafka] if case.needs_java else []) for name, case in CASES.items()]
)
def test_command_keeps_its_exit_status_and_its_fields(scene: Scene, name: str) -> None:
    case, promised = CASES[name], set(PROMISED["commands"].get(name, ()))
    if case.prepare is not None:
        case.prepare(scene)
    facts = run(case, scene)
    assert not promised - facts, f"instead it has {without_implied(facts - promised)}"
    if release := os.environ.get("RECORD"):
        record(release, name, facts)


def test_each_case_is_recorded_and_none_is_removed() -> None:
    assert PROMISED["commands"].keys() == CASES.keys()


@pytest.mark.parametrize(
    ("status", "row", "is_kept"),
    [
        (3, {"rows": [{"state": "offline", "size": 2.5, "rack": "a", "new": 1}]}, True),
        (4, {"rows": [{"state": "offline", "size": 1, "rack": None}]}, False),
        (3, {"rows": [{"state": "down", "size": 1, "rack": None}]}, False),
        (3, {"rows": [{"state": "offline", "size": "1", "rack": None}]}, False),
        (3, {"rows": [{"state": "offline", "size": 1}]}, False),
    ],
)
def test_changes_that_break_scripts_are_found(status: int, row: object, is_kept: bool) -> None:
    promised = without_implied(facts_of(3, '{"rows": [{"state": "offline", "size": 1, "rack": null}]}'))
    assert facts_of(status, json.dumps(row)).issuperset(promised) == is_kept
