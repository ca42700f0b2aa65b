"""Every promise of docs/reference/promises.md has tests in tests/guarantees.md, and these tests exist."""

import ast
import re
from functools import cache
from pathlib import Path

TESTS = Path(__file__).parents[1]
PROMISES = (TESTS.parent / "docs/reference/promises.md").read_text()
GUARANTEES = (TESTS.parent / "docs/guarantees.md").read_text()
TEXT = (TESTS / "guarantees.md").read_text()
REFERENCE = re.compile(r"`([\w/]*(?:\.py)?)::([\w.-]+)`")
CHECKER = "chaos/checker.py"


def references(text: str) -> list[tuple[str, str]]:
    """File and name of each; one without a file is in the file of the one before."""
    found = []
    for line in text.splitlines():
        file = ""
        for path, name in REFERENCE.findall(line):
            file = path or file
            found.append((file, name))
    return found


@cache
def names_in(file: str) -> frozenset[str]:
    """Functions, and classes with their methods; of the checker also the anomalies that it finds."""
    source = (TESTS / file).read_text()
    found = set()
    for node in ast.parse(source).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found.add(node.name)
        if isinstance(node, ast.ClassDef):
            found |= {f"{node.name}.{each.name}" for each in node.body if isinstance(each, ast.FunctionDef)}
            found |= {f"{node.name}.{each.name}" for each in node.body if isinstance(each, ast.AsyncFunctionDef)}
    return frozenset(found | (anomalies() if file == CHECKER else set()))


def anomalies() -> set[str]:
    """The names of the anomalies in the table of the checker's docstring."""
    head = ast.get_docstring(ast.parse((TESTS / CHECKER).read_text())) or ""
    return set(re.findall(r"^    ([a-z-]+) {2,}", head, re.MULTILINE)) | set(re.findall(r"\bint-[a-z-]+", head))


def test_named_tests_exist() -> None:
    found = references(TEXT)
    assert len(found) > 80
    for file, name in found:
        assert (TESTS / file).is_file(), f"{file}::{name}"
        assert name in names_in(file), f"{file}::{name}"


def test_every_promise_has_tests() -> None:
    promised = re.findall(r"^\| (\d+\.\d+) \| .+ \|$", PROMISES, re.MULTILINE)
    rows = re.findall(r"^\| (\d+\.\d+) \| (.+) \|$", TEXT, re.MULTILINE)
    assert len(promised) > 25
    assert [number for number, _ in rows] == promised
    assert [number for number, tests in rows if not references(tests)] == []


def is_in_make_test(file: str, name: str) -> bool:
    """False if the test or its file is marked for a longer target. The checkers run in `make test`."""
    for node in ast.parse((TESTS / file).read_text()).body:
        marks = node.decorator_list if isinstance(node, ast.FunctionDef) and node.name == name else []
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "pytestmark":
            marks = node.value.elts if isinstance(node.value, ast.List) else [node.value]
        if {"pytest.mark.slow", "pytest.mark.extended"} & set(map(ast.unparse, marks)):
            return False
    return True


def test_make_test_checks_every_promise() -> None:
    rows = re.findall(r"^\| (\d+\.\d+) \| (.+) \|$", TEXT, re.MULTILINE)
    assert [number for number, tests in rows if not any(is_in_make_test(*each) for each in references(tests))] == []


def test_promises_are_numbered_without_gaps() -> None:
    sections: dict[str, list[int]] = {}
    for section, place in re.findall(r"^\| (\d+)\.(\d+) \|", PROMISES, re.MULTILINE):
        sections.setdefault(section, []).append(int(place))
    assert all(places == list(range(1, len(places) + 1)) for places in sections.values())


def test_every_anomaly_belongs_to_a_promise() -> None:
    assert len(anomalies()) > 10
    assert anomalies() == {name for file, name in references(TEXT) if file == CHECKER}


def test_numbers_in_the_text_are_promises() -> None:
    numbers = set(re.findall(r"^\| (\d+\.\d+) \|", PROMISES, re.MULTILINE))
    assert set(re.findall(r"\((\d+\.\d+)\)", PROMISES + GUARANTEES)) <= numbers


def test_the_guarantees_have_at_most_1800_words() -> None:
    assert len(GUARANTEES.split()) <= 1800
