"""The argument type of each path that a command writes.

To the file system, `s3://bucket/saved` and `standby:/srv/kstore` are relative paths. A copy that should outlive the
machine would stay on it.
"""

import argparse
import re

# As for scp and rsync, a colon before the first slash means another machine. That of `date -Is` does not.
DATE_AND_TIME = r"\d{4}-?\d\d-?\d\d[-_T ]\d\d:\d\d(:\d\d)?([-+]\d\d:\d\d)?"


def is_address(text: str) -> bool:
    return ":" in re.sub(DATE_AND_TIME, "", text.partition("/")[0])


def local_path(text: str) -> str:
    """Raises argparse.ArgumentTypeError for an address, and for the empty text that an unset variable gives."""
    if not text:
        raise argparse.ArgumentTypeError("the path is empty")
    if is_address(text):
        raise argparse.ArgumentTypeError(
            f"{text!r} is an address, but only a path on this machine works here; copy the files with another program,"
            f" or write ./{text} if the colon is part of a local name"
        )
    return text
