"""The tables of the manual that docs/generate.py writes are those of today's code."""

import os
import re
import subprocess
import sys
from importlib import import_module

import griffe
import pytest

from docs import commands, generate, reference

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("name", generate.PAGES)
def test_page_is_up_to_date(name: str) -> None:
    page = (generate.FOLDER / name).read_text()
    assert page == generate.with_new_tables(page), f"docs/reference/{name} is out of date: run `make docs`"


def test_every_table_is_on_one_page() -> None:
    text = "".join((generate.FOLDER / name).read_text() for name in generate.PAGES)
    assert sorted(place[1] for place in generate.PLACE.findall(text)) == sorted(generate.TABLES)


def test_table_of_speed_needs_the_worst_load(monkeypatch: pytest.MonkeyPatch) -> None:
    comparisons = generate.default_comparisons() | {"a slow load": generate.Comparison("9 ms", "1 ms", "9.00")}
    monkeypatch.setattr(generate, "default_comparisons", lambda: comparisons)
    with pytest.raises(KeyError, match="a slow load"):
        generate.speed()


def test_reference_is_up_to_date() -> None:
    for name in reference.PAGES:
        assert (reference.FOLDER / name).read_text() == reference.page(name), f"docs/reference/{name}: run `make docs`"


def test_reference_of_the_commands_is_up_to_date() -> None:
    assert commands.PAGE.read_text() == commands.page(), "docs/reference/commands.md: run `make docs`"


def test_reference_of_the_commands_does_not_depend_on_the_environment() -> None:
    unusual = {
        "COLUMNS": "30",
        "FORCE_COLOR": "1",
        "LC_ALL": "C",
        "KSTORE_BOOTSTRAP_SERVER": "localhost:1",
        "KSTORE_CLIENT_CONFIG": "other.properties",
        "AWS_REGION": "eu-north-1",
    }
    finished = subprocess.run(
        [sys.executable, "-c", "from docs.commands import page; print(page(), end='')"],
        cwd=commands.PAGE.parents[2],
        env=os.environ | unusual,
        timeout=60,
        capture_output=True,
        text=True,
        check=True,
    )
    assert finished.stdout == commands.page()


def test_reference_of_the_commands_has_every_option() -> None:
    text = commands.page()
    shared = text.partition("\n## Shared options\n")[2]
    for parser in commands.all_commands():
        section = text.partition(f"# {parser.prog}\n")[2].partition("\n##")[0]
        shown = section + shared if "It takes the" in section else section
        options = {option for action in parser._actions for option in action.option_strings} - {"-h", "--help"}
        assert [option for option in options if not re.search(rf"[` ]{option}[`, ]", shown)] == [], parser.prog


@pytest.mark.parametrize("name", reference.PAGES)
def test_every_exported_name_is_in_one_topic_of_the_reference(name: str) -> None:
    listed = [each for names in reference.TOPICS[name].values() for each in names.split() if "." not in each]
    assert sorted(listed) == sorted(import_module(reference.PAGES[name][0]).__all__)


@pytest.mark.parametrize("name", reference.PAGES)
def test_every_entry_of_the_reference_has_a_text(name: str) -> None:
    items = [item for topic in reference.topics(name).values() for item in topic]
    members = [member for item in items if isinstance(item, griffe.Class) for _, member in reference.members(item)]
    assert [each.path for each in items + members if not reference.text_of(each)] == []
