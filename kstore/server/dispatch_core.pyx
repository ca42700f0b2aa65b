"""Calls the handler of each request. `dispatch.py` says which handlers there are."""

cimport cython

from kstore._native.codec.produce_fetch cimport API_VERSIONS_KEY
from kstore.server.connections.connection cimport Handler, Request, is_native, pass_to
from kstore.server.waiting.effects_core cimport EffectsCore

from kstore.errors import InvalidRequestError


@cython.final
cdef class Route:
    """The handler of one API, and its versions."""

    cdef object handler
    cdef int lowest, highest
    cdef bint is_question

    def __cinit__(self, handler, int lowest, int highest, bint is_question):
        self.handler, self.lowest, self.highest, self.is_question = handler, lowest, highest, is_question


cdef class DispatcherCore(Handler):
    """Passes each request to the handler of its API.

    A call returns what the handler returns. It only raises InvalidRequestError, which closes the connection.
    """

    def __init__(self, context):
        self.context = context
        self.effects = context.effects
        self.routes = []

    cdef object handle(self, Request request):
        cdef EffectsCore effects = self.effects
        cdef int lowest, highest, key = request.api_key
        cdef Route route = <Route>self.routes[key] if 0 <= key < len(self.routes) else None
        if route is None:
            route = Route(*self.load(key))
            self.routes += [None] * (key + 1 - len(self.routes))
            self.routes[key] = route
        # An unknown version of ApiVersions has an answer of its own (KIP-511).
        if not route.lowest <= request.api_version <= route.highest and key != API_VERSIONS_KEY:
            # The versions of a forwarded request follow those of the controller, which may have been upgraded.
            _, lowest, highest = self.context.backend.apis.get(key, (None, route.lowest, route.highest))
            if not lowest <= request.api_version <= highest:
                raise self.unsupported_version(request, lowest, highest)
        # The response would be dropped. Clients that send many questions and leave would keep the broker busy.
        if route.is_question and request.connection is not None and request.connection.is_unreachable():
            return None
        effects.is_in_request = True
        try:
            if is_native(route.handler):
                return (<Handler>route.handler).handle(request)
            return route.handler(self.context, request)
        except InvalidRequestError:
            raise
        except Exception as error:
            return self.on_failure(request, error)
        finally:
            effects.is_in_request = False


@cython.final
cdef class Gate(Handler):
    """Passes requests to `while_closed` until `is_open` is set, and then to `dispatch` without a call of Python."""

    cdef public bint is_open
    cdef object dispatch
    cdef object while_closed

    def __init__(self, dispatch, while_closed):
        self.dispatch = dispatch
        self.while_closed = while_closed

    cdef object handle(self, Request request):
        return pass_to(self.dispatch, request) if self.is_open else self.while_closed(request)
