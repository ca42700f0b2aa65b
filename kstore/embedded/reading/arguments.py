"""Checks of the arguments of reads. `name` is the argument, for errors."""

from operator import index

# The name of a cursor or a queue.
READER_NAME = r"[A-Za-z0-9._-]{1,200}"


def offset_of(name: str, offset: int) -> int:
    try:
        return index(offset)
    except TypeError:
        hint = "; offset_for_timestamp() finds the offset of a time" if hasattr(offset, "timestamp") else ""
        raise TypeError(f"{name} must be an int, not {offset!r:.80}{hint}") from None


def limit_of(limit: int | None) -> int | None:
    if limit is not None and offset_of("limit", limit) < 0:
        raise ValueError(f"limit must be None or at least 0, not {limit}")
    return limit
