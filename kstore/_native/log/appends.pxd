from kstore._native.log.log cimport Append

cdef enum:
    # A request with more appends makes several rounds, so that the arrays have a fixed size.
    MAX_APPENDS = 64

# Finishes one append of a round. It gets the `owner` and the `round` from `write_and_finish`.
ctypedef int (*Finish)(object owner, void *round, int number) except -1

cdef int write_and_finish(Append *appends, int count, Finish finish, object owner, void *round) except -1
