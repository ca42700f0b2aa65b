"""Java's String.hashCode, by which Kafka spreads names over partitions.

A name may have 32,767 characters and every request about a group brings one, so it is hashed in C.
"""

from libc.stdint cimport int32_t, uint32_t

cdef enum:
    LOWEST_INT = -0x80000000


cdef int32_t hash_code(str text) except? -1:
    # Java counts UTF-16 units; a lone surrogate is one, too.
    cdef uint32_t code = 0, point
    cdef Py_UCS4 character
    for character in text:
        point = <uint32_t>character
        if point > 0xFFFF:
            code = 31 * code + 0xD800 + ((point - 0x10000) >> 10)
            point = 0xDC00 + (point & 0x3FF)
        code = 31 * code + point
    return <int32_t> code


def java_hash(str text not None):
    """Java's String.hashCode of a string, in [-2^31, 2^31)."""
    return hash_code(text)


def partition_for(str key not None, int32_t partition_count):
    """The partition that stores a group or a transactional id: the absolute value of its hash, modulo the number of
    partitions. The lowest int counts as 0 (Utils.abs)."""
    cdef int32_t code = hash_code(key)
    if partition_count < 1:
        raise ValueError(f"a key has no place among {partition_count} partitions")
    return 0 if code == LOWEST_INT else max(code, -code) % partition_count
