"""The two calls of inotify(7) that the standard library lacks. Both raise OSError."""

import os

from libc.errno cimport errno
from libc.stdint cimport uint32_t


cdef extern from "<sys/inotify.h>" nogil:
    int inotify_init1(int flags)
    int inotify_add_watch(int fd, const char *path, uint32_t mask)
    enum: IN_CLOEXEC, IN_MODIFY, IN_CREATE, IN_MOVED_TO, IN_MOVE_SELF, IN_DELETE_SELF, IN_ONESHOT


def open_inotify():
    """A descriptor from which events are read."""
    cdef int fd = inotify_init1(IN_CLOEXEC)
    cdef int error = errno
    if fd < 0:
        raise OSError(error, os.strerror(error))
    return fd


def watch_once(int fd, str directory not None):
    """Asks for an event at the next write to a file of the directory, or change of a name. Returns the watch's id."""
    cdef bytes path = os.fsencode(directory)
    cdef uint32_t mask = IN_MODIFY | IN_CREATE | IN_MOVED_TO | IN_MOVE_SELF | IN_DELETE_SELF | <uint32_t>IN_ONESHOT
    cdef int watch = inotify_add_watch(fd, path, mask)
    cdef int error = errno
    if watch < 0:
        raise OSError(error, os.strerror(error), directory)
    return watch
