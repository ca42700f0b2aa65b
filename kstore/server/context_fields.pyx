"""The field of the broker's context that requests read and that changes. `core_context.py` has the others."""


cdef class ContextCore:
    pass
