"""The changes of a queue in a file that several processes share. `embedded/queues/queue_file.py` has its header.

    entry   [ first offset: 8 | last offset: 8 | owner: 8 | until: 8 | count: 4 | state: 4 | cause: 4 | CRC32C: 4 ]

An entry is a Change. With the state LAST_RECORD it has the offset of a record instead, its checksum as the owner, and
in `until` the id of the log's last recovery (`log/recoveries.py`), or 0. With the count RUN, its last offset is a run
of the recurring job whose number is in `cause`. Earlier releases ignore these fields.
Each CRC continues the one before, so an entry counts only behind the entries that its writer has seen. Zeros follow
the last entry, so that an fsync changes no size.

A process locks the file, applies the entries of the others, decides, and appends its own.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from cpython.exc cimport PyErr_CheckSignals
from libc.errno cimport EAGAIN, EDQUOT, EINTR, ENOENT, ENOSPC
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t
from libc.string cimport memcmp

from kstore._native.libkstore cimport (
    ks_crc32c,
    ks_file_append,
    ks_file_inode,
    ks_file_read,
    ks_file_sync,
    ks_load32,
    ks_load64,
    ks_store32,
    ks_store64,
)
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle, open_handle, read_bytes
from kstore._native.storage.file_lock cimport lock_file, unlock_file
from kstore.log.queues.deliveries cimport ARCHIVED, GAP, Change, Deliveries, Status, new_change

import os

from kstore.errors.disk_full import raise_if_disk_full

cpdef enum:
    ENTRY_SIZE = 48

cdef enum:
    CRC_SIZE = 4
    CRC_POSITION = ENTRY_SIZE - CRC_SIZE
    LAST_RECORD = -1
    RUN = 2
    READ_SIZE = CRC_SIZE + 16 * ENTRY_SIZE


def last_record(int64_t offset, uint32_t checksum, int64_t recovery_id):
    """The entry that sets `record_offset`, `record_checksum` and `recovery_id`."""
    return new_change(offset, offset, Status(LAST_RECORD, 0, 0, checksum, recovery_id))


def with_run(Change last not None, int64_t offset, int32_t series):
    """Makes an entry of `last_record` also add to `runs`."""
    cdef Status status = last.status
    status.count, status.cause = RUN, series
    return new_change(last.first_offset, offset, status)


cpdef bytes encode_entries(list changes, uint32_t crc):
    """`crc` is that of the preceding entry or header."""
    cdef Change change
    cdef bytes data = PyBytes_FromStringAndSize(NULL, len(changes) * ENTRY_SIZE)
    cdef uint8_t *p = <uint8_t *>PyBytes_AS_STRING(data)
    for each in changes:
        change = <Change?>each
        ks_store64(p, change.first_offset)
        ks_store64(p + 8, change.last_offset)
        ks_store64(p + 16, change.status.owner)
        ks_store64(p + 24, change.status.until_ms)
        ks_store32(p + 32, change.status.count)
        ks_store32(p + 36, change.status.state)
        ks_store32(p + 40, change.status.cause)
        crc = ks_crc32c(crc, p, CRC_POSITION)
        ks_store32(p + CRC_POSITION, <int32_t>crc)
        p += ENTRY_SIZE
    return data


cdef Change decode_entry(const uint8_t *p):
    return new_change(
        ks_load64(p),
        ks_load64(p + 8),
        Status(ks_load32(p + 36), ks_load32(p + 32), ks_load32(p + 40), ks_load64(p + 16), ks_load64(p + 24)),
    )


cdef bint is_zero(const uint8_t *p, Py_ssize_t size) noexcept:
    """True if the first byte is zero, and each byte equals the next one. memcmp is much faster than a loop."""
    return size <= 0 or (p[0] == 0 and memcmp(p, p + 1, size - 1) == 0)


# The files in whose `run` a thread is.
cdef set running = set()


cdef class ChangeFile(Monitor):
    def __init__(self, str path not None):
        self.path, self.encoded_path = path, os.fsencode(path)

    def run(self, function, *arguments):
        """Calls `function` while the state is current, and no other thread or process uses it.

        Signal handlers run at once. After any exception the state is loaded again, because it may be ahead of the file.
        """
        if running and self.interrupted_file() is not None:
            raise self.reentrant_error()
        self.enter()
        self.is_busy = True
        try:
            running.add(self)
            if self.refusal is not None:
                self.refuse()
            self.lock_and_update()
            return function(*arguments)
        except BaseException as error:
            self.deliveries = None
            raise_if_disk_full(error, self.path)
            raise
        finally:
            if self.handle is not None:
                unlock_file(self.handle.fd)
            running.discard(self)
            self.is_busy = False
            self.mutex.release()
            if self.postponed:
                self.run_postponed()

    cpdef ChangeFile interrupted_file(self):
        """The object of the same file in whose `run` this thread is, or None. All others have to wait for it."""
        cdef ChangeFile other
        for other in running:
            if other.is_busy and other.mutex.is_owned() and other.path == self.path:
                return other
        return None

    cdef int lock(self) except -1:
        cdef FileHandle handle = self.handle
        cdef int status = -EINTR
        cdef Py_ssize_t depth
        while status == -EINTR or status == -EAGAIN:
            PyErr_CheckSignals()
            if status == -EAGAIN:
                self.check_can_leave_inner()
                self._on_long_wait()
            depth = self.leave_inner()  # Another queue object of this process may have the file, and read the log.
            with nogil:
                status = lock_file(handle.fd, True)
            self.return_to_inner(depth)
        return raise_status(status, self.path)

    cdef int lock_and_update(self) except -1:
        cdef int64_t inode
        while True:
            if self.handle is None:
                self.deliveries = None
                handle = open_handle(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC)
                self.inode = ks_file_inode((<FileHandle>handle).fd, b"")
                raise_status(self.inode, self.path)
                self.handle = handle
            self.lock()
            inode = ks_file_inode(self.handle.fd, self.encoded_path)
            if inode != self.inode:
                # The file was replaced or deleted.
                raise_status(0 if inode == -ENOENT else inode, self.path)
                unlock_file(self.handle.fd)
                self.handle = None
            elif self.deliveries is None or not self.catch_up():
                self.load(os.fstat(self.handle.fd))
            elif self.position >= self.limit:
                self.compact()
            else:
                return 0

    def read(self, int64_t size):
        return read_bytes(<FileHandle?>self.handle, self.path, 0, size)

    def begin(self, Deliveries deliveries not None, bytes content not None, Py_ssize_t header_size, int64_t limit):
        """Replays the entries behind the header, which ends with a CRC. False if there is a damaged one."""
        cdef const uint8_t *data = content
        if not CRC_SIZE <= header_size <= len(content):
            raise ValueError(f"{len(content)} bytes are too few for a header of {header_size} bytes")
        self.deliveries, self.failed, self.runs, self.limit = deliveries, {}, {}, limit
        self.record_offset, self.record_checksum, self.recovery_id = -1, 0, 0
        self.position, self.crc = header_size, <uint32_t>ks_load32(data + header_size - CRC_SIZE)
        self.replay(data + header_size, len(content) - header_size)
        return is_zero(data + self.position, len(content) - self.position)

    cdef bint catch_up(self) except -1:
        """Applies the entries of other processes. False if the file does not continue the known entries."""
        cdef uint8_t data[READ_SIZE]
        cdef int64_t size, used = READ_SIZE
        while used == READ_SIZE:
            size = ks_file_read(self.handle.fd, data, READ_SIZE, self.position - CRC_SIZE, True)
            raise_status(size, self.path)
            if size < CRC_SIZE or <uint32_t>ks_load32(data) != self.crc:
                return False
            used = CRC_SIZE + self.replay(data + CRC_SIZE, size - CRC_SIZE)
        return is_zero(data + used, min(size - used, ENTRY_SIZE))

    cdef Py_ssize_t replay(self, const uint8_t *data, Py_ssize_t size) except -1:
        """Applies the valid entries at the start of the data, and returns their size."""
        cdef Change change
        cdef uint32_t crc
        cdef Py_ssize_t used = 0
        while size - used >= ENTRY_SIZE:
            crc = ks_crc32c(self.crc, data + used, CRC_POSITION)
            if crc != <uint32_t>ks_load32(data + used + CRC_POSITION) or is_zero(data + used, ENTRY_SIZE):
                break
            change = decode_entry(data + used)
            if change.status.state != LAST_RECORD:
                self.deliveries.apply(change)
            self.note(change)
            self.crc = crc
            self.position += ENTRY_SIZE
            used += ENTRY_SIZE
        return used

    cdef int note(self, Change change) except -1:
        """Applies a change to the state beside `deliveries`."""
        cdef int64_t offset
        if change.status.state == LAST_RECORD:
            self.record_offset, self.record_checksum = change.first_offset, <uint32_t>change.status.owner
            self.recovery_id = change.status.until_ms
            if change.status.count == RUN:
                self.runs[change.last_offset] = change.status.cause
        elif change.status.state == ARCHIVED and change.status.cause != GAP:
            for offset in range(change.first_offset, change.last_offset + 1):
                self.failed[offset] = new_change(offset, offset, change.status)
        elif change.last_offset - change.first_offset < len(self.failed):
            for offset in range(change.first_offset, change.last_offset + 1):
                self.failed.pop(offset, None)
        elif self.failed:
            self.failed = {
                at: each for at, each in self.failed.items() if not change.first_offset <= at <= change.last_offset
            }
        return 0

    def store(self, list changes not None):
        """Writes changes that `deliveries` has already, with one system call. Only `run` may lead here."""
        cdef FileHandle handle = <FileHandle?>self.handle
        cdef bytes entries = encode_entries(changes, self.crc)
        cdef const uint8_t *data = entries
        cdef int64_t status, size = len(entries)
        if not size:
            return
        with nogil:
            status = ks_file_append(handle.fd, data, size, self.position)
        for change in changes:
            self.note(change)
        self.writes += 1
        if status == -ENOSPC or status == -EDQUOT:
            self.compact_in_place()
            return
        raise_status(status, self.path)
        self.position += size
        self.crc = <uint32_t>ks_load32(data + size - CRC_SIZE)

    def overwrite(self, bytes content not None, int64_t size):
        """Makes a header and its entries the content of the locked file, with zeros up to `size`."""
        cdef FileHandle handle = <FileHandle?>self.handle
        padded, written = content.ljust(size, b"\0"), 0
        while written < len(padded):
            written += os.pwrite(handle.fd, padded[written:], written)
        self.position, self.crc = len(content), int.from_bytes(content[len(content) - CRC_SIZE :])
        self.writes += 1

    def forget_state(self):
        self.deliveries = None

    def records_read(self, Py_ssize_t header_size):
        """(offset, checksum) of all entries with the state LAST_RECORD."""
        cdef Change change
        cdef Py_ssize_t position
        cdef bytes content = self.read(self.position)
        found = []
        for position in range(max(header_size, 0), len(content) - ENTRY_SIZE + 1, ENTRY_SIZE):
            change = decode_entry(<const uint8_t *>content + position)
            if change.status.state == LAST_RECORD:
                found.append((change.first_offset, change.status.owner))
        return found

    def sync_entries(self):
        """Makes the content durable, without the lock. False if the file is not open."""
        cdef FileHandle handle = self.handle
        cdef int64_t status
        if handle is None:
            return False
        with nogil:
            status = ks_file_sync(handle.fd)
        raise_status(status, self.path)
        return True

    def drop_file(self):
        self.handle = None
