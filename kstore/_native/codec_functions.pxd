from kstore._native.libkstore cimport ks_lz4_decoder

# LZ4_compress_default of the library. It returns 0 if the block does not fit.
ctypedef int (*lz4_encoder)(const char *data, char *block, int size, int capacity) noexcept nogil

cdef ks_lz4_decoder find_lz4() except? NULL
cdef lz4_encoder find_lz4_encoder() except? NULL
