"""The two calls of inotify(7) that the standard library lacks. Both raise OSError, and in the portable build always."""

import os

from libc.errno cimport errno


cdef extern from "ks_system.h" nogil:
    int ks_watches_open()
    int ks_watch_once(int fd, const char *path)


def open_inotify():
    """A descriptor from which events are read."""
    cdef int fd = ks_watches_open()
    cdef int error = errno
    if fd < 0:
        raise OSError(error, os.strerror(error))
    return fd


def watch_once(int fd, str directory not None):
    """Asks for an event at the next write to a file of the directory, or change of a name. Returns the watch's id."""
    cdef bytes path = os.fsencode(directory)
    cdef int watch = ks_watch_once(fd, path)
    cdef int error = errno
    if watch < 0:
        raise OSError(error, os.strerror(error), directory)
    return watch
