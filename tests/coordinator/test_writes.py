"""The limit on the strings of a record."""

from kstore.coordinator.writes_core import MAX_STRING_BYTES, is_any_too_long


def test_each_text_has_the_limit_to_itself() -> None:
    longest = "x" * MAX_STRING_BYTES
    assert not is_any_too_long([longest, longest, ""])
    assert is_any_too_long(["a", longest], 1)
    assert is_any_too_long(["a", "\u00e4" * (MAX_STRING_BYTES // 2 + 1)])
