"""Tells whether the owner of a job is still there.

    owner   [ 0 | worker: 31 bits | number of the delivery: 32 bits ]

A worker is one open queue. It locks the byte with its number in the directory of the queue's file, and the system ends
that lock with the process. The file itself would not do, because it is replaced from time to time.
"""

cimport cython
from libc.stdint cimport int64_t, uint32_t
from posix.fcntl cimport F_RDLCK

from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle, open_handle
from kstore._native.system.byte_locks cimport is_byte_locked, set_lock

import os

from kstore._native.storage.new_files import open_file


cpdef int64_t worker_of(int64_t owner) noexcept:
    return owner >> 32


def open_for_lock(str path not None, like):
    """Opens a file, or creates it with the rights in the status `like`. Raises OSError.

    It is closed with the last reference to the result.
    """
    cdef int access = os.O_RDWR if os.access(path, os.W_OK) or not os.path.exists(path) else os.O_RDONLY
    cdef FileHandle handle = FileHandle.__new__(FileHandle)
    handle.fd = open_file(path, access | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, like)
    return handle


@cython.final
@cython.no_gc
@cython.freelist(8)
cdef class Lease:
    """The owner of one delivery. If it is dropped before it `has_ended`, the owner counts as gone.

    A `__del__` in Python would swallow a KeyboardInterrupt.
    """

    cdef readonly int64_t owner
    cdef public bint has_ended
    cdef list abandoned

    def __dealloc__(self):
        if self.abandoned is not None and not self.has_ended:
            self.abandoned.append(self.owner)


@cython.final
cdef class Worker:
    # The owners of the leases that were dropped.
    cdef readonly list abandoned
    cdef str directory
    cdef FileHandle handle
    cdef readonly int64_t number
    cdef object __weakref__
    cdef uint32_t leases

    def __cinit__(self, str directory not None):
        self.directory = directory
        self.abandoned = []
        self.number = 1 + int.from_bytes(os.urandom(4)) % (2**31 - 1)

    def appear(self):
        """Locks the byte. A later call does so in the directory that has the name then."""
        cdef FileHandle handle = open_handle(self.directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        raise_status(set_lock(handle.fd, F_RDLCK, self.number, 1), self.directory)
        self.handle = handle

    def share_byte(self, int64_t number):
        """Locks another byte until the next `appear`. True if another worker has locked it too."""
        cdef FileHandle handle = <FileHandle?>self.handle
        raise_status(set_lock(handle.fd, F_RDLCK, number, 1), self.directory)
        return self.is_locked(number)

    def leave(self):
        self.handle = None

    def new_lease(self):
        cdef Lease lease = Lease.__new__(Lease)
        self.leases += 1
        lease.owner, lease.abandoned = self.number << 32 | self.leases, self.abandoned
        return lease

    def gone(self, set owners not None):
        """The owners whose workers have ended."""
        cdef set alive = {self.number}
        for number in {worker_of(owner) for owner in owners} - alive:
            if self.is_locked(number):
                alive.add(number)
        return [owner for owner in owners if worker_of(owner) not in alive]

    cdef bint is_locked(self, int64_t number) except -1:
        cdef int status = is_byte_locked((<FileHandle?>self.handle).fd, number)
        if status < 0:
            raise_status(status, self.directory)
        return status
