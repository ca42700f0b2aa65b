"""The guides to the library do what they show.

The blocks of a page run one after another in an empty directory. A `text` block is what the one before it prints.
"""

import contextlib
import io
import re
from pathlib import Path

import pytest

GUIDES = Path(__file__).parents[2] / "docs" / "library"
PAGES = sorted(page.name for page in GUIDES.iterdir() if page.suffix == ".md" and "```python" in page.read_text())
BLOCK = re.compile(r"^```(python|text)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ARCHIVE = "file:///mnt/archive"


@pytest.fixture
def text(page: str, new_kstore_broker) -> str:
    """The page, with a real archive in place of the one in its examples."""
    text = (GUIDES / page).read_text()
    if ARCHIVE not in text:
        return text
    broker = new_kstore_broker(tiered=True)
    broker.create_topic("orders", remote_storage_enable=True)
    broker.fill("orders", ["tea", "milk"])
    broker.archive("orders")
    return text.replace(ARCHIVE, broker.store_address)


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_print_what_is_shown(
    page: str, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    namespace: dict[str, object] = {}
    blocks = BLOCK.findall(text)
    for (language, source), (following, shown) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        if language != "python":
            continue
        assert "s3://" not in source, "an example must not reach a real bucket"
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            exec(compile(source, page, "exec"), namespace)
        expected = shown if following == "text" else ""
        assert printed.getvalue().replace(str(tmp_path), "") == expected, source
