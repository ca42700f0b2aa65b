"""Finds single records in the files of another process, without a listing of their directory.

A deleted or replaced segment is never read: a file is opened by its name, or has the ctime that it had then. Files stay
open only in a burst of look-ups, and only for a moment, because they would keep the space of deleted segments.
Positions are only hints: a record counts if its batch has the right offsets and CRC.

Only a table may get a record from a file that was replaced, because it knows that the record is still current.
"""

cimport cython
from libc.stdint cimport INT32_MAX, INT64_MAX, int64_t, uint8_t
from posix.fcntl cimport O_CLOEXEC, O_RDONLY, open as open_file

from kstore._native.libkstore cimport ks_file_changed_ns, ks_file_read
from kstore._native.storage.file cimport FileHandle
from kstore._native.storage.index cimport OffsetIndex
from kstore.embedded.reading.lookup cimport Place, Search, finder, new_search
from kstore.embedded.reading.read_ahead cimport block_of

import _thread
import os
import threading
from bisect import bisect_right
from itertools import count

from kstore._native.signals import uninterrupted
from kstore.errors import KstoreError

cdef extern from "<fcntl.h>":
    enum: AT_FDCWD, O_NOFOLLOW

cdef enum:
    # Behind the last known position a search ends after so many bytes. The caller then notes more positions.
    TAIL_BYTES = 32 * 1024
    # A burst begins after so many look-ups in one log. The process then keeps so many files open, for KEPT_S.
    BURST = 64
    MOST_KEPT = 32

KEPT_S = 0.5

# All read-only logs of a process share these, so that their memory does not grow with them.
cdef dict index_blocks = {}
# They are negative, because `finder` also knows the files of this process.
cdef object versions = count(-1, -1)
cdef object states = count(1)
# A Keeper for each file that it has kept.
cdef list keepers = []


cdef class PositionsCore:
    """The fields of `positions.py`."""

    cdef public OffsetIndex _index
    cdef public list _own
    cdef str path
    cdef bytes encoded_path
    cdef int64_t version

    def __init__(self, str path not None):
        self.path, self.encoded_path, self.version = path, os.fsencode(path), next(versions)

    cdef object find(self, FileHandle handle, Search search):
        cdef Search exact = search
        record = finder.find(handle, self.path, &exact) if finder.recall(&exact) else None
        if record is not None:
            return record
        try:
            self.narrow(&search)
        except (KstoreError, OSError, ValueError):
            return None
        return finder.find(handle, self.path, &search) if search.position >= 0 else None

    cdef int narrow(self, Search *search) except -1:
        cdef list own = self._own
        cdef OffsetIndex index = <OffsetIndex?>self._index
        cdef bint is_in_tail
        if own and own[0][0] <= search.offset:
            number = bisect_right(own, (search.offset, INT64_MAX))
            search.position, is_in_tail = own[number - 1][1], number == len(own)
        else:
            try:
                search.position = index.position_before(search.offset, index_blocks, &search.expected_bytes)
                is_in_tail = not own and search.offset >= index._last_offset
            except FileNotFoundError:
                is_in_tail = not own
            finally:
                index.release_descriptor()
        if is_in_tail:
            search.end = search.position + TAIL_BYTES
        return 0


@cython.final
cdef class OpenFile:
    """A segment with its `positions`, or a directory. Its descriptor is -1 if it could not be opened."""

    cdef FileHandle handle
    cdef PositionsCore positions
    cdef int64_t kept_ns
    # No other kept file has had this number. 0 if the file is not kept.
    cdef int64_t state

    def __cinit__(self, const char *path, PositionsCore positions):
        self.handle, self.positions = FileHandle.__new__(FileHandle), positions
        with nogil:
            self.handle.fd = open_file(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)

    cdef int64_t read_ns(self) noexcept:
        with nogil:
            return ks_file_changed_ns(self.handle.fd, "")

    cdef bint has_zeros_at(self, int64_t position) noexcept:
        """True if no batch has been begun there."""
        cdef int64_t size
        cdef int64_t start[2]
        start[0] = start[1] = 0
        with nogil:
            size = ks_file_read(self.handle.fd, <uint8_t *>start, sizeof(start), position, True)
        return size >= 0 and not (start[0] or start[1])


cdef class Keeper:
    """Keeps files open in a burst. `is_settled` tells whether the next change of a file will give it another ctime."""

    cdef object is_settled
    cdef int64_t looks
    cdef dict kept

    def __cinit__(self, *_):
        self.kept = {}

    def release(self):
        """Closes the files."""
        self.looks = 0
        self.kept.clear()

    cdef bint note_time(self, OpenFile file) except -1:
        """True if the file may be kept."""
        file.kept_ns = file.read_ns() if len(keepers) < MOST_KEPT else 0
        return file.kept_ns != 0 and self.is_settled(file.kept_ns)

    cdef int keep(self, key, OpenFile file) except -1:
        file.state = next(states)
        keepers.append(self)
        self.kept[key] = file
        if len(keepers) == 1:
            try:
                uninterrupted(_release_later)
            except BaseException as error:
                _release_all()
                if not isinstance(error, RuntimeError):  # That means only that no thread can be started.
                    raise
        return 0


cdef int64_t changed_ns(const char *path) noexcept:
    with nogil:
        return ks_file_changed_ns(AT_FDCWD, path)


@cython.final
cdef class FileTimes(Keeper):
    """Tells whether files or directories have changed, with one system call for each."""

    # (path, ctime) of each. None if a change of one might not show.
    cdef list times
    # The position in the last of them at which zeros begin, or -1.
    cdef int64_t zeros_position

    def __cinit__(self, is_settled):
        self.is_settled, self.times, self.zeros_position = is_settled, [], -1

    def add(self, str path not None):
        """To be called before the caller reads what depends on the file, and before other threads get this object."""
        if self.times is not None:
            encoded = os.fsencode(path)
            time_ns = changed_ns(encoded)
            self.times = [*self.times, (encoded, time_ns)] if time_ns and self.is_settled(time_ns) else None

    def add_zeros(self, int64_t position):
        """The last file ends with zeros. An append that overwrites them may not show in its ctime."""
        self.zeros_position = position

    def are_unchanged(self):
        cdef OpenFile file = None
        cdef int64_t time_ns
        cdef bytes path = None
        if self.times is None:
            return False
        self.looks += 1
        cdef bint may_keep = self.looks % BURST == 0
        for path, time_ns in self.times:
            file = self.kept.get(path)
            if (changed_ns(path) if file is None else file.read_ns()) != time_ns:
                self.release()
                return False
            if file is None and may_keep:
                file = OpenFile(path, None)
                if self.note_time(file) and file.kept_ns == time_ns:
                    self.keep(path, file)
        if self.zeros_position < 0:
            return True
        if file is None:
            file = OpenFile(path, None)
        return file.has_zeros_at(self.zeros_position)


@cython.final
cdef class FileLookup(Keeper):
    """It holds while the checkpoint with the log's start keeps its ctime, which is 0 for a missing file.

    It keeps segments by their base offsets, and at None the log directory.
    """

    cdef list bases
    cdef object paths_of
    cdef int64_t start_offset
    cdef bytes checkpoint
    cdef int64_t checkpoint_ns

    def __cinit__(self, list bases not None, paths_of, is_settled, start_offset, checkpoint, checkpoint_ns):
        self.bases, self.paths_of, self.is_settled, self.start_offset = bases, paths_of, is_settled, start_offset
        self.checkpoint, self.checkpoint_ns = os.fsencode(checkpoint), checkpoint_ns

    def find(self, offset, Place place=None):
        """The record with this offset. None says nothing about the reason."""
        cdef Py_ssize_t number = bisect_right(self.bases, offset)
        cdef Search search
        if <int64_t>offset < self.start_offset or not number:
            return None
        base_offset = self.bases[number - 1]
        cdef OpenFile segment = None if place is None else self.kept.get(base_offset)
        if segment is not None:
            # The table has just looked for changes, so the files need no second look.
            search = new_search(offset, segment.positions.version, INT32_MAX, 0)
            if not search.steps:
                return place.read(segment.handle, segment.positions.path, &search)
        if not self.has_same_start():
            return None
        segment = self.segment_at(base_offset)
        if segment.handle.fd < 0:
            return None
        search = new_search(offset, segment.positions.version, INT32_MAX, segment.state)
        if search.steps:
            block = block_of(search.run, search.version, search.offset)
            if block is not None and block.is_in(segment.handle, segment.state):
                if place is not None:
                    block.table_state = place.table_state
                return block.record_at(search.offset)
        elif place is not None:
            return place.read(segment.handle, segment.positions.path, &search)
        return segment.positions.find(segment.handle, search)

    cdef bint has_same_start(self) except -1:
        """A new checkpoint changes the log directory, and so does the deletion of the partition."""
        cdef OpenFile root = self.kept.get(None)
        if root is not None and root.read_ns() == root.kept_ns:
            return True
        self.kept.clear()
        self.looks += 1
        root = None if self.looks % BURST else OpenFile(os.path.dirname(self.checkpoint), None)
        cdef bint may_keep = root is not None and self.note_time(root)
        cdef int64_t found_ns = changed_ns(self.checkpoint)
        if may_keep and found_ns == self.checkpoint_ns:
            self.keep(None, root)
        return found_ns == self.checkpoint_ns

    cdef OpenFile segment_at(self, base_offset):
        cdef OpenFile segment = self.kept.get(base_offset)
        if segment is not None and segment.read_ns() == segment.kept_ns:
            return segment
        cdef PositionsCore positions = <PositionsCore?>self.paths_of(base_offset, "").positions
        segment = OpenFile(positions.encoded_path, positions)
        if self.kept and self.note_time(segment):
            # The name is checked after the time, because the file may have been deleted since its opening.
            if OpenFile(positions.encoded_path, None).read_ns() == segment.kept_ns:
                self.keep(base_offset, segment)
        return segment


def _release_later():
    """Under gevent, `Timer.start` would let other greenlets run in the middle of a table's step."""
    _thread.start_new_thread(threading.Timer(KEPT_S, _release_all).run, ())


def _release_all():
    while keepers:
        keepers.pop().release()


os.register_at_fork(after_in_child=_release_all)
