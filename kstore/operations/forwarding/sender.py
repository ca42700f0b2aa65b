"""The files by which a forwarder tells its own position from that of another copy of its log.

Devices are often cloned from one image, and so share the id of their log. The id of the *sender* is therefore drawn
when the log is first forwarded, or when a single log is first backed up. Clones of a log that has one already share it,
until a reset draws another for its cursor.
"""

import fcntl
import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.embedded.reading.cursor_file import Place
from kstore.errors.disk_full import reporting_full_disk
from kstore.log.file_table import LOG_ID_FILE, PARTITION_METADATA, SENDER_FILE
from kstore.log.log_id import read_log_id
from kstore.log.storage.checkpoint_file import fsync_directory, read_file, replace_file
from kstore.log.storage.directory import SENDING_SUFFIX, is_reader_file
from kstore.log.storage.disk_space import NO_SPACE

# A forwarder's cursor is by default named with this prefix and its topic.
CURSOR_PREFIX = "forward-"
ALL_CURSORS = ""
# The note of a transaction is shorter than a sector, and is overwritten in place.
NOTE_BYTES = 128


def read_sender_id(directory: str, cursor: str | None = None) -> str | None:
    """Raises OSError."""
    ids = _read_ids(directory)
    return ids.get(cursor or ALL_CURSORS, ids.get(ALL_CURSORS))


def keep_sender_id(directory: str, cursor: str | None = None) -> str:
    """Raises OSError."""
    if (sender_id := read_sender_id(directory, cursor)) is not None:
        return sender_id
    with _locked(directory):
        return read_sender_id(directory, cursor) or _store_id(directory, ALL_CURSORS, _earlier_id(directory, cursor))


def draw_sender_id(directory: str, cursor: str) -> str:
    """Gives one cursor a new id. The others keep theirs, under which their positions are stored. Raises OSError."""
    with _locked(directory):
        return _store_id(directory, cursor, None)


@contextmanager
def _locked(directory: str) -> Iterator[None]:
    """Forwarders to several destinations may begin at the same moment, so they take turns."""
    with reporting_full_disk(directory), open(f"{directory}/{SENDER_FILE}", "ab", opener=open_file) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def _read_ids(directory: str) -> dict[str, str]:
    """Each line has an id, and then the name of a cursor if the id is only for that one."""
    lines = (read_file(f"{directory}/{SENDER_FILE}") or b"").decode("latin-1").splitlines()
    return {cursor: sender_id for sender_id, _, cursor in (line.strip().partition(" ") for line in lines) if sender_id}


def _store_id(directory: str, cursor: str, sender_id: str | None) -> str:
    """For None it draws a new id."""
    ids = _read_ids(directory) | {cursor: sender_id or os.urandom(8).hex()}
    lines = (f"{each} {name}".strip() + "\n" for name, each in ids.items())
    replace_file(f"{directory}/{SENDER_FILE}", "".join(lines).encode("latin-1"))
    return ids[cursor]


def _earlier_id(directory: str, cursor: str | None) -> str | None:
    """The id of the log, if release 0.9 may have forwarded under it, or if its backup of a single log has only that.

    Both have stored the id of a single log. In a partition, a forwarder has left only its cursor.
    """
    names = os.listdir(directory)
    if PARTITION_METADATA in names:
        cursors = (name.removesuffix(".cursor") for name in names if name.endswith(".cursor") and is_reader_file(name))
        used = (name for name in cursors if name == cursor or name.startswith(CURSOR_PREFIX))
        is_known = any(os.path.getsize(f"{directory}/{name}.cursor") for name in used)
    else:
        is_known = LOG_ID_FILE in names
    return read_log_id(directory) if is_known else None


class SendingNote:
    """The places before and after the forwarder's last transaction, which are durable before it begins.

    After a crash they prove that the position is this forwarder's, even if compaction has removed its last record.
    """

    def __init__(self, cursor_path: str) -> None:
        self._path = cursor_path + SENDING_SUFFIX
        self._is_named = False

    def read(self) -> list[Place] | None:
        """None if there is no note. Raises OSError."""
        with suppress(ValueError, TypeError):
            return [Place(*each) for each in json.loads(read_file(self._path) or b"")]
        return None

    def write(self, places: Sequence[Place]) -> None:
        """A full disk must not stop the forwarder that frees it. Raises OSError."""
        try:
            with open(open_file(self._path, os.O_WRONLY | os.O_CREAT), "wb", buffering=0) as file:
                file.write(json.dumps(places).encode().ljust(NOTE_BYTES))
                calls.sync_data(file.fileno())
            if not self._is_named:
                fsync_directory(os.path.dirname(self._path))
                self._is_named = True
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self._is_named = False
            with suppress(OSError):  # An outdated note would deny the position of this transaction.
                os.unlink(self._path)
