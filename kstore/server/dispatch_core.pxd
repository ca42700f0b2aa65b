from kstore.server.connections.connection cimport Handler
from kstore.server.waiting.effects_core cimport EffectsCore


cdef class DispatcherCore(Handler):
    cdef readonly object context
    cdef EffectsCore effects
    # The Route of each API key that was loaded so far, else None.
    cdef list routes
