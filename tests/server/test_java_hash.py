"""Java's String.hashCode."""

import time
import timeit

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kstore.server.java_hash import java_hash, partition_for


def slow_hash(text: str) -> int:
    code = 0
    units = text.encode("utf-16-be", "surrogatepass")
    for i in range(0, len(units), 2):
        code = (31 * code + (units[i] << 8 | units[i + 1])) & 0xFFFFFFFF
    return code - (1 << 32) if code & 0x80000000 else code


@given(st.text(st.characters()))
def test_it_is_javas(text: str) -> None:
    assert java_hash(text) == slow_hash(text)


def test_a_lone_surrogate_is_a_unit() -> None:
    assert java_hash("\ud83d") == 0xD83D
    assert java_hash("\U0001f600") == 31 * 0xD83D + 0xDE00


def test_the_longest_name_takes_microseconds() -> None:
    """The hash runs on the event loop. In Python it would take 12 ms."""
    name = "g" * 32_767
    assert min(timeit.repeat(lambda: java_hash(name), timer=time.thread_time, number=1, repeat=20)) < 0.001


def test_only_text_has_one() -> None:
    with pytest.raises(TypeError):
        java_hash(b"g")  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        java_hash(None)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("group_id", "code"),
    # String.hashCode of Java
    [("", 0), ("g", 103), ("Aa", 2112), ("BB", 2112), ("hello", 99_162_322), ("polygenelubricants", -(1 << 31))],
)
def test_the_partition_follows_from_the_java_hash(group_id: str, code: int) -> None:
    expected = 0 if code == -(1 << 31) else abs(code) % 50
    assert partition_for(group_id, 50) == expected


def test_the_java_hash_uses_utf_16_code_units() -> None:
    assert partition_for("\U0001f600", 1 << 30) == (31 * 0xD83D + 0xDE00) % (1 << 30)
