"""`call_soon` of the broker's event loop, with callbacks that the poller can run without a turn of asyncio.

There is one queue, which is asyncio's own. So callbacks keep their order, whichever thread has queued them, and whether
the poller or asyncio runs them.
"""

cimport cython

cdef extern from "Python.h":
    object PyContext_CopyCurrent()
    int PyContext_Enter(object context) except -1
    int PyContext_Exit(object context) except -1


@cython.final
cdef class Callback:
    """Stands in for an `asyncio.Handle`."""

    def cancel(self):
        self._cancelled, self._callback, self.arguments = True, None, ()

    def cancelled(self):
        return self._cancelled

    cpdef _run(self):
        callback, arguments = self._callback, self.arguments
        try:
            PyContext_Enter(self.context)
            try:
                callback(*arguments)
            finally:
                PyContext_Exit(self.context)
        except (SystemExit, KeyboardInterrupt):
            raise
        except BaseException as error:
            self.loop.call_exception_handler({"message": f"Exception in callback {callback!r}", "exception": error})


@cython.final
cdef class Callbacks:
    def __cinit__(self, loop, ready):
        self.loop, self.ready, self.append, self.popleft = loop, ready, ready.append, ready.popleft

    def call_soon(self, callback, *arguments, context=None):
        if self.is_closed:
            raise RuntimeError("Event loop is closed")
        cdef Callback handle = Callback.__new__(Callback)
        handle._callback, handle.arguments, handle.loop = callback, arguments, self.loop
        handle.context = PyContext_CopyCurrent() if context is None else context
        self.append(handle)
        return handle

    cdef int run_queued(self) except -1:
        """Runs the callbacks that are queued now. Those that they add wait for the next call."""
        for _ in range(len(self.ready)):
            handle = self.popleft()
            if type(handle) is Callback:
                if not (<Callback>handle)._cancelled:
                    (<Callback>handle)._run()
            elif not handle._cancelled:
                handle._run()
        return 0
