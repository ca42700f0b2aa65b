"""Limits the number of files that stay open after they were read."""

from collections import deque
from weakref import ref

# Weak references to the files, in the order in which they were opened.
cdef object opened = deque()
cdef Py_ssize_t limit = -1


def limit_open_files(count):
    """From now on only the last `count` segment and index files that were opened stay open, in the whole process.

    None is no limit. A file that was written stays open until its log releases it.
    """
    global limit
    limit = -1 if count is None else count


cdef int note_open(object file) except -1:
    """Calls `release_unwritten` of the files beyond the limit. A running read keeps its descriptor until it ends."""
    if limit < 0:
        return 0
    while opened and len(opened) >= limit:
        oldest = opened.popleft()()
        if oldest is not None and oldest is not file:
            oldest.release_unwritten()
    opened.append(ref(file))
    return 0
