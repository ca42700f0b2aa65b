"""A write of a coordinator, and the limit on the strings in its records. `writes.py` has the types of its contents."""

from kstore.errors import CoordinatorNotAvailableError

# The length of a string in a record is an int16.
MAX_STRING_BYTES = 32767

cdef Py_ssize_t max_string_bytes = MAX_STRING_BYTES


cdef class Write:
    """Records to append as one batch, or a marker. Writes are appended in order. The caller reports the outcome of each
    to `on_committed` or `on_append_failed` of the shard. With a `producer` the batch is part of its transaction.

    A write without records appends nothing, and is committed when all earlier writes are. The caller calls `refuse`
    as soon as it knows that the records are not in the log. It then also refuses a write that `follows` this one.
    """

    def __init__(self, records, *, producer=None, marker=None):
        self.records, self.producer, self.marker = records, producer, marker

    cpdef bint may_share_batch(self) except -1:
        """True if the records may be in one batch with those of other writes, and get the same base offset."""
        return False

    def refuse(self):
        self.is_refused = True

    def check(self):
        """Raises KafkaError if the write must not be appended."""
        if self.follows is not None and self.follows.is_refused:
            raise CoordinatorNotAvailableError("an earlier write of the same group was refused")


cpdef bint is_too_long(str text, Py_ssize_t more_bytes=0) except -1:
    """True if a record cannot hold the string `text` with `more_bytes` added. Only a string that may be too long is
    encoded."""
    cdef Py_ssize_t limit = max_string_bytes - more_bytes
    return len(text) * 4 > limit and len(text.encode("utf-8", "surrogatepass")) > limit


def is_any_too_long(texts, Py_ssize_t more_bytes=0):
    """`is_too_long` for each of the texts. Usually not even all of them together are."""
    return is_too_long("".join(texts), more_bytes) and any([is_too_long(text, more_bytes) for text in texts])
