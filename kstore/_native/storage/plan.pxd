from libc.stdint cimport int64_t, uint32_t, uint64_t

from kstore._native.libkstore cimport ks_plan, ks_tally

cdef class Tally:
    cdef ks_tally counts
    # The batches and records of the segment have the numbers [first_number, end_number).
    cdef uint64_t first_number
    cdef uint64_t end_number

cdef class Plan:
    cdef ks_plan c
    cdef dict tallies  # by base offset
    cdef Tally current
    cdef uint64_t numbers  # how many are in use
    cdef uint32_t all_slots  # a merge may use fewer
    cdef double load_factor

    cdef int check_map(self) except -1
    cdef void use_slots(self, uint32_t slots) noexcept
    cdef void free_map(self) noexcept
    cdef int make_room(self, int64_t records) except -1
