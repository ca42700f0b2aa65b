from collections.abc import Iterator

import pytest

from tests.judge.browser import Browser


@pytest.fixture(scope="package")
def chromium() -> Iterator[Browser]:
    with Browser() as started:
        yield started


@pytest.fixture
def browser(chromium: Browser) -> Iterator[Browser]:
    yield chromium
    chromium.get("about:blank")
    assert chromium.script_errors() == []
