"""The locks of one process on a shared log. The system ends them with the process.

.lock             a shared lock, which keeps out Kafka and all other exclusive owners. A member also has
                      a shared flock, which shows it even if the other file was deleted
.kstore_shared    [ SharedPage | the terms of the first member, as JSON ], and these locks:

    flock         the appender that changes the end of the log
    byte TURN     the process that opens or closes the log
    byte KEEPER   the process that does the background work
    byte MEMBER   shared by the processes that use the page. Without one the content of the file is void
"""

import fcntl
import json
import os
from collections.abc import Mapping
from contextlib import suppress
from io import FileIO
from weakref import WeakSet

from kstore._native.library.shared_page import PAGE_BYTES, SharedPage
from kstore._native.monitor import Monitor, after_fork
from kstore.embedded.process.locks import becomes_true, try_flock
from kstore.errors import ConfigError, InvalidConfigError
from kstore.log.dirs.dir_lock import holder_of, in_use, locked_range, try_lock
from kstore.log.file_table import LOCK_FILE, SHARED_FILE
from kstore.log.storage.checkpoint_file import fsync_directory, read_file
from kstore.log.storage.directory import file_system_of

TURN, KEEPER, MEMBER = range(3)
# It rises when a release changes the page or the locks.
FORMAT = 1
NETWORK_FILE_SYSTEMS = (b"nfs", b"nfs4", b"cifs", b"smb3", b"ceph", b"afs", b"lustre", b"fuse.sshfs", b"fuse.glusterfs")

_memberships: "WeakSet[Membership]" = WeakSet()
# No fork comes between the opening of a file and its entry in `_files`.
_forks = Monitor()


class Membership:
    """Its methods raise OSError."""

    def __init__(self, root: str, options: Mapping[str, str]) -> None:
        self._root = root
        self._path = os.path.join(root, SHARED_FILE)
        self._options = options
        self._files: list[FileIO] = []
        self._opened: dict[str, os.stat_result] = {}
        self.descriptor = -1
        _memberships.add(self)

    def open(self) -> None:
        """Raises DirectoryInUseError if the directory has an exclusive owner, ConfigError."""
        if not os.path.isdir(self._root):
            os.makedirs(self._root, exist_ok=True)
            fsync_directory(os.path.dirname(self._root))
        if (kind := file_system_of(self._root)) in NETWORK_FILE_SYSTEMS:
            raise ConfigError(f"{self._root}: shared=True needs a local file system, not {kind.decode()}")
        path = os.path.join(self._root, LOCK_FILE)
        descriptor = _forks.run_locked(self._open_file, path)
        if not try_lock(descriptor, fcntl.F_RDLCK):
            raise in_use(path, holder_of(descriptor))
        self.descriptor = _forks.run_locked(self._open_file, self._path)

    def _open_file(self, path: str) -> int:
        self._files.append(FileIO(os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o644), "r+"))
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

    def take(self, byte: int) -> bool:
        """False if another process has the byte."""
        return try_lock(self.descriptor, fcntl.F_WRLCK, byte, 1)

    def become_member(self) -> None:
        try_lock(self.descriptor, fcntl.F_RDLCK, MEMBER, 1)
        fcntl.flock(self._files[0], fcntl.LOCK_SH)

    def release(self, byte: int) -> None:
        try_lock(self.descriptor, fcntl.F_UNLCK, byte, 1)

    @property
    def is_alone(self) -> bool:
        return locked_range(self.descriptor, MEMBER, 1) is None

    def create_page(self) -> SharedPage:
        """Overwrites the file, which needs no new block on a full disk."""
        if not becomes_true(lambda: try_flock(self._files[0].fileno())):
            raise ConfigError(f"{self._path} was deleted or replaced: close the log in all processes")
        terms = {"format": FORMAT, "device": os.fstat(self.descriptor).st_dev, "options": self._options}
        with open(self._path, "r+b") as file:
            file.write(bytes(PAGE_BYTES) + json.dumps(terms).encode())
            file.truncate()
        return SharedPage(self._path)

    def open_page(self) -> SharedPage:
        """Raises ConfigError or InvalidConfigError if this process does not agree with the members."""
        try:
            terms = json.loads((read_file(self._path) or b"")[PAGE_BYTES:])
        except ValueError:
            terms = {}
        if terms.get("format") != FORMAT:
            raise ConfigError(f"{self._path} is damaged or of another release: close the log in all processes")
        if terms["device"] != os.fstat(self.descriptor).st_dev:
            raise ConfigError(f"{self._root} is shared through another mount: all processes have to use the same one")
        for name, theirs in terms["options"].items():
            if (ours := self._options.get(name, theirs)) != theirs:
                raise InvalidConfigError(
                    f"{name}: {self._root} is shared with the value {theirs}, not {ours}. Give all processes the same"
                    " options, and close the log in all of them to change one"
                )
        return SharedPage(self._path)

    def close(self) -> None:
        for file in reversed(self._files):
            # Closing is not enough while a child that was just forked still has the file.
            with suppress(OSError):
                fcntl.flock(file, fcntl.LOCK_UN)
                try_lock(file.fileno(), fcntl.F_UNLCK)
        _forks.run_locked(self.close_files)

    def close_files(self) -> None:
        self.descriptor = -1
        while self._files:
            self._files.pop().close()


def _after_fork() -> None:
    """An inherited lock would not exclude the parent, and would outlive it."""
    _forks.reset_lock()
    for membership in list(_memberships):
        membership.close_files()


os.register_at_fork(before=_forks.hold, after_in_parent=_forks.let_go)
after_fork(_after_fork)
