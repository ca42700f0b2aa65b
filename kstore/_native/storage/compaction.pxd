from kstore._native.batches.batch cimport RecordBatch
from kstore._native.libkstore cimport ks_compaction, ks_rebuild
from kstore._native.storage.plan cimport Plan

cdef class Compactor:
    cdef ks_compaction c
    cdef Plan plan
    cdef ks_rebuild rebuild  # of the current compressed batch

    cdef int make_room(self, size_t room) except -1
    cdef int rebuild_compressed(self, RecordBatch batch) except -1
