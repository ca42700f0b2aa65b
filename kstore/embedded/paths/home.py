"""Expands `~` in the paths that a program gives to the library.

Earlier versions took `~` for the name of a directory. Data in such a directory stays in use, so that it is not lost.
"""

import os
import re
import warnings
from collections.abc import Callable

from kstore.embedded.paths.directories import has_segments
from kstore.errors import ConfigError

MEMORY = ":memory:"
# pathlib leaves only one of the two slashes.
ADDRESS = r"(?i)[a-z][a-z0-9+.-]*://|(s3[an]?|file|gc?s|az|abfss?|r2|hdfs|https?):/"


def check_path(path: object) -> None:
    """Refuses the values that an unset variable gives, because the records would go to an unintended place."""
    if path is None or path in ("", b""):
        kind = TypeError if path is None else ValueError
        raise kind(f'the path must name a directory, not {path!r}; "{MEMORY}" keeps the records in memory')


def _has_log(directory: str) -> bool:
    if not os.path.isdir(directory):
        return False
    return any(has_segments(os.path.join(directory, name)) for name in (os.curdir, *os.listdir(directory)))


def is_store_address(path: object) -> bool:
    """True for the address of any store, unless an earlier version has created a directory of that name."""
    return isinstance(path, str) and re.match(ADDRESS, path) is not None and not os.path.exists(path)


def expand_home(path: str | os.PathLike[str], has_data: Callable[[str], bool] = _has_log) -> str:
    literal = os.fspath(path)
    if is_store_address(literal):
        raise ConfigError(
            f"an address with {literal.partition(':')[0]}:// is not a local path. To read the store of tiered storage,"
            " pass a str like s3://bucket/prefix or file:///path to LogStore.open(address, readonly=True)"
        )
    expanded = os.path.expanduser(literal)
    if expanded == literal or not has_data(literal):
        return expanded
    warnings.warn(
        f"{os.path.abspath(literal)} contains data, so it is used instead of {expanded}: move the data there, or write"
        f" ./{literal}",
        stacklevel=3,
    )
    return literal
