"""Incarnation of a broker's data: an id that changes when unflushed records may have been lost.

The incarnation continues over clean shutdowns, and over crashes of the process, because its writes are in the page
cache. A new one starts

- after a crash of the machine,
- if `log.dirs` has other directories than before, or an emptied one,
- after a disk has failed,
- if recovery had to remove whole batches behind damage.

The controller then knows that this broker may miss records with which it was in sync (rule last-replica-standing;
KIP-966 has unclean shutdowns). Each log directory stores the incarnation in `.kstore_incarnation`, which Kafka ignores:

    version=1
    incarnation=...         a UUID, formatted as a topic id
    boot.id=...             boot of the machine in which the directory was last used
    directories=...         number of directories in log.dirs
"""

import logging
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress

from kstore.log.dirs.load_dirs import CLEAN_SHUTDOWN_FILE
from kstore.log.dirs.meta_properties import parse_properties
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.log.storage.log_dir import INCARNATION_FILE, TRANSIENT_ERRNOS, LogDir
from kstore.model import random_uuid, uuid_from_text, uuid_to_text

log = logging.getLogger(__name__)

VERSION = "1"
BOOT_ID = "/proc/sys/kernel/random/boot_id"


def read_boot_id() -> str:
    """The id of this boot of the machine. Raises OSError."""
    with open(BOOT_ID, encoding="ascii") as file:
        return file.read().strip()


def continue_incarnation(log_dirs: Sequence[LogDir], boot_id: str) -> str:
    """The incarnation of all `log.dirs`, or a new one. It is written to all directories that are online.

    To be called before the logs are loaded, because loading removes the clean shutdown files. A directory that fails
    here goes offline.
    """
    found = {_read_unbroken(log_dir, boot_id, len(log_dirs)) for log_dir in log_dirs}
    # Keep the incarnation only if all directories agree. Otherwise they were not used together, or a crash interrupted
    # this function.
    incarnation = found.pop() if len(found) == 1 else None
    if incarnation is None:
        return start_incarnation(log_dirs, boot_id)
    _write_all(log_dirs, boot_id, incarnation)
    return incarnation


def start_incarnation(log_dirs: Sequence[LogDir], boot_id: str) -> str:
    """A new incarnation, written to all directories that are online."""
    incarnation = uuid_to_text(random_uuid())
    log.info(
        "new incarnation %s: unflushed records may be lost, because the machine crashed, a disk failed or log.dirs"
        " changed",
        incarnation,
    )
    _write_all(log_dirs, boot_id, incarnation)
    return incarnation


def _write_all(log_dirs: Sequence[LogDir], boot_id: str, incarnation: str) -> None:
    lines = (
        f"version={VERSION}",
        f"incarnation={incarnation}",
        f"boot.id={boot_id}",
        f"directories={len(log_dirs)}",
        "",
    )
    for log_dir in log_dirs:
        if log_dir.failure is None:
            _write(log_dir, "\n".join(lines).encode())


def end_incarnation(log_dirs: Iterable[LogDir]) -> None:
    """Removes the incarnation from all directories after one has failed, because its disk may have lost pages.

    The next start then has a new one. All directories lose it because the failed one may be read-only, or missing at
    the next start.
    """
    for log_dir in log_dirs:
        try:
            _remove(log_dir)
        except OSError as error:
            log.warning("%s: failed to remove %s: %s", log_dir.path, INCARNATION_FILE, error)


def _read_unbroken(log_dir: LogDir, boot_id: str, directories: int) -> str | None:
    """The incarnation of a directory, or None if it has none or has ended."""
    if log_dir.failure is not None:
        return None
    path = os.path.join(log_dir.path, INCARNATION_FILE)
    try:
        content = read_file(path)
        was_closed = os.path.exists(os.path.join(log_dir.path, CLEAN_SHUTDOWN_FILE))
    except OSError as error:
        log_dir.fail("reading its incarnation", error)
        return None
    if content is None:
        return None
    found = parse_properties(content.decode("latin-1"))
    incarnation = found.get("incarnation", "")
    try:
        uuid_from_text(incarnation)
        if found.get("version") != VERSION:
            raise ValueError(f"unknown version {found.get('version')}")
    except ValueError as error:
        log.warning("%s: invalid incarnation: %s", path, error)
        return None
    if found.get("directories") != str(directories) or not (was_closed or found.get("boot.id") == boot_id):
        return None
    return incarnation


def _write(log_dir: LogDir, content: bytes) -> None:
    path = os.path.join(log_dir.path, INCARNATION_FILE)
    try:
        if read_file(path) == content:
            return
        try:
            with log_dir.space.loan():
                replace_file(path, content)
        except OSError as error:
            if error.errno not in TRANSIENT_ERRNOS:
                raise
            # Go on without the file, because a broker must start on a full disk, so that retention can free space. The
            # next start then has a new incarnation.
            log.warning("%s: failed to write the incarnation: %s", log_dir.path, error)
            _remove(log_dir)
    except OSError as error:
        log_dir.fail("writing its incarnation", error)


def _remove(log_dir: LogDir) -> None:
    """Deletes the incarnation file of a directory, if it exists. Raises OSError."""
    with suppress(FileNotFoundError):
        os.unlink(os.path.join(log_dir.path, INCARNATION_FILE))
