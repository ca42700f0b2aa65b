"""The tables of the manual that docs/generate.py writes are those of today's code."""

import pytest

from docs import generate, reference


@pytest.mark.parametrize("name", generate.PAGES)
def test_page_is_up_to_date(name: str) -> None:
    page = (generate.DOCS / name).read_text()
    assert page == generate.with_new_tables(page), f"docs/{name} is out of date: run `make docs`"


def test_every_table_is_on_one_page() -> None:
    text = "".join((generate.DOCS / name).read_text() for name in generate.PAGES)
    assert sorted(place[1] for place in generate.PLACE.findall(text)) == sorted(generate.TABLES)


def test_reference_is_up_to_date() -> None:
    for name in reference.PAGES:
        assert (generate.DOCS / name).read_text() == reference.page(name), f"docs/{name}: run `make docs`"
