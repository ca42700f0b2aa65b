"""The memory that the processes of a shared log have in common. Its content on the disk is never used.

The end has two copies. A writer fills the unused one and then switches, so a kill leaves the old or the new end, and a
reader needs no lock.
"""

cimport cython
from libc.errno cimport errno
from libc.stdint cimport int32_t, int64_t
from libc.string cimport memcpy
from posix.mman cimport MAP_FAILED, MAP_SHARED, PROT_READ, PROT_WRITE, mmap, munmap

from kstore._native.libkstore cimport ks_wait_while, ks_wake_all
from kstore._native.status cimport raise_status
from kstore._native.storage.file cimport FileHandle, open_handle
from kstore._native.system_clock cimport KS_MONOTONIC, milliseconds

import os
from collections import namedtuple

cdef extern from * nogil:
    enum: IN_ORDER "__ATOMIC_SEQ_CST"
    int64_t load "__atomic_load_n"(int64_t *place, int order)
    void store "__atomic_store_n"(int64_t *place, int64_t value, int order)
    void fence "__atomic_thread_fence"(int order)
    bint replace "__sync_bool_compare_and_swap"(int64_t *place, int64_t old, int64_t new)
    int32_t exchange "__atomic_exchange_n"(int32_t *place, int32_t value, int order)
    int32_t replace_word "__sync_val_compare_and_swap"(int32_t *place, int32_t old, int32_t new)

cdef enum:
    # About ten microseconds.
    LOOKS = 10_000
    # The states of `flush_turn`.
    FREE = 0
    TAKEN = 1
    AWAITED = 2
    # The process with the turn may be stopped or killed, so the others run their own fsync after this time.
    TURN_PATIENCE_MS = 50

PAGE_BYTES = sizeof(Fields)
LogEnd = namedtuple("LogEnd", ["base_offset", "size", "offset"])


@cython.final
cdef class SharedPage:
    """Maps the start of a file. `page[MARK]` is one of the numbers beside the end."""

    def __cinit__(self, str path not None):
        # A mapping keeps the locks of its descriptor alive in a forked child, so it gets one without locks.
        cdef FileHandle handle = open_handle(path, os.O_RDWR | os.O_CLOEXEC | os.O_NOFOLLOW)
        cdef void *mapped
        if os.fstat(handle.fd).st_size < PAGE_BYTES:
            raise ValueError(f"{path} is shorter than {PAGE_BYTES} bytes")
        with nogil:
            mapped = mmap(NULL, sizeof(Fields), PROT_READ | PROT_WRITE, MAP_SHARED, handle.fd, 0)
        raise_status(-errno if mapped == MAP_FAILED else 0, path)
        self.fields = <Fields *>mapped

    def __dealloc__(self):
        if self.fields != NULL:
            munmap(self.fields, sizeof(Fields))

    # --- the end ---

    cdef End read_end(self) noexcept nogil:
        cdef End end
        cdef int64_t version
        while True:
            version = load(&self.fields.version, IN_ORDER)
            end = self.fields.ends[version & 1]
            fence(IN_ORDER)
            if version == load(&self.fields.version, IN_ORDER):
                return end

    cdef void write_end(self, End end, int64_t state) noexcept nogil:
        cdef int64_t version = self.fields.version + 1
        self.fields.ends[version & 1] = end
        store(&self.fields.version, version, IN_ORDER)
        self.set_state(state)

    cdef void set_state(self, int64_t state) noexcept nogil:
        store(&self.fields.state, state, IN_ORDER)

    @property
    def end(self):
        cdef End end = self.read_end()
        return LogEnd(end.base_offset, end.size, end.offset)

    @property
    def end_offset(self):
        return self.read_end().offset

    @property
    def is_changing(self):
        return load(&self.fields.state, IN_ORDER) == CHANGING

    @property
    def has_zeros(self):
        return load(&self.fields.state, IN_ORDER) > CHANGING

    def settled_offset(self):
        """The end offset after the change that is under way. -1 if that takes longer than a usual append."""
        cdef int64_t _, version = load(&self.fields.version, IN_ORDER)
        for _ in range(LOOKS):
            if load(&self.fields.state, IN_ORDER) != CHANGING or load(&self.fields.version, IN_ORDER) != version:
                return self.read_end().offset
        return -1

    def begin_change(self):
        """Only for the process with the lock of the appenders, like `publish`."""
        self.set_state(CHANGING)

    def publish(self, int64_t base_offset, int64_t size, int64_t offset):
        """Ends a change that has left no zeros."""
        self.write_end(End(base_offset, size, offset), SETTLED)

    # --- flushes ---

    cdef bint is_flushed_by_other(self, int64_t start_offset, int64_t end_offset) noexcept nogil:
        """Linux may not report a lost page to a descriptor that was opened after the write. So the fsync of another
        process counts only for records that were appended after all processes had opened the segment."""
        return (
            load(&self.fields.marks[<int>SHARED_FLUSH_OFFSET], IN_ORDER) >= end_offset
            and load(&self.fields.marks[<int>OPENED_OFFSET], IN_ORDER) <= start_offset
        )

    def take_flush_turn(self, int64_t start_offset, int64_t end_offset):
        """Waits for the fsyncs of other processes. False if one has made the records in this range durable.

        Otherwise the caller runs an fsync, and then calls `end_flush_turn`.
        """
        cdef int32_t *turn = &self.fields.flush_turn
        cdef int64_t left_ms = TURN_PATIENCE_MS, deadline_ms = milliseconds(KS_MONOTONIC) + left_ms
        while not self.is_flushed_by_other(start_offset, end_offset):
            if replace_word(turn, FREE, TAKEN) == FREE or left_ms <= 0:
                return True
            if replace_word(turn, TAKEN, AWAITED) != FREE:
                with nogil:
                    ks_wait_while(turn, AWAITED, left_ms * 1_000_000)
            left_ms = min(deadline_ms - milliseconds(KS_MONOTONIC), TURN_PATIENCE_MS)
        return False

    def end_flush_turn(self):
        if exchange(&self.fields.flush_turn, FREE, IN_ORDER) == AWAITED:
            ks_wake_all(&self.fields.flush_turn)

    # --- marks ---

    cdef int64_t *mark(self, int number) except NULL:
        if not 0 <= number < MARKS:
            raise IndexError(f"there is no mark {number}")
        return &self.fields.marks[number]

    def __getitem__(self, int number):
        return load(self.mark(number), IN_ORDER)

    def __setitem__(self, int number, int64_t value):
        store(self.mark(number), value, IN_ORDER)

    def raise_to(self, int number, int64_t value):
        """Sets a mark, unless it is higher. It needs no lock."""
        cdef int64_t *place = self.mark(number)
        cdef int64_t old = load(place, IN_ORDER)
        while old < value and not replace(place, old, value):
            old = load(place, IN_ORDER)


def awaits_flush(str path not None):
    """True if a durable member has written records that no fsync has covered. It only reads. Raises OSError."""
    cdef Fields fields
    with open(path, "rb", buffering=0) as file:
        content = file.read(sizeof(Fields)).ljust(sizeof(Fields), b"\0")
    memcpy(&fields, <const char *><bytes>content, sizeof(Fields))
    return fields.marks[<int>FLUSHED_OFFSET] < fields.marks[<int>DURABLE_OFFSET]
