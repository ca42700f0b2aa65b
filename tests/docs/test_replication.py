"""The internals define each rule that the code cites, and name tests that are there."""

import re
from collections.abc import Iterator
from pathlib import Path

from tests.docs.test_guarantees import names_in, references

REPOSITORY = Path(__file__).resolve().parents[2]
INTERNALS = REPOSITORY / "docs" / "internals"
WITH_SOURCE = ("replication", "log-rules", "disks", "recovery")
# Kafka's tiered storage has another design, and Kafka has no journal or backup, so these rules name no source in it.
WITHOUT_SOURCE = ("tiered-storage", "journal", "cluster-backup")
PAGES = {name: (INTERNALS / f"{name}.md").read_text() + "\n" for name in (*WITH_SOURCE, *WITHOUT_SOURCE)}
TEXT = "".join(PAGES.values())
RULES = re.findall(r"^\*\*([a-z]+(?:-[a-z]+)+)\*\*: ", TEXT, re.MULTILINE)

# `(rule acks-all)`, `rules a-b, c-d and e-f`; a line may end inside.
GAP = r"(?:\s+#?\s*)"
NAME = r"[a-z]+(?:-[a-z]+)+"
CITATION = re.compile(rf"\brules?{GAP}({NAME}(?:(?:,{GAP}|{GAP}and{GAP}){NAME})*)")


def sources() -> Iterator[tuple[Path, str]]:
    for folder in ("kstore", "src", "tests"):
        for path in sorted((REPOSITORY / folder).rglob("*.*")):
            if path.suffix in (".py", ".pyx", ".pyi", ".pxd", ".c", ".h") and path != Path(__file__):
                yield path, path.read_text()


def test_every_rule_that_is_cited_is_defined() -> None:
    cited: set[str] = set()
    for path, text in sources():
        for match in CITATION.finditer(text):
            names = set(re.findall(NAME, match[1]))
            assert names <= set(RULES), f"{path}: {names - set(RULES)}"
            cited |= names
    assert set(RULES) == cited, f"cited nowhere: {set(RULES) - cited}"


def test_every_rule_has_a_reason_a_source_and_a_test_that_is_there() -> None:
    assert len(RULES) == len(set(RULES)) > 25
    for entry in re.findall(rf"^\*\*{NAME}\*\*: .*?(?=\n\n)", TEXT, re.MULTILINE | re.DOTALL):
        has_source = any(entry in PAGES[name] for name in WITH_SOURCE)
        assert ("\nKafka: " if has_source else "\nWithout it: ") in entry, entry
        tests = references(entry)
        assert tests, entry
        for file, name in tests:
            assert name in names_in(file), f"{file}::{name}"


def test_every_mutant_breaks_a_defined_rule() -> None:
    from tests.sim.mutants.rules import MUTANTS

    assert {mutant.rule.partition("/")[0] for mutant in MUTANTS} <= set(RULES)
