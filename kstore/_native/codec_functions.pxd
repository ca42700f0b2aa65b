from kstore._native.libkstore cimport ks_lz4_decoder, ks_zstd_library

cdef ks_lz4_decoder find_lz4() except? NULL
cdef const ks_zstd_library *find_zstd() except? NULL
