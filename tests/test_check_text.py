"""`make lint` refuses numbers of rules, bare error codes in logs, and vague subjects in comments."""

from pathlib import Path

import pytest

from tests.setup.check_text import bare_error_codes, must_be_plain, rule_numbers, vague_subjects


@pytest.mark.parametrize(
    ("text", "lines"),
    [("x = 1\n# see {} 26\n", [2]), ("/* ({}s 3 and 4) */", [1]), ("# {} stale-requests\n# 26 {}s\n", [])],
)
def test_comments_cite_rules_by_name(text: str, lines: list[int]) -> None:
    # Written out, the text would be refused here too.
    assert [line for line, _ in rule_numbers(text.replace("{}", "rule"))] == lines


@pytest.mark.parametrize(
    ("call", "is_refused"),
    [
        ('log.warning("refused, error=%s", response.error_code)', True),
        ('log.log(level, "refused, error=%s", error.code)', True),
        ('log.warning("refused, error=%s", error_name(response.error_code))', False),
        ("reply(response.error_code)", False),
    ],
)
def test_logs_have_names_of_errors(call: str, is_refused: bool) -> None:
    assert bool(list(bare_error_codes(call))) == is_refused


@pytest.mark.parametrize(
    ("suffix", "text", "lines"),
    [
        (".py", "x = 1  # nobody leads\n", [1]),
        (".py", "# Whoever leads.\n\n# It asks somebody who knows.\n", [1, 3, 3]),
        (".py", "x = 1\n# Returns those\n# that wait.\n", [2]),
        (".py", '"""What a broker holds."""\n', [1]),
        (".py", 'def f():\n    """The end.\n\n    It is exclusive. Of all logs.\n    """\n', [4]),
        (".pyx", 'cdef int f(char *p):\n    """Where the batch ends."""\n', [2]),
        (".c", "int who;\n/* Skips those\n * that wait. */\n", [2]),
        (".py", "# The whole offset of what is read, where it ends. Whether it is open.\n", []),
        (".py", "# `who` is the name of a broker.\n", []),
        (".py", 'who = "nobody"\nfail(\n    "What # nobody knows",\n)\n', []),
    ],
)
def test_comments_and_docstrings_name_their_subject(suffix: str, text: str, lines: list[int]) -> None:
    assert sorted(line for line, _ in vague_subjects(text, suffix)) == lines


@pytest.mark.parametrize(
    "name", ["kstore/new.py", "src/new.c", "tests/sim/new.py", "benchmarks/new.c", "examples/new.py", "deploy/new.py"]
)
def test_subjects_are_checked_in_every_source_directory(name: str) -> None:
    assert must_be_plain(Path(name))
