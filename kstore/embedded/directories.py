"""Tells a log directory from the directory of a partition."""

import os

from kstore.errors import ConfigError
from kstore.log.storage.directory import LOG_SUFFIX, offset_of


def has_segments(directory: str) -> bool:
    return os.path.isdir(directory) and any(
        name.endswith(LOG_SUFFIX) and offset_of(name) >= 0 for name in os.listdir(directory)
    )


def refuse_partition(directory: str) -> None:
    """Raises ConfigError for the directory of a partition, in which a store would find no topics."""
    if has_segments(directory):
        parent = os.path.dirname(os.path.abspath(directory))
        raise ConfigError(
            f"{directory} is the directory of one partition: open its log directory {parent}, or only this partition"
            f" with Log.open({directory!r}, readonly=True)"
        )
