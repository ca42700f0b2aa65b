"""Checks the end of a SASL session before each request. `session.py` has the rare steps.

Only a connection whose login has an end gets one, so other connections pay nothing.
"""

from kstore._native.codec.produce_fetch cimport SASL_HANDSHAKE_KEY
from kstore.server.connections.connection cimport Handler, Request, pass_to


cdef class SessionCore(Handler):
    """Stands between one connection and the dispatcher."""

    cdef object dispatch
    cdef object monotonic_ms
    # Requests reach the dispatcher before this monotonic time.
    cdef public long long end_ms

    def __init__(self, dispatch, monotonic_ms):
        self.dispatch = dispatch
        self.monotonic_ms = monotonic_ms

    cdef object handle(self, Request request):
        if request.api_key != SASL_HANDSHAKE_KEY and <long long>self.monotonic_ms() < self.end_ms:
            return pass_to(self.dispatch, request)
        return self.intercept(request)
