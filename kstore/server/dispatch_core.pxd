from kstore._native.network.connection cimport Handler
from kstore._native.requests.effects cimport EffectsCore


cdef class DispatcherCore(Handler):
    cdef readonly object context
    cdef EffectsCore effects
    # The Route of each API key that was loaded so far, else None.
    cdef list routes
