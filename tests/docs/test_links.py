"""Every link between pages of the repository leads to a file, and to a heading in it."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FOLDERS = ("benchmarks", "docs", "examples", "src", "tests")
PAGES = sorted([*ROOT.glob("*.md"), *(page for folder in FOLDERS for page in (ROOT / folder).rglob("*.md"))])
CODE = re.compile(r"^```.*?^```$|`[^`\n]*`", re.MULTILINE | re.DOTALL)
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)
GUIDES = (
    *(f"{folder}/*.md" for folder in ("broker", "cluster", "library", "security", "testing", "tools")),
    "growing.md",
    "migrate.md",
)
SPECIAL_SETUPS = ("tiered-storage.md", "archives.md", "kraft.md", "kafka-brokers.md")


def anchors(text: str) -> set[str]:
    """The fragments that GitHub gives the headings of a page."""
    return {re.sub(r"[^\w\- ]", "", title).strip().lower().replace(" ", "-") for title in HEADING.findall(text)}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_files_and_headings(page: Path) -> None:
    for target in re.findall(r"\]\(([^)\s]+)\)", CODE.sub("", page.read_text())):
        name, _, heading = target.partition("#")
        if name.startswith(("http:", "https:")):
            continue
        found = page.parent / name if name else page
        assert found.exists(), target
        assert not heading or heading in anchors(found.read_text()), target


def test_every_page_of_the_manual_is_in_its_index() -> None:
    readme = (ROOT / "docs/README.md").read_text()
    pages = [str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md")]
    assert [page for page in pages if f"]({page})" not in readme] == ["README.md"]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_named_source_files_exist(page: Path) -> None:
    """Paths below the repository, `kstore/` or `tests/`, such as `replica/leader.py`."""
    for name in re.findall(r"`((?:[a-z0-9_]+/)+[a-z0-9_]+\.(?:c|h|py|pyx))`", page.read_text()):
        assert any((root / name).exists() for root in (page.parent, ROOT, ROOT / "kstore", ROOT / "tests")), name


def test_pages_that_messages_and_comments_cite_exist() -> None:
    paths = [*ROOT.iterdir(), *(ROOT / "kstore").rglob("*"), *(ROOT / "deploy").rglob("*")]
    # Compiled files may be older than their sources.
    sources = [path for path in paths if path.is_file() and path.suffix not in (".c", ".pyc", ".so")]
    cited = [
        (str(path.relative_to(ROOT)), page)
        for path in sources
        for page in re.findall(r"(?<!tests/)\bdocs/[\w/-]+\.md\b", path.read_text(errors="replace"))
    ]
    assert len(cited) > 30
    assert [(source, page) for source, page in cited if not (ROOT / page).is_file()] == []


@pytest.mark.parametrize("subject", SPECIAL_SETUPS)
def test_a_guide_links_to_a_special_setup_at_most_once(subject: str) -> None:
    """What holds only for such a setup belongs on its own page, so that other readers need not read past it."""
    guides = [page for pattern in GUIDES for page in (ROOT / "docs").glob(pattern) if page.name not in SPECIAL_SETUPS]
    assert [page for page in guides if page.read_text().count(subject) > 1] == []
