"""The timestamps that are dates for Python, data frames and databases."""

from libc.stdint cimport int64_t


cdef inline bint is_date(int64_t timestamp) noexcept nogil:
    """True for the years 1 to 9999, as in `datetime`. False for -1, which is no timestamp."""
    return timestamp != -1 and -62_135_596_800_000LL <= timestamp < 253_402_300_800_000LL
