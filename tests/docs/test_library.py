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


@pytest.mark.parametrize("page", PAGES)
def test_the_examples_print_what_is_shown(page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    namespace: dict[str, object] = {}
    blocks = BLOCK.findall((GUIDES / page).read_text())
    for (language, source), (following, shown) in zip(blocks, [*blocks[1:], ("", "")], strict=True):
        if language != "python":
            continue
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            exec(compile(source, page, "exec"), namespace)
        expected = shown if following == "text" else ""
        assert printed.getvalue().replace(str(tmp_path), "") == expected, source
