"""Regular expressions of clients."""

import re
from itertools import product

import pytest

from kstore.coordinator.patterns import compile_pattern

TEXTS = [
    start + "".join(letters)
    for start in ("", "a" * 40)
    for length in range(4)
    for letters in product("abAé.\U0010ffff", repeat=length)
]


@pytest.mark.parametrize(
    "pattern",
    ["", "ab", "ab.*", ".*b", "a|ab|b", "a*?", "(a|b)+", "a*b", "(?i)ab.?", "é.", "[^a]+", "^a+$", "a{40}b", r"a\b.*"],
)
def test_the_whole_text_has_to_match(pattern: str) -> None:
    matches, flags = compile_pattern(pattern), re.ASCII
    assert [text for text in TEXTS if matches(text)] == [text for text in TEXTS if re.fullmatch(pattern, text, flags)]
