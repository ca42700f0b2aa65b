"""cached_pages() counts the pages of a file that the kernel holds in memory."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import page_cache


@pytest.fixture
def file(tmp_path: Path) -> Iterator[int]:
    path = tmp_path / "file"
    path.write_bytes(b"x" * 40 * page_cache.PAGE_SIZE)
    with path.open("rb") as opened:
        yield opened.fileno()


def test_cached_pages_are_counted(file: int) -> None:
    os.pread(file, 40 * page_cache.PAGE_SIZE, 0)
    assert page_cache.cached_pages(file, 0, 40 * page_cache.PAGE_SIZE) == 40
    assert page_cache.cached_pages(file, page_cache.PAGE_SIZE + 5, page_cache.PAGE_SIZE) == 2
    assert page_cache.cached_pages(file, 5, 0) == 0


def test_a_refusal_is_an_os_error() -> None:
    with pytest.raises(OSError, match="Bad file descriptor"):
        page_cache.cached_pages(-1, 0, 10)
