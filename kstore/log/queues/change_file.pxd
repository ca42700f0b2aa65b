from libc.stdint cimport int64_t, uint8_t, uint32_t

from kstore._native.monitor cimport Monitor
from kstore._native.storage.file cimport FileHandle
from kstore.log.queues.deliveries cimport Change, Deliveries


cdef class ChangeFile(Monitor):
    cdef readonly str path
    cdef bytes encoded_path
    # None while the file is not open.
    cdef FileHandle handle
    cdef int64_t inode
    # None if the state has to be loaded again.
    cdef readonly Deliveries deliveries
    # Offset -> the Change that has archived the record as rejected, or after its last delivery.
    cdef readonly dict failed
    # The offset of a run of a recurring job -> the number of its series.
    cdef readonly dict runs
    # The last record that was read from the log, or -1. It shows a later truncation.
    cdef readonly int64_t record_offset
    cdef readonly uint32_t record_checksum
    # The last recovery of the log before that read, or 0.
    cdef readonly int64_t recovery_id
    # The end of the entries that are applied, and the CRC of the last.
    cdef readonly int64_t position
    cdef uint32_t crc
    # The file is written again when the entries reach this position.
    cdef public int64_t limit
    # The number of writes of this object.
    cdef readonly int64_t writes

    cpdef ChangeFile interrupted_file(self)
    cdef int lock(self) except -1
    cdef int lock_and_update(self) except -1
    cdef bint catch_up(self) except -1
    cdef Py_ssize_t replay(self, const uint8_t *data, Py_ssize_t size) except -1
    cdef int note(self, Change change) except -1
