from kstore._native.libkstore cimport ks_lz4_decoder

cdef ks_lz4_decoder find_lz4() except? NULL
