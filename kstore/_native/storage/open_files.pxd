cdef int note_open(object file) except -1
