"""The guide to the library does what it shows: its blocks are run section by section, what they print is compared.

The blocks of a section run one after the other in an empty directory; a `text` block is what the one before it prints.
"""

import contextlib
import io
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
LIBRARY = "".join((ROOT / "docs" / name).read_text() for name in ("library.md", "library-details.md"))
QUEUES = ROOT / "docs" / "queues.md"
SECTION = re.compile(r"^## (.+?)\n(.*?)(?=^## |\Z)", re.MULTILINE | re.DOTALL)
BLOCK = re.compile(r"^```(python|text)\n(.*?)^```$", re.MULTILINE | re.DOTALL)

SECTIONS = {title: BLOCK.findall(body) for title, body in SECTION.findall(LIBRARY + QUEUES.read_text())}


@pytest.mark.parametrize("title", [title for title, blocks in SECTIONS.items() if blocks])
def test_the_examples_print_what_is_shown(title: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    namespace: dict[str, object] = {}
    blocks = SECTIONS[title]
    for (language, source), (following, shown) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        if language != "python":
            continue
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            exec(compile(source, title, "exec"), namespace)
        expected = shown if following == "text" else ""
        assert printed.getvalue().replace(str(tmp_path), "") == expected, source
