from libc.stdint cimport int64_t

from kstore._native.batches.batch cimport RecordBatch
from kstore._native.batches.builder cimport BatchBuilder
from kstore._native.log.append_rules cimport AppendRulesCore

cdef RecordBatch check_built(AppendRulesCore rules, bytearray data, BatchBuilder builder, int64_t now_ms)
