"""Locks on ranges of bytes. They belong to an open file, and end with its last descriptor. Functions raise OSError.

    file             bytes                       held by                                   see
    .lock            0, as a lock of a process   the owner of a log directory              log/dirs/dir_lock.py
                     from 1 on                   the same; the length names its process
                     below 2**62 - 1, shared     the members of a shared log               embedded/shared/membership.py
                     2**62 + 1, shared           the same, once they have joined
                     all                         Kafka
    .kstore_shared   0 to 2                      the turn, the maintainer and the members
                     1 to 2 times 2**56          the process with the turn, and the maintainer
                     from 8 * 2**56 on           the members, by their options
    meta.properties  0                           a broker that answers backups             snapshot_offsets.py
                     others                      a backup's request
    a log directory  slots of 2**40              reads that hold back compaction           log/cleaner/holds.py
    the directory    1 to 2**31 - 1              a worker, by its number                   embedded/queues/workers.pyx
    of a queue       from 2**31 on               the workers of a queue, by its name       embedded/queues/error_file.py

A length of 0 has no end. Only this module fills `struct flock`, whose fields have another order on each system.
"""

from libc.errno cimport EACCES, EAGAIN, errno
from libc.string cimport memset
from posix.fcntl cimport F_GETLK, F_RDLCK, F_SETLK, F_UNLCK, F_WRLCK, fcntl, flock

import os

cdef extern from "ks_system.h":
    enum: F_OFD_GETLK, F_OFD_SETLK

SHARED, EXCLUSIVE, UNLOCKED = F_RDLCK, F_WRLCK, F_UNLCK


cdef int call(int descriptor, int command, flock *request, short kind, int64_t start, int64_t length) noexcept nogil:
    memset(request, 0, sizeof(flock))
    request.l_type, request.l_start, request.l_len = kind, start, length
    return 0 if fcntl(descriptor, command, request) == 0 else -errno


cdef int set_lock(int descriptor, short kind, int64_t start, int64_t length) noexcept:
    """0 or -errno. It keeps the GIL."""
    cdef flock request
    return call(descriptor, F_OFD_SETLK, &request, kind, start, length)


cdef int is_byte_locked(int descriptor, int64_t number) noexcept:
    """1 if another open file has a lock there, 0, or -errno. It keeps the GIL."""
    cdef flock found
    cdef int status = call(descriptor, F_OFD_GETLK, &found, F_WRLCK, number, 1)
    return status if status else <int>(found.l_type != F_UNLCK)


cdef bint attempt(int descriptor, int command, short kind, int64_t start, int64_t length) except -1:
    cdef flock request
    cdef int status
    with nogil:
        status = call(descriptor, command, &request, kind, start, length)
    if status not in (0, -EAGAIN, -EACCES):
        raise OSError(-status, os.strerror(-status))
    return status == 0


cdef tuple find(int descriptor, int command, int64_t start, int64_t length):
    cdef flock found
    cdef int status
    with nogil:
        status = call(descriptor, command, &found, F_WRLCK, start, length)
    if status:
        raise OSError(-status, os.strerror(-status))
    return None if found.l_type == F_UNLCK else (found.l_start, found.l_len, found.l_pid)


def try_lock(int descriptor, short kind, int64_t start=0, int64_t length=0):
    """False if another lock excludes this one."""
    return attempt(descriptor, F_OFD_SETLK, kind, start, length)


def try_lock_as_process(int descriptor, int64_t start, int64_t length):
    """An exclusive POSIX lock, which ends when the process closes any descriptor of the file."""
    return attempt(descriptor, F_SETLK, F_WRLCK, start, length)


def find_lock(int descriptor, int64_t start=0, int64_t length=0, *, bint as_process=False):
    """Start, length and process of a lock of another open file, or None. The process is below 1 if it is unknown.

    `as_process` finds the lock of this open file too, and no POSIX lock of this process.
    """
    return find(descriptor, F_GETLK if as_process else F_OFD_GETLK, start, length)


def locked_range(int descriptor, int64_t start, int64_t length):
    """Start and length of a lock that another open file has in a range, or None."""
    found = find(descriptor, F_OFD_GETLK, start, length)
    return found and found[:2]
