"""The locks of one process on a shared log. The system ends them with the process.

    .lock             a shared lock, which keeps out Kafka and all other exclusive owners. A member also has the byte
                      PRESENT, which shows it even if the other file was deleted
    .kstore_shared    [ SharedPage | the options of the members, as JSON ], and these locks:

    flock                        the appender that changes the end of the log
    byte TURN                    the process that opens or closes the log
    byte MAINTAINER              the process that does the background work
    byte MEMBER                  shared by the users of the page. Without one the content of the file is void
    region 1 + TURN, MAINTAINER  the byte with the number of the process that has that byte
    region 8 + Subject           shared by the members: the byte with the CRC-32 of their options for the subject

The portable build takes no flock alongside byte locks, so its appenders lock `.kstore_appends` instead.
"""

import errno
import fcntl
import json
import logging
import os
from contextlib import suppress
from io import FileIO
from weakref import WeakSet
from zlib import crc32

from kstore._native.monitor import Monitor, after_fork
from kstore._native.storage.new_files import make_log_directory, open_file
from kstore._native.system import calls
from kstore._native.system.byte_locks import (
    EXCLUSIVE,
    SHARED,
    UNLOCKED,
    locked_range,
    try_lock,
)
from kstore.common.late_imports import hold_across_forks
from kstore.embedded.process.locks import becomes_true
from kstore.embedded.shared.member_options import MemberOptions, Subject
from kstore.embedded.shared_page import HAS_SEVERAL_OPTIONS, PAGE_BYTES, SharedPage
from kstore.errors import ConfigError
from kstore.log.dirs.dir_lock import holder_of, in_use, pid_in, process_number
from kstore.log.dirs.mounts import refuse_unmounted
from kstore.log.file_table import APPENDS_FILE, LOCK_FILE, SHARED_FILE
from kstore.log.storage.checkpoint_file import fsync_directory

logger = logging.getLogger(__name__)

TURN, MAINTAINER, MEMBER = range(3)
REGION = 2**56
# The length of the shared lock on `.lock`, which must not cover PRESENT.
LOCK_BYTES = 2**62 - 1
PRESENT = 2**62 + 1
NETWORK_FILE_SYSTEMS = (b"nfs", b"nfs4", b"cifs", b"smb3", b"ceph", b"afs", b"lustre", b"fuse.sshfs", b"fuse.glusterfs")

_memberships: WeakSet[Membership] = WeakSet()
# No fork comes between the opening of a file and its entry in `_files`.
_forks = Monitor()


class Membership:
    """Its methods raise OSError."""

    def __init__(self, root: str, own_options: MemberOptions) -> None:
        self._root = root
        self._path = os.path.join(root, SHARED_FILE)
        self._own_options = own_options
        self._files: list[FileIO] = []
        self._opened: dict[str, os.stat_result] = {}
        self.descriptor = self.appends_descriptor = -1
        _memberships.add(self)

    def open(self) -> None:
        """Raises DirectoryInUseError if the directory has an exclusive owner, ConfigError."""
        try:
            refuse_unmounted(self._root)
        except OSError as error:
            raise ConfigError(f"{self._root}: {error.strerror}") from error
        if not os.path.isdir(self._root):
            make_log_directory(self._root)
            fsync_directory(os.path.dirname(self._root))
        if (kind := calls.file_system_of(self._root)) in NETWORK_FILE_SYSTEMS:
            raise ConfigError(f"{self._root}: shared=True needs a local file system, not {kind.decode()}")
        path = os.path.join(self._root, LOCK_FILE)
        descriptor = _forks.run_locked(self._open_file, path)
        if not try_lock(descriptor, SHARED, 0, LOCK_BYTES):
            raise in_use(path, holder_of(descriptor))
        self.descriptor = self.appends_descriptor = _forks.run_locked(self._open_file, self._path)
        if not calls.KEEPS_LOCKS_APART:
            self.appends_descriptor = _forks.run_locked(self._open_file, os.path.join(self._root, APPENDS_FILE))

    def _open_file(self, path: str) -> int:
        self._files.append(FileIO(open_file(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW), "r+"))
        self._opened[path] = os.fstat(descriptor := self._files[-1].fileno())
        return descriptor

    @property
    def is_in_place(self) -> bool:
        """False if the path leads to none of the locked files, and so perhaps to the log of other processes."""
        for path, status in self._opened.items():
            with suppress(FileNotFoundError):
                if os.path.samestat(status, os.stat(path)):
                    return True
        return False

    # --- locks ---

    def take(self, byte: int) -> bool:
        """False if another process has the byte."""
        if not try_lock(self.descriptor, EXCLUSIVE, byte, 1):
            return False
        try_lock(self.descriptor, SHARED, (1 + byte) * REGION + process_number(), 1)
        return True

    def release(self, byte: int) -> None:
        try_lock(self.descriptor, UNLOCKED, (1 + byte) * REGION, REGION)
        try_lock(self.descriptor, UNLOCKED, byte, 1)

    def holder_of(self, byte: int) -> int | None:
        """The process that has the byte, if it is known."""
        found = locked_range(self.descriptor, (1 + byte) * REGION, REGION)
        return None if found is None else pid_in(found[0] % REGION)

    def become_member(self) -> None:
        for subject in Subject:
            try_lock(self.descriptor, SHARED, self._byte_for(subject), 1)
        try_lock(self.descriptor, SHARED, MEMBER, 1)
        try_lock(self._files[0].fileno(), SHARED, PRESENT, 1)

    @property
    def is_alone(self) -> bool:
        return locked_range(self.descriptor, MEMBER, 1) is None

    def _byte_for(self, subject: Subject) -> int:
        return (8 + subject) * REGION + 1 + crc32(self._own_options.subjects[subject].encode(errors="replace"))

    def all_agree_on(self, subject: Subject) -> bool:
        start, own = (8 + subject) * REGION, self._byte_for(subject)
        return not locked_range(self.descriptor, start, own - start) and not locked_range(
            self.descriptor, own + 1, 2**32
        )

    # --- the page and the options. The caller has the TURN. ---

    def create_page(self) -> SharedPage:
        """Overwrites the file, which needs no new block on a full disk."""
        if not becomes_true(lambda: locked_range(self._files[0].fileno(), PRESENT, 1) is None):
            raise ConfigError(f"{self._path} was deleted or replaced: close the log in all processes")
        self._write(0, bytes(PAGE_BYTES))
        self._store(self._own_options.values)
        return self._map()

    def open_page(self) -> SharedPage:
        """Raises ConfigError."""
        stored, own = self._stored_options(), self._own_options.values
        differing = [name for name, theirs in stored.items() if own.get(name, theirs) != theirs]
        page = self._map()
        if not self.all_agree_on(Subject.ALL):
            page[HAS_SEVERAL_OPTIONS] = True
            line = (
                "%s: joining processes with other options: %s. Each process appends and flushes with its own options."
                " A record is deleted only if all of them would delete it"
            )
            # The stored options are those of one member. If they equal ours, it is unknown which ones differ.
            logger.warning(line, self._root, ", ".join(f"{name}={own[name]}" for name in differing or own))
        elif differing:
            self.store_own_options(page)
        return page

    def store_own_options(self, page: SharedPage) -> None:
        """All members agree again."""
        self._store(self._own_options.values)
        page[HAS_SEVERAL_OPTIONS] = False

    def _stored_options(self) -> dict[str, str]:
        status = os.fstat(self.descriptor)
        try:
            stored = json.loads(os.pread(self.descriptor, status.st_size, PAGE_BYTES))
        except ValueError:
            stored = {}
        if stored.get("format") != calls.SHARED_FORMAT:
            state = "in use by another release or build" if "format" in stored else "damaged"
            raise ConfigError(f"{self._path} is {state}: close the log in all processes")
        if stored["device"] != status.st_dev:
            raise ConfigError(f"{self._root} is shared through another mount: all processes have to use the same one")
        if stored.get("appends", self._appends_inode) != self._appends_inode:
            raise ConfigError(f"{self._root}/{APPENDS_FILE} was deleted or replaced: close the log in all processes")
        return dict(stored["options"])

    @property
    def _appends_inode(self) -> int:
        return os.fstat(self.appends_descriptor).st_ino

    def _store(self, options: dict[str, str]) -> None:
        """Spaces cover a longer text, so that a kill cannot come between a write and a truncation."""
        status = os.fstat(self.descriptor)
        files = {"device": status.st_dev, "appends": self._appends_inode}
        text = json.dumps({"format": calls.SHARED_FORMAT, **files, "options": options})
        self._write(PAGE_BYTES, text.ljust(status.st_size - PAGE_BYTES).encode())

    def _write(self, position: int, content: bytes) -> None:
        while content:
            written = os.pwrite(self.descriptor, content, position)
            position, content = position + written, content[written:]

    def _map(self) -> SharedPage:
        try:
            return SharedPage(self._path)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            raise ConfigError(
                f"{self._root}: shared=True needs a file system that maps files into memory, unlike FUSE with direct_io"
            ) from None

    # --- the end ---

    def close(self) -> None:
        for file in reversed(self._files):
            # Closing is not enough while a child that was just forked still has the file.
            with suppress(OSError):
                fcntl.flock(file, fcntl.LOCK_UN)
                try_lock(file.fileno(), UNLOCKED)
        _forks.run_locked(self.close_files)

    def close_files(self) -> None:
        self.descriptor = self.appends_descriptor = -1
        while self._files:
            self._files.pop().close()


def _after_fork() -> None:
    """An inherited lock would not exclude the parent, and would outlive it."""
    _forks.reset_lock()
    for membership in list(_memberships):
        membership.close_files()


hold_across_forks(_forks.hold, _forks.let_go)
after_fork(_after_fork)
