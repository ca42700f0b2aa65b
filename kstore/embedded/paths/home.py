"""Expands `~` in the paths that a program gives to the library.

Earlier versions took `~` for the name of a directory. Data in such a directory stays in use, so that it is not lost.
"""

import os
import warnings
from collections.abc import Callable

from kstore.embedded.paths.directories import has_segments


def _has_log(directory: str) -> bool:
    if not os.path.isdir(directory):
        return False
    return any(has_segments(os.path.join(directory, name)) for name in (os.curdir, *os.listdir(directory)))


def expand_home(path: str | os.PathLike[str], has_data: Callable[[str], bool] = _has_log) -> str:
    literal = os.fspath(path)
    expanded = os.path.expanduser(literal)
    if expanded == literal or not has_data(literal):
        return expanded
    warnings.warn(
        f"{os.path.abspath(literal)} contains data, so it is used instead of {expanded}: move the data there, or write"
        f" ./{literal}",
        stacklevel=3,
    )
    return literal
