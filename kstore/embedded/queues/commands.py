"""The commands that messages about a queue name."""

import os
from shlex import quote

from kstore.embedded.reading.source import Source

SUFFIX = ".queue"


def command_for(log: Source, path: str, verb: str, options: str) -> str:
    """`path` is the file of the queue."""
    directory, name = os.path.split(path)
    is_named = directory == os.path.realpath(log.path) and name.endswith(SUFFIX) and not name.startswith("-")
    queue = name.removesuffix(SUFFIX) if is_named else path
    return f"`kstore log {verb} {quote(log.path)} {quote(queue)} {options} --execute`"
