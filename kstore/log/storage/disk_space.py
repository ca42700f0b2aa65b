"""The free space of a log directory: whether its disk is full, and the reserve that makes a full disk usable.

Every way to free space needs a little space first: a start writes checkpoints, and the deletion of a topic is a record.
So `.kstore_reserve` holds allocated blocks without content. They are lent to such an operation, and what it has not
used is taken back at once, before records or other programs get it. Kafka ignores the file.

In a cluster the reserve has a second part, into which a follower copies its leader's last records (rule full-disk).

A full disk counts as full until there is a margin of free space, so that it does not change its state with each append.
"""

import errno
import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, suppress
from threading import Lock

from kstore._native.log.fields import DiskSpaceCore
from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.file_table import PROBE_FILE, RESERVE_FILE
from kstore.model import TopicPartition

NO_SPACE = (errno.ENOSPC, errno.EDQUOT)

KIB, MIB = 1024, 1024 * 1024
BLOCK_BYTES = 4 * KIB
# The size of the reserve. At a stop a partition may need a block for each index, its snapshot and its epochs.
RESERVE_BYTES = MIB
RESERVE_BYTES_PER_PARTITION = 16 * KIB
# The part for copies is 1/16 of the file system, up to this size. It is allocated when less than 16 times as much is
# free, so most disks never have it.
MAX_COPY_BYTES, COPY_PART = 64 * MIB, 16
# Besides its batch, an append may write a leader epoch and entries of the indexes.
APPEND_EXTRA_BYTES = 16 * KIB
# The smallest loan, because XFS creates a file only if about 200 KiB are free. A start or stop leaves this much in the
# reserve, because another program may take what is lent.
SMALL_LOAN_BYTES = 256 * KIB
# In place of a size, this asks for a loan of the whole reserve except SMALL_LOAN_BYTES.
MOST_OF_RESERVE = -1
# A disk with less free space is full, even if no write has failed yet.
FULL_BELOW_BYTES = 64 * KIB
# The margin is 2% of the file system, within these limits.
MIN_MARGIN_BYTES, MAX_MARGIN_BYTES = 2 * MIB, 32 * MIB

_file_systems: dict[tuple[int, int], bytes] = {}


class FileSystemSize:
    """`available` bytes are for any user, `free` bytes also include the space that only root may use."""

    __slots__ = ("available", "free", "total")

    def __init__(self, path: str) -> None:
        try:
            found = os.statvfs(path)
        except OSError:
            found = None
        if found is None or not found.f_blocks:
            # Some file systems report no size. Only their refusals show that they are full.
            self.total = self.free = self.available = 2**62
        else:
            self.total = found.f_blocks * found.f_frsize
            self.free = found.f_bfree * found.f_frsize
            self.available = found.f_bavail * found.f_frsize

    @property
    def used_ratio(self) -> float:
        """The share that `df` shows, which leaves out the space that only root may use."""
        used = self.total - self.free
        return used / max(1, used + self.available)

    @property
    def margin(self) -> int:
        return min(max(self.total // 50, MIN_MARGIN_BYTES), MAX_MARGIN_BYTES, self.total // 4)


def needs_space_for_empty_files(path: str) -> bool:
    """True on XFS, where a log without a reserve could not roll, and so could never delete its active segment."""
    try:
        key = os.stat(path).st_dev, os.statvfs(path).f_fsid
    except OSError:
        return False
    if key not in _file_systems:
        _file_systems[key] = calls.file_system_of(path)
    return _file_systems[key] == b"xfs"


class DiskSpace(DiskSpaceCore):
    """The space of one log directory. Any thread may call its methods, and they raise no OSError.

    `is_full` and `last_size` are the results of the last measurement. `was_refused` is true if a write has found no
    space since then. `loans` counts the loans for which a part of the reserve is free now. The reserve has its part
    for copies if `takes_copies` is true. `promised` has the bytes that unfinished copies still need of it, and only the
    event loop uses it.
    """

    __slots__ = ("_before_loans", "_lock", "_path", "_wanted", "last_size", "promised", "takes_copies")

    def __init__(self, path: str) -> None:
        self._path = path
        self._lock = Lock()
        self.loans = 0
        # The size of the reserve before the loans that are open, and its full size without the part for copies.
        self._before_loans = self._wanted = 0
        self.takes_copies = False
        self.promised: dict[TopicPartition, int] = {}
        self.last_size: FileSystemSize | None = None
        self.is_full = False
        self.was_refused = False

    def can_spare(self, size: int) -> bool:
        """True if half of the reserve is left after a loan of `size` bytes to an operation that frees no space."""
        return self._reserved() - size >= self._wanted // 2

    def has_room(self, size: int, *, is_from_producers: bool) -> bool:
        """True if a full disk can take an append. The records of producers leave a part to the coordinators."""
        kept = self._wanted * 3 // 4 if is_from_producers else self._wanted // 2
        room = self._reserved() - kept
        # More than the margin is only free on a full disk if a quota keeps us from using it.
        if (last := self.last_size) is not None and last.available < last.margin and not self.loans:
            room = max(room, last.available)
        return size + sum(self.promised.values()) + APPEND_EXTRA_BYTES <= room

    def loan_for_append(self, size: int) -> AbstractContextManager[None]:
        """Lends the space for an append that consumers wait for, as long as half of the reserve is left."""
        # After its batch, the append may have to create a file.
        return self.loan(size + SMALL_LOAN_BYTES if self.can_spare(size + APPEND_EXTRA_BYTES) else 0)

    def confirm_margin(self) -> bool:
        """True if the margin is free right now. Otherwise the disk counts as full from the next measurement on, as
        after a refused write. It may wait for the disk."""
        with self._lock:
            if not self.is_short:
                size = FileSystemSize(self._path)
                if size.available < size.margin and self._lacks_margin(size):
                    self.was_refused = True
            return not self.is_short

    def measure(self, reserve_bytes: int) -> bool:
        """Fills the reserve up to `reserve_bytes`, and returns whether the disk is full. It may wait for the disk."""
        with self._lock:
            if self.loans:
                return self.is_full  # lent space would look free
            was_short, self.was_refused = self.is_short, False
            size = FileSystemSize(self._path)
            self._wanted = min(reserve_bytes, size.total // 8)
            reserved = self._reserved()
            if reserved < (wanted := self._wanted + self._copy_bytes(size, reserved)):
                self._fill(wanted)
                size = FileSystemSize(self._path)
            self.last_size = size
            if was_short:
                return self._lacks_margin(size)
            return size.available < SMALL_LOAN_BYTES and self._refuses(FULL_BELOW_BYTES)

    def _copy_bytes(self, size: FileSystemSize, reserved: int) -> int:
        """The size that the part for copies should have now. It leaves twice the margin, so it fills no disk."""
        if not self.takes_copies or size.available > COPY_PART * MAX_COPY_BYTES:
            return 0
        left = size.available + reserved - self._wanted - 2 * size.margin
        return max(0, min(left, size.total // COPY_PART, MAX_COPY_BYTES)) // BLOCK_BYTES * BLOCK_BYTES

    def _lacks_margin(self, size: FileSystemSize) -> bool:
        """Only an allocation is a proof of space, because the sizes show neither quotas nor a lack of inodes."""
        return size.free < size.margin or self._refuses(size.margin)

    @contextmanager
    def loan(self, size: int = SMALL_LOAN_BYTES) -> Iterator[None]:
        """Frees `size` bytes of the reserve during the block, if the disk lacks them. A size of 0 frees nothing."""
        is_lent = size != 0 and self._lend(size)
        try:
            yield
        finally:
            if is_lent:
                with self._lock:
                    if self.loans == 1:  # Otherwise it would take the space of another thread's loan.
                        self._fill(self._before_loans)
                    self.loans -= 1

    def _lend(self, size: int) -> bool:
        """Shrinks the reserve by `size` bytes, or at least by a small loan. False if nothing was lent."""
        reserved = self._reserved()
        size = max(reserved - SMALL_LOAN_BYTES if size == MOST_OF_RESERVE else size, SMALL_LOAN_BYTES)
        if not reserved or (not self.is_short and FileSystemSize(self._path).available >= size):
            return False
        with self._lock:
            reserved = self._reserved()
            try:
                with self._opened(RESERVE_FILE) as descriptor:
                    os.ftruncate(descriptor, max(0, reserved - size))
            except OSError:
                return False
            if not self.loans:
                self._before_loans = reserved
            self.loans += 1
        return True

    def _reserved(self) -> int:
        """The allocated size of the reserve. A copy of the directory may have the file without its blocks."""
        try:
            found = os.lstat(os.path.join(self._path, RESERVE_FILE))
        except OSError:
            return 0
        return min(found.st_size, 512 * found.st_blocks)

    def _fill(self, wanted: int) -> None:
        """Allocates as much of `wanted` bytes as the disk has."""
        with suppress(OSError), self._opened(RESERVE_FILE) as descriptor:
            size = self._reserved()
            step = min(wanted - size, FileSystemSize(self._path).free)
            # Only a file with holes is allocated from its start, because that visits all its blocks.
            start = size if size == os.fstat(descriptor).st_size else 0
            while step >= BLOCK_BYTES:
                try:
                    calls.reserve(descriptor, start, size + step - start)
                except OSError as error:
                    if error.errno not in NO_SPACE:
                        raise
                    step //= 2
                else:
                    start = size = size + step  # XFS demands free space even for the allocated part of a range.
                    step = min(step, wanted - size)

    def _refuses(self, size: int) -> bool:
        """True if there is no space for a new file of `size` bytes. Other errors are left to the logs."""
        try:
            with self._opened(PROBE_FILE) as descriptor:
                os.unlink(os.path.join(self._path, PROBE_FILE))
                calls.reserve(descriptor, 0, size)
        except OSError as error:
            return error.errno in NO_SPACE
        return False

    @contextmanager
    def _opened(self, name: str) -> Iterator[int]:
        descriptor = open_file(os.path.join(self._path, name), os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW)
        try:
            yield descriptor
        finally:
            os.close(descriptor)
