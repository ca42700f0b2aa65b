"""The stamp tells a broker's directories from an older copy of them, such as a restored snapshot (rule newest-copy).

It is a number in `.kstore_stamp` that only rises. The broker writes it into its directories first, and then gives it to
the cluster. So directories whose stamp is below the cluster's are not the ones that the broker used last. Kafka and
earlier releases change neither of the two numbers.

ZooKeeper keeps the number in a znode. KRaft controllers keep it in the id of the broker's registration:

    "kstr" | stamp u32 | 8 random bytes
"""

import logging
import os
from collections.abc import Sequence
from contextlib import suppress

from kstore.errors import ConfigError
from kstore.log.file_table import STAMP_FILE
from kstore.log.storage.checkpoint_file import fsync_directory, read_file, replace_file
from kstore.log.storage.log_dir import TRANSIENT_ERRNOS, LogDir
from kstore.model import random_uuid, uuid_to_text

log = logging.getLogger(__name__)

NO_STAMP = 0
ID_PREFIX = b"kstr"


def parse_stamp(content: bytes | None) -> int:
    """Damaged content counts as none."""
    text = (content or b"").strip()
    return int(text) if text.isdigit() and len(text) < 10 else NO_STAMP


def registration_id(stamp: int) -> str:
    return uuid_to_text(ID_PREFIX + stamp.to_bytes(4) + random_uuid()[8:])


def stamp_in(registration: bytes) -> int:
    return int.from_bytes(registration[4:8]) if registration.startswith(ID_PREFIX) else NO_STAMP


def begin_stamps(log_dirs: Sequence[LogDir], known: int) -> int:
    """Compares the directories with the stamp that the cluster knows, and returns their new one.

    A directory with a lower stamp, or without one, has lost records. Raises ConfigError if the highest stamp is lower.
    """
    found: dict[LogDir, int] = {}
    for log_dir in [each for each in log_dirs if each.failure is None]:
        try:
            found[log_dir] = parse_stamp(read_file(_path_in(log_dir)))
        except OSError as error:
            log_dir.fail("reading its stamp", error)
    highest = max(found.values(), default=NO_STAMP)
    if NO_STAMP < highest < known and len(found) == len(log_dirs):
        raise ConfigError(
            f"{', '.join(each.path for each in found)}: this is an older copy of the broker's data, such as a restored"
            " snapshot. The other replicas could lose records, and deleted keys could return. Mount the current disks,"
            " or run `kstore cluster after-snapshot` first. If no other broker has newer data, delete"
            f" {STAMP_FILE} in each directory instead"
        )
    stamp, is_written = max(highest, known) + 1, False
    for log_dir, own in found.items():
        try:
            if own < known:
                log_dir.record_lost_batches()
            is_written |= _write_or_remove(log_dir, stamp)
        except OSError as error:
            log_dir.fail("writing its stamp", error)
    return stamp if is_written else known  # The cluster must not get a stamp that no directory has.


def write_stamp(log_dir: LogDir, stamp: int) -> None:
    """May run in any thread. Raises OSError."""
    with log_dir.space.loan():
        replace_file(_path_in(log_dir), b"%d\n" % stamp)


def _write_or_remove(log_dir: LogDir, stamp: int) -> bool:
    """False on a full disk, on which a broker must start, so that retention can free space. Raises OSError."""
    try:
        write_stamp(log_dir, stamp)
    except OSError as error:
        if error.errno not in TRANSIENT_ERRNOS:
            raise
        log.warning("%s: failed to write the stamp: %s", log_dir.path, error)
        with suppress(FileNotFoundError):
            os.unlink(_path_in(log_dir))
        fsync_directory(log_dir.path)
        return False
    return True


def _path_in(log_dir: LogDir) -> str:
    return os.path.join(log_dir.path, STAMP_FILE)
