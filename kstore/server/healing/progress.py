"""The state of a log directory's scrub, which `.kstore_scrub` keeps over restarts as a JSON object.

No record depends on it. Without the file a new round begins.
"""

import json
from contextlib import suppress
from typing import NamedTuple

from kstore.log.file_table import SCRUB_FILE
from kstore.log.storage.checkpoint_file import read_file, replace_file

NO_ROUND = -1


class Progress(NamedTuple):
    """A round takes the partitions in the order of a hash of `began_ms` and their names, so replicas differ in it.

    It has reached `offset` of the partition with the hash `place`. `damaged` has topic, partition and base offset of
    the segments that are checked first after a start.
    """

    began_ms: int
    completed_ms: int
    place: int = NO_ROUND
    offset: int = 0
    damaged: tuple[tuple[str, int, int], ...] = ()


def read_progress(directory: str) -> Progress | None:
    with suppress(OSError, ValueError, TypeError, KeyError, OverflowError):
        stored = json.loads(read_file(f"{directory}/{SCRUB_FILE}") or b"")
        began_ms, completed_ms, place, offset = (int(stored[name]) for name in Progress._fields[:-1])
        damaged = tuple((str(topic), int(index), int(base_offset)) for topic, index, base_offset in stored["damaged"])
        return Progress(began_ms, completed_ms, place, offset, damaged)
    return None


def write_progress(directory: str, progress: Progress) -> None:
    with suppress(OSError):
        replace_file(f"{directory}/{SCRUB_FILE}", json.dumps(progress._asdict()).encode() + b"\n", sync=False)
