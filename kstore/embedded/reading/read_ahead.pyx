"""Keeps checked and decoded records for programs that look up one offset after the other.

A process follows RUNS runs of rising offsets, and each run has at most one block of records. Look-ups at random begin
no long run, so they never pay for records that they do not need. Python code and other threads cannot come between the
steps of a change, so no lock is needed.
"""

cimport cython
from libc.stdint cimport INT64_MAX, int64_t, uint8_t
from libc.string cimport memcmp

from kstore._native.batches.record cimport Record
from kstore._native.libkstore cimport KS_BATCH_HEADER_SIZE, ks_add64, ks_batch_size, ks_file_read
from kstore._native.storage.file cimport FileHandle
from kstore.embedded.reading.piece cimport Piece, new_piece

from kstore.errors import KafkaError

cdef enum:
    RUNS = 8
    BLOCK_BYTES = 1024 * 1024
    # The memory of a record and of a header, without their contents.
    RECORD_BYTES = 176
    HEADER_BYTES = 208
    # A look-up continues a run if it is in the same batch as the last one, or at most so many offsets later.
    LARGEST_STEP = 4
    # Records are read ahead after so many steps.
    FEWEST_STEPS = 3

cdef struct Run:
    int64_t version
    # The last look-up, and the last offset that would continue the run.
    int64_t offset
    int64_t reach
    int64_t steps
    # The value of `looks` at the last use.
    int64_t used

cdef Run runs[RUNS]
cdef list blocks = [None] * RUNS
cdef int64_t looks = 0


cdef int follow(int64_t version, int64_t offset, int64_t *steps) noexcept:
    """Adds a look-up in this version of a file to its run, and returns the run's number.

    Sets `steps` to the length of the run, or to 0 if it is too short to read ahead. A new run replaces the least
    recently used one.
    """
    global looks
    cdef int number, oldest = 0
    cdef int64_t reach = ks_add64(offset, LARGEST_STEP)
    cdef Run *run
    looks += 1
    for number in range(RUNS):
        run = &runs[number]
        if run.version == version and run.offset <= offset <= run.reach:
            run[0] = Run(version, offset, max(run.reach, reach), run.steps + (offset > run.offset), looks)
            steps[0] = run.steps if run.steps >= FEWEST_STEPS else 0
            return number
        if run.used < runs[oldest].used:
            oldest = number
    if runs[oldest].steps >= FEWEST_STEPS:
        blocks[oldest] = None
    runs[oldest], steps[0] = Run(version, offset, reach, 0, looks), 0
    return oldest


cdef void extend_reach(int run, int64_t last_offset) noexcept:
    """Notes the end of the batch that the look-up has found."""
    if run != NO_RUN:
        runs[run].reach = max(runs[run].reach, last_offset)


cdef Block block_of(int run, int64_t version, int64_t offset):
    """The block of the run, if it covers the offset. The caller decides whether it is still current."""
    cdef Block block = <Block>blocks[run]
    return block if block is not None and block.version == version and block.covers(offset) else None


cdef object record_for_table(int64_t table_state, int64_t offset):
    """The record from a block that was current in this state of a table, or None. It needs no look at the log."""
    cdef int64_t steps
    cdef Block block
    for block in blocks:
        if block is not None and block.table_state == table_state and block.covers(offset):
            follow(block.version, offset, &steps)
            return block.record_at(offset)
    return None


cdef Block read_block(int run, int64_t version, bytes buffer, int64_t position, int64_t offset):
    """Gives the run the records from `offset` on, of batches that were read at `position`. None if none can be kept.

    The block ends before a fault. The look-up that gets there raises its error.
    """
    cdef Piece piece = new_piece(buffer, offset, INT64_MAX)
    cdef Block block = Block.__new__(Block)
    cdef Record record
    cdef int64_t size = 0
    block.version, block.position, block.records = version, position, []
    try:
        for record in piece:
            size += memory_of(record)
            if size > BLOCK_BYTES or record.offset < offset:
                break
            block.records.append(record)
            offset = ks_add64(record.offset, 1)
    except KafkaError:
        pass
    if not block.records:
        return None
    if ks_batch_size(buffer, len(buffer)) == piece.position:
        block.header = buffer[:KS_BATCH_HEADER_SIZE]
    blocks[run] = block
    return block


cdef inline Py_ssize_t size_of(object data) noexcept:
    return 0 if data is None else len(<bytes>data)


cdef int64_t memory_of(Record record) except -1:
    cdef int64_t size = RECORD_BYTES + size_of(record.key) + size_of(record.value)
    for name, value in <tuple>record.headers:
        size += HEADER_BYTES + 4 * len(name) + size_of(value)
    return size


@cython.final
@cython.no_gc
cdef class Block:
    """Records that follow each other in one version of a file."""

    cdef bint covers(self, int64_t offset) noexcept:
        return (<Record>self.records[0]).offset <= offset <= (<Record>self.records[len(self.records) - 1]).offset

    cdef object record_at(self, int64_t offset):
        """None for an offset without a record. The block covers the offset."""
        cdef Py_ssize_t middle, low = 0, high = len(self.records) - 1
        while low < high:
            middle = (low + high) // 2
            if (<Record>self.records[middle]).offset < offset:
                low = middle + 1
            else:
                high = middle
        return self.records[low] if (<Record>self.records[low]).offset == offset else None

    cdef bint is_in(self, FileHandle handle, int64_t file_state) except -1:
        """True if a file that another process may change still has the records. 0 is an unknown state.

        The header has the offsets and the CRC of a batch, so an equal header stands for equal records.
        """
        cdef uint8_t found[KS_BATCH_HEADER_SIZE]
        cdef int64_t size
        if file_state and file_state == self.file_state:
            return True
        if self.header is None:
            return False
        with nogil:
            size = ks_file_read(handle.fd, found, sizeof(found), self.position, True)
        if size != KS_BATCH_HEADER_SIZE or memcmp(found, <const char *>self.header, sizeof(found)):
            return False
        self.file_state = file_state
        return True
