"""Holds back the program's signal handlers while a change is under way.

Python calls a handler in the main thread, between any two of its instructions. The handler may raise, as that of Ctrl-C
does, or call the library. A signal mask does not prevent that, because another thread would get the signal. So a
Deferral takes the place of each handler, notes the signals, and calls the handlers at its end.

Native code is not interrupted, so the steps here cannot be cut short, except by the handlers that they call.
"""

cimport cython
from cpython.pythread cimport PyThread_get_thread_ident
from libc.string cimport memcmp, memset

import _signal
import os

cdef extern from "<signal.h>" nogil:
    enum: NSIG
    struct Action "sigaction":
        void *sa_handler
        int sa_flags
    int sigaction(int number, const Action *action, Action *previous)

cdef extern from "Python.h":
    enum: METH_O
    ctypedef object (*PyCFunction)(object module, object argument)
    bint PyCFunction_Check(object function)
    int PyCFunction_GET_FLAGS(object function)
    PyCFunction PyCFunction_GET_FUNCTION(object function)

cdef enum:
    # A handler that raises makes one attempt to restore another handler fail.
    MAX_ATTEMPTS = 1000

# The functions of the module `signal` are Python code around these.
cdef object getsignal = _signal.getsignal
cdef object signal_module = _signal
cdef object set_handler = _signal.signal
# A direct call skips the steps of a call in Python, which would be most of the time of a Deferral.
cdef PyCFunction c_getsignal = NULL
if PyCFunction_Check(getsignal) and PyCFunction_GET_FLAGS(getsignal) == METH_O:
    c_getsignal = PyCFunction_GET_FUNCTION(getsignal)

cdef Deferral current = None
# Both are 0 until they are known.
cdef unsigned long main_thread = 0
cdef unsigned long other_thread = 0
# The action that Python gives to each signal with a handler.
cdef Action python_action


cdef inline object get_handler(object number):
    return getsignal(number) if c_getsignal == NULL else c_getsignal(signal_module, number)


cdef bint is_python_action(const Action *action) noexcept:
    return action.sa_flags == python_action.sa_flags and not memcmp(
        &action.sa_handler, &python_action.sa_handler, sizeof(action.sa_handler)
    )


cdef int replace_handler(int number, object handler) except -1:
    """Changes only the handler in Python. The flags of `siginterrupt` and the handler of a C library stay."""
    cdef Action action
    memset(&action, 0, sizeof(action))
    sigaction(number, NULL, &action)
    set_handler(number, handler)
    if not is_python_action(&action):
        sigaction(number, &action, &python_action)
    return 0


@cython.final
cdef class Deferral:
    def __call__(self, number, frame):
        if not self.is_over:
            self.arrived.setdefault(number, frame)
            return
        # The program has read this handler meanwhile, and set it again later.
        for replaced, handler in self.replaced:
            if replaced == number:
                handler(number, frame)

    cdef int begin(self) except -1:
        cdef int number
        self.replaced = []
        self.arrived = {}
        for number in range(1, NSIG):
            handler = get_handler(number)
            if callable(handler):
                self.replaced.append((number, handler))
                replace_handler(number, self)
        return 0

    cdef int end(self) except -1:
        """Calls the handlers of all signals that have arrived, and raises the first of their errors."""
        global current
        cdef list errors = []
        current = None
        self.restore(errors)
        self.is_over = True
        if self.arrived:
            for number, handler in self.replaced:
                if number in self.arrived:
                    try:
                        handler(number, self.arrived.pop(number))
                    except BaseException as error:
                        errors.append(error)
        if errors:
            raise errors[0]
        return 0

    cdef int restore(self, list errors) except -1:
        for number, handler in self.replaced:
            while get_handler(number) is self and len(errors) < MAX_ATTEMPTS:
                try:
                    replace_handler(number, handler)
                except BaseException as error:
                    errors.append(error)  # Setting a handler calls those of the signals that are pending.
        return 0


cdef Deferral defer_signals():
    """Returns None if there is nothing to end: in other threads than the main one, and inside another Deferral.

    The handler of a pending signal may still run, and raise.
    """
    global current, main_thread, other_thread
    cdef unsigned long thread = <unsigned long>PyThread_get_thread_ident()
    if current is not None or thread == other_thread or (main_thread and thread != main_thread):
        return None
    cdef Deferral deferral = Deferral.__new__(Deferral)
    try:
        deferral.begin()
    except BaseException as error:
        if type(error) is ValueError and "main thread" in str(error):
            other_thread = thread
            return None
        deferral.end()
        raise
    if not deferral.replaced:
        return None
    current, main_thread = deferral, thread
    return deferral


def uninterrupted(function, *arguments):
    """Calls `function`, and then the handlers of the signals that have arrived meanwhile. Their errors are raised."""
    cdef Deferral deferral = defer_signals()
    try:
        return function(*arguments)
    finally:
        if deferral is not None:
            deferral.end()


def _after_fork():
    """Gives the child the program's handlers, if the parent's main thread was deferring them."""
    global current, main_thread, other_thread
    cdef Deferral deferral = current
    current = None
    main_thread = other_thread = 0
    if deferral is not None:
        deferral.arrived.clear()
        deferral.restore([])


os.register_at_fork(after_in_child=_after_fork)
