"""Regular expressions of clients. They use RE2, as in Kafka, because with Python's `re` a match could take for ever."""

import time
from collections.abc import Callable
from functools import lru_cache

from kstore.errors import InvalidRegularExpressionError

PATTERN_MEMORY_BYTES = 1024 * 1024
LONGEST_TURN_S = 0.03
# Monitors and groups repeat their patterns. RE2's own cache would keep 128 of them.
CACHED_PATTERNS = 4
BOUND_BYTES = 32
ABOVE_ALL_TEXTS = b"\xff"  # UTF-8 does not have this byte.


@lru_cache(maxsize=CACHED_PATTERNS)
def compile_pattern(pattern: str) -> Callable[[str], object]:
    """A function whose result is true if a whole text matches. Raises InvalidRegularExpressionError."""
    import re2

    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, PATTERN_MEMORY_BYTES
    try:
        compiled = re2.compile(pattern.encode(), options)
    except re2.error as error:
        raise InvalidRegularExpressionError(f"{pattern[:100]!r}: {error}") from error
    finally:
        re2.purge()  # clears RE2's cache of patterns
    # Most patterns begin with fixed text. A comparison with the bounds of their matches is far cheaper than a match.
    try:
        lowest, highest = compiled.possiblematchrange(BOUND_BYTES)
    except re2.error:
        lowest, highest = b"", ABOVE_ALL_TEXTS
    return lambda text: compiled.fullmatch(data) if lowest <= (data := text.encode()) <= highest else None


def match_some(pattern: str, untested: list[str]) -> dict[str, bool]:
    """Takes texts out of `untested` for a short time, and tells for each whether it matches.

    Even a short pattern can need milliseconds for one text.
    """
    if not untested:
        return {}
    matches, results = compile_pattern(pattern), dict[str, bool]()
    deadline_s = time.monotonic() + LONGEST_TURN_S
    while untested and (not results or time.monotonic() < deadline_s):
        text = untested.pop()
        results[text] = bool(matches(text))
    return results
