"""The tables of the manual that docs/generate.py writes are those of today's code."""

from importlib import import_module

import griffe
import pytest

from docs import generate, reference

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("name", generate.PAGES)
def test_page_is_up_to_date(name: str) -> None:
    page = (generate.FOLDER / name).read_text()
    assert page == generate.with_new_tables(page), f"docs/reference/{name} is out of date: run `make docs`"


def test_every_table_is_on_one_page() -> None:
    text = "".join((generate.FOLDER / name).read_text() for name in generate.PAGES)
    assert sorted(place[1] for place in generate.PLACE.findall(text)) == sorted(generate.TABLES)


def test_reference_is_up_to_date() -> None:
    for name in reference.PAGES:
        assert (reference.FOLDER / name).read_text() == reference.page(name), f"docs/reference/{name}: run `make docs`"


@pytest.mark.parametrize("name", reference.PAGES)
def test_every_exported_name_is_in_one_topic_of_the_reference(name: str) -> None:
    listed = [each for names in reference.TOPICS[name].values() for each in names.split() if "." not in each]
    assert sorted(listed) == sorted(import_module(reference.PAGES[name][0]).__all__)


@pytest.mark.parametrize("name", reference.PAGES)
def test_every_entry_of_the_reference_has_a_text(name: str) -> None:
    items = [item for topic in reference.topics(name).values() for item in topic]
    members = [member for item in items if isinstance(item, griffe.Class) for _, member in reference.members(item)]
    assert [each.path for each in items + members if not reference.text_of(each)] == []
