"""`make lint` refuses numbers of rules in comments, and bare error codes in logs."""

import pytest

from tests.setup.check_text import bare_error_codes, rule_numbers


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
