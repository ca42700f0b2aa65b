"""Programs, scripts and dashboards that follow the user docs of the last release find all that they use."""

from collections.abc import Sequence
from functools import cache
from typing import Any

import pytest

from tests.judge.home import REPOSITORY
from tests.promises.records import PROMISED
from tests.promises.surface import describe

pytestmark = pytest.mark.extended

RECORDED = PROMISED["surface"]
NAMES = [(module, name) for module in ("library", "testing") for name in RECORDED[module]]


@pytest.fixture(scope="module")
def surface() -> Any:
    return today()


@cache
def today() -> Any:
    return describe(REPOSITORY)


def fault_of(recorded: Any, found: Any) -> str | None:
    """Why a call that worked may not work any more. Parameters are (name, kind, whether it may be left out)."""
    if recorded is None or not isinstance(recorded, list):
        return None if recorded == found or recorded is None else f"was {recorded}, is {found}"
    if not isinstance(found, list):
        return f"was a function, is {found}"
    by_name = {name: (kind, may_miss) for name, kind, may_miss in found}
    for name, kind, may_miss in recorded:
        if name not in by_name:
            return f"parameter {name} is gone"
        new_kind, new_may_miss = by_name[name]
        if new_kind != kind and not (kind == "KEYWORD_ONLY" and new_kind == "POSITIONAL_OR_KEYWORD"):
            return f"parameter {name} was {kind}, is {new_kind}"
        if may_miss and not new_may_miss:
            return f"parameter {name} has become necessary"
    if positional(found)[: len(positional(recorded))] != positional(recorded):
        return f"positional parameters were {positional(recorded)}, are {positional(found)}"
    known = {name for name, _, _ in recorded}
    added = [
        name for name, kind, may_miss in found if name not in known and not may_miss and not kind.startswith("VAR")
    ]
    return f"new parameters {added} are necessary" if added else None


def positional(parameters: Sequence[Any]) -> list[str]:
    return [name for name, kind, _ in parameters if kind.startswith("POSITIONAL")]


@pytest.mark.parametrize(
    ("recorded", "found", "is_fine"),
    [
        ([["a", "KEYWORD_ONLY", False]], [["a", "KEYWORD_ONLY", True], ["b", "KEYWORD_ONLY", True]], True),
        ([["a", "KEYWORD_ONLY", True]], [["a", "KEYWORD_ONLY", False]], False),
        ([["a", "POSITIONAL_OR_KEYWORD", True]], [["a", "KEYWORD_ONLY", True]], False),
        ([], [["a", "POSITIONAL_OR_KEYWORD", False]], False),
        ([["a", "KEYWORD_ONLY", True]], [], False),
        ("value", [], False),
    ],
)
def test_changes_that_break_calls_are_found(recorded: Any, found: Any, is_fine: bool) -> None:
    assert (fault_of(recorded, found) is None) == is_fine


@pytest.mark.parametrize(("module", "name"), NAMES)
def test_library_takes_the_same_calls(surface: Any, module: str, name: str) -> None:
    recorded, found = RECORDED[module][name], surface[module].get(name)
    if not isinstance(recorded, dict):
        assert fault_of(recorded, found) is None
        return
    assert found is not None, f"{name} is gone"
    faults = {
        member: fault
        for member, parameters in recorded.items()
        if (fault := fault_of(parameters, found.get(member, "gone")))
    }
    assert not faults


def test_commands_take_the_same_flags(surface: Any) -> None:
    assert not set(RECORDED["kstore-server"]) - set(surface["kstore-server"])
    for command, flags in RECORDED["kstore"].items():
        assert not set(flags) - set(surface["kstore"].get(command, ())), command


def test_configuration_keys_are_known(surface: Any) -> None:
    for kind in ("broker_keys", "topic_keys"):
        assert not set(RECORDED[kind]) - set(surface[kind])


def test_metrics_have_the_same_names_and_labels(surface: Any) -> None:
    found = surface["metrics"]
    changed = {
        name: labels for name, labels in RECORDED["metrics"].items() if not set(labels) <= set(found.get(name, ()))
    }
    assert not changed
    assert not set(RECORDED["metrics"]) - set(found)


def test_api_versions_are_served(surface: Any) -> None:
    for key, (lowest, highest) in RECORDED["api_versions"].items():
        found = surface["api_versions"][key]
        assert found[0] <= lowest, key
        assert found[1] >= highest, key


def test_pytest_plugin_has_the_same_fixtures_and_options(surface: Any) -> None:
    assert "kstore_broker" in RECORDED["pytest"]
    assert not set(RECORDED["pytest"]) - set(surface["pytest"])
