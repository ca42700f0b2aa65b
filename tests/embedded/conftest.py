from collections.abc import Iterator

import pytest

import kstore
from tests.embedded.logs import open_log


@pytest.fixture
def writer(tmp_path) -> Iterator[kstore.Log]:
    with open_log(tmp_path / "events") as log:
        yield log


@pytest.fixture(params=["log", "readonly"])
def readable(request, writer):
    """The log of `writer`, and the same as another process sees it."""
    return writer if request.param == "log" else kstore.Log.open(writer.path, readonly=True)
