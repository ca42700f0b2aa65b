"""The exclusive flock of a file, with a limit of the wait.

A blocking flock has no timeout, so a process could not tell that it waits for one that is stopped.
"""

from libc.errno cimport EAGAIN, EINTR, errno
from posix.time cimport nanosleep, timespec

cdef extern from "<sys/file.h>" nogil:
    enum: LOCK_EX, LOCK_NB, LOCK_UN
    int flock(int fd, int operation)

cdef enum:
    SHORTEST_PAUSE_NS = 20_000
    PATIENCE_NS = 100_000_000


cdef int lock_file(int fd, bint wait) noexcept nogil:
    """0, or -errno: EAGAIN after a tenth of a second or without `wait`, EINTR after a signal."""
    cdef timespec pause
    cdef long waited_ns = 0
    while flock(fd, LOCK_EX | LOCK_NB) != 0:
        if errno != EAGAIN or not wait or waited_ns >= PATIENCE_NS:
            return -errno
        pause.tv_sec, pause.tv_nsec = 0, SHORTEST_PAUSE_NS + waited_ns // 8
        if nanosleep(&pause, NULL) != 0:
            return -EINTR
        waited_ns += pause.tv_nsec
    return 0


cdef void unlock_file(int fd) noexcept nogil:
    flock(fd, LOCK_UN)
