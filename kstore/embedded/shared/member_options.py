"""The options of one member, as far as other members have to know them.

Each member appends and flushes by its own options. A deletion waits while the members differ in the options for it.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.topic_keys import TOPIC_KEYS


class Subject(IntEnum):
    """The numbers place the locks of `membership`."""

    ALL = 0
    RETENTION = 1
    COMPACTION = 2
    DELETE_FINISHED = 3


class MemberOptions(NamedTuple):
    # The text of each value by the name of its option.
    values: dict[str, str]
    # Members agree on a subject if they have the same text for it.
    subjects: dict[Subject, str]


def options_of_member(config: LogConfig, readers: Iterable[str] | None) -> MemberOptions:
    options = {name: str(each) for name, each in config._asdict().items() if name.replace("_", ".") in TOPIC_KEYS}
    options = {"delete_finished": str(None if readers is None else list(readers)), **options}
    subjects = {
        Subject.ALL: sorted(options.items()),
        Subject.RETENTION: (config.retention_ms, config.retention_bytes) if config.delete else (-1, -1),
        Subject.COMPACTION: (config.min_compaction_lag_ms, config.delete_retention_ms) if config.compact else None,
        Subject.DELETE_FINISHED: (options["delete_finished"], config.compact and not config.delete),
    }
    return MemberOptions(options, {subject: str(each) for subject, each in subjects.items()})
