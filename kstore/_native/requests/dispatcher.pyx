"""Calls the handler of each request. `server/dispatch.py` says which handlers there are."""

cimport cython

from kstore._native.codec.produce_fetch cimport API_VERSIONS_KEY
from kstore._native.network.connection cimport Request
from kstore._native.requests.effects cimport EffectsCore

from kstore.errors import InvalidRequestError


cdef class DispatcherCore:
    """Passes each request to the handler of its API.

    `__call__` returns what the handler returns. It only raises InvalidRequestError, which closes the connection.
    """

    def __init__(self, context):
        self.context = context
        self.handlers = {}

    def __call__(self, Request request):
        cdef EffectsCore effects = self.context.effects
        cdef tuple entry = self.handlers.get(request.api_key)
        cdef int lowest, highest
        if entry is None:
            entry = self.handlers[request.api_key] = self.load(request.api_key)
        handler, lowest, highest = entry
        # An unknown version of ApiVersions has an answer of its own (KIP-511).
        if not lowest <= request.api_version <= highest and request.api_key != API_VERSIONS_KEY:
            # The versions of a forwarded request follow those of the controller, which may have been upgraded.
            _, lowest, highest = self.context.backend.apis.get(request.api_key, entry)
            if not lowest <= request.api_version <= highest:
                raise self.unsupported_version(request, lowest, highest)
        effects.is_in_request = True
        try:
            return handler(self.context, request)
        except InvalidRequestError:
            raise
        except Exception as error:
            return self.on_failure(request, error)
        finally:
            effects.is_in_request = False


@cython.final
cdef class Gate:
    """Passes requests to `while_closed` until `is_open` is set, and then to `dispatch` without a call of Python."""

    cdef public bint is_open
    cdef object dispatch
    cdef object while_closed

    def __init__(self, dispatch, while_closed):
        self.dispatch = dispatch
        self.while_closed = while_closed

    def __call__(self, request):
        return self.dispatch(request) if self.is_open else self.while_closed(request)
