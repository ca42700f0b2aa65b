"""Regular expressions of clients. They use RE2, as in Kafka, because with Python's `re` a match could take for ever."""

from collections.abc import Callable

from kstore.errors import InvalidRegularExpressionError

PATTERN_MEMORY_BYTES = 1024 * 1024


def compile_pattern(pattern: str) -> Callable[[str], object]:
    """A function whose result is true if a whole text matches. Raises InvalidRegularExpressionError."""
    import re2

    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, PATTERN_MEMORY_BYTES
    try:
        matches: Callable[[str], object] = re2.compile(pattern, options).fullmatch
    except re2.error as error:
        raise InvalidRegularExpressionError(f"{pattern[:100]!r}: {error}") from error
    finally:
        re2.purge()  # clears RE2's cache of patterns
    return matches
