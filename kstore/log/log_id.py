"""The id of a log, by which backups and readers recognize it. A restore keeps the id, and a new log gets another.

A partition has the id of its topic. A single log has the id of its first recovery. That one changes in a restore, and
when the log becomes a topic, so a backup and that step store it in a file of its own.
"""

import os
from _blake2 import blake2b  # `hashlib` would load OpenSSL into each program that opens a log.
from collections.abc import Sequence
from zlib import crc32

from kstore.log.file_table import BACKUP_FILE, LOG_ID_FILE, PARTITION_METADATA, RESTORED_FILE
from kstore.log.recoveries import Recovery, read_recoveries
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.log.storage.directory import parse_partition_metadata

NO_TAG = 0


def read_log_id(directory: str) -> str | None:
    """None for a log of an early release, until `keep_log_id`. Raises OSError."""
    return _stored_id(directory) or _id_from_recoveries(read_recoveries(directory))


def read_log_tag(directory: str) -> int:
    """31 bits of the id for the file of a queue or a cursor, or NO_TAG. Raises OSError."""
    # A list that began after the first record has replaced an earlier one, from which the log had another id.
    first = [each for each in read_recoveries(directory)[:1] if each.end_offset == 0]
    log_id = _stored_id(directory) or _id_from_recoveries(first)
    return NO_TAG if log_id is None else crc32(log_id.encode()) >> 1


def _stored_id(directory: str) -> str | None:
    if stored := read_file(f"{directory}/{LOG_ID_FILE}"):
        return stored.decode("latin-1").strip()
    if topic_id := parse_partition_metadata(read_file(f"{directory}/{PARTITION_METADATA}") or b""):
        return _id_from(topic_id + directory.rpartition("-")[2].encode())
    return None


def _id_from_recoveries(recoveries: Sequence[Recovery]) -> str | None:
    return next((_id_from(b"%d" % first.id) for first in recoveries), None)


def keep_log_id(directory: str) -> str:
    """Raises OSError."""
    log_id = read_log_id(directory) or _id_from(os.urandom(16))
    if not any(os.path.exists(f"{directory}/{name}") for name in (LOG_ID_FILE, PARTITION_METADATA)):
        replace_file(f"{directory}/{LOG_ID_FILE}", f"{log_id}\n".encode())
    return log_id


def read_restore_id(log_dir: str) -> str:
    """Tells a restored log directory from its original. Empty if it was never restored. Raises OSError."""
    marks = b"".join(read_file(f"{log_dir}/{name}") or b"" for name in (RESTORED_FILE, BACKUP_FILE))
    return _id_from(marks) if marks else ""


def _id_from(seed: bytes) -> str:
    return blake2b(seed, digest_size=8).hexdigest()
