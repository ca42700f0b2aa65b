"""The lock of an object that a program's threads and signal handlers share.

A call is *reentrant* if it comes from within another call of the same thread: from a signal handler, a logging handler,
a clock or a `__del__`.

| method | signal handlers run | reentrant calls | an unforeseen error |
|---|---|---|---|
| `run_locked`, `wait_until` | at once | work | changes nothing |
| `run_step` | afterwards | raise ReentrantCallError | changes nothing |
| `run_change` | afterwards | raise ReentrantCallError | sets `refusal` and `is_interrupted` |

Foreseen errors are those of kstore, and an OSError of the system.

It is native code, because Python may raise KeyboardInterrupt between any two instructions: also in a `finally` block,
and in the middle of `threading.Condition.wait`.

Always true:
- A call leaves the lock as it has found it, however it ends.
- A thread that waits does not hold the lock, even if it took it several times.
- A thread that waits for the lock does not hold `inner`, because the owner of the lock may be waiting for that.
- A thread never waits for itself. A call that would have to raises ReentrantCallError.
- A forked child takes no lock before its hooks of `after_fork` have run.
"""

from cpython.exc cimport PyErr_CheckSignals

from kstore._native.mutex cimport Mutex
from kstore._native.signals cimport Deferral, defer_signals

import os
import threading
from functools import partial
from sys import is_finalizing
from time import monotonic

from kstore._native.signals import uninterrupted
from kstore.errors import FrozenThreadError, KstoreError, ReentrantCallError

cdef extern from "<pthread.h>" nogil:
    int pthread_atfork(void *prepare, void *parent, void (*child)() noexcept)

cdef enum:
    CLOSE_ATTEMPTS = 3

cdef list fork_hooks = []
cdef bint is_fork_unnoticed = False
cdef Mutex noticing = Mutex()


def after_fork(hook):
    """Calls `hook` in a forked child. A fork from C, as in uWSGI, calls no hook of Python, so `notice_fork` does."""
    fork_hooks.append(hook)
    os.register_at_fork(after_in_child=hook)


cpdef int notice_fork() except -1:
    if is_fork_unnoticed and not noticing.is_owned():
        uninterrupted(_run_fork_hooks)
    return 0


def _run_fork_hooks():
    noticing.acquire()
    try:
        if is_fork_unnoticed:
            for hook in fork_hooks:
                hook()
            _on_noticed_fork()
    finally:
        noticing.release()


cdef void on_fork() noexcept nogil:
    global is_fork_unnoticed
    is_fork_unnoticed = True


def _on_noticed_fork():
    global is_fork_unnoticed
    is_fork_unnoticed = False


pthread_atfork(NULL, NULL, on_fork)
os.register_at_fork(after_in_child=_on_noticed_fork)


cdef bint is_foreseen(object error) except -1:
    """True for the errors after which a change has restored the invariants of its object."""
    if isinstance(error, KstoreError):
        return not isinstance(error, ReentrantCallError)
    return isinstance(error, OSError) and error.errno is not None


cdef class Monitor:
    def __cinit__(self):
        notice_fork()  # Later the hooks would take this object for one of the parent.
        self.name = ""
        self.refusal = "it was never opened"
        Monitor.reset_lock(self)

    def reset_lock(self):
        """Replaces the lock in a forked child, because a thread of the parent may have held it."""
        self.mutex = Mutex()
        self.is_busy = False
        self.working, self.postponed, self.waiters = set(), {}, []

    cdef int enter(self) except -1:
        while not self.enter_until_signal():
            PyErr_CheckSignals()
        return 0

    cdef bint enter_until_signal(self) except -1:
        """False if a signal has interrupted the wait for the lock."""
        cdef Py_ssize_t depth
        notice_fork()
        if not self.mutex.try_acquire():
            self.check_can_leave_inner()
            depth = self.leave_inner()
            try:
                return self.mutex.acquire_until_signal()
            finally:
                self.return_to_inner(depth)
        if self.is_busy:
            self.mutex.release()
            raise self.reentrant_error()
        return True

    cdef Deferral enter_and_defer(self):
        """Defers the signals before it takes the lock, because that calls the handlers of pending ones.

        A handler that ran with the lock might wait for a thread that needs it.
        """
        cdef Deferral deferral
        cdef bint has_entered = False
        while True:
            deferral = defer_signals()
            try:
                has_entered = self.enter_until_signal()
            finally:
                if deferral is not None and not has_entered:
                    deferral.end()
            if has_entered:
                return deferral
            PyErr_CheckSignals()

    cdef int check_can_leave_inner(self) except -1:
        if self.inner is not None and self.inner.is_busy and self.inner.mutex.is_owned():
            raise self.inner.reentrant_error()
        return 0

    cdef Py_ssize_t leave_inner(self) noexcept:
        """Releases `inner` if this thread has it, and is not in a step. Returns the argument of `return_to_inner`."""
        if self.inner is None or self.inner.is_busy or not self.inner.mutex.is_owned():
            return 0
        return self.inner.mutex.release_all()

    cdef void return_to_inner(self, Py_ssize_t depth) noexcept:
        if depth:
            self.inner.mutex.restore(depth)

    cdef object reentrant_error(self):
        return ReentrantCallError(f"{self.name} was called from within another call that is not complete")

    cdef bint is_in_step(self) except -1:
        return (self.is_busy and self.mutex.is_owned()) or (self.working and threading.get_ident() in self.working)

    @property
    def is_idle(self):
        """True if no thread is inside a step or a change. With a `refusal` the end of each notifies all."""
        return not self.working

    @property
    def is_held(self):
        """True if this thread holds the lock."""
        return self.mutex.is_owned()

    def check_not_in_step(self):
        """Raises ReentrantCallError if this thread is inside a step or a change."""
        if self.is_in_step():
            raise self.reentrant_error()

    # --- calls with the lock ---

    def hold(self):
        """Takes the lock until `let_go`, for the hooks of a fork. All other callers use the methods below."""
        notice_fork()
        self.mutex.acquire()

    def let_go(self):
        self.mutex.release()

    def run_locked(self, function, *arguments):
        """Calls a function that keeps the object consistent at each of its instructions."""
        self.enter()
        try:
            return function(*arguments)
        finally:
            self.mutex.release()

    def run_if_free(self, function):
        """As `run_locked`, but does nothing if another thread holds the lock."""
        notice_fork()
        if self.mutex.try_acquire():
            try:
                self.run_locked(function)
            finally:
                self.mutex.release()

    def run_step(self, function, *arguments):
        """Calls a function that may be left at any point, but that no other call may come between."""
        return self.step(function, arguments, False)

    def run_change(self, function, *arguments):
        """Calls a function that has to run to its end."""
        return self.step(function, arguments, True)

    cdef object step(self, object function, tuple arguments, bint is_change):
        thread = threading.get_ident()
        if thread in self.working:
            raise self.reentrant_error()
        cdef Deferral deferral = self.enter_and_defer()
        try:
            self.working.add(thread)
            self.is_busy = True
            try:
                return function(*arguments)
            except BaseException as error:
                if is_change:
                    self.on_error(error)
                raise
        finally:
            self.is_busy = False
            self.working.discard(thread)
            if self.refusal is not None:
                self.notify_all()  # for threads that wait until `is_idle`
            self.mutex.release()
            try:
                if self.postponed:
                    self.run_postponed()
            finally:
                if deferral is not None:
                    deferral.end()

    cdef int on_error(self, object error) except -1:
        """Refuses further use if `error` may have left a change half done."""
        if is_foreseen(error):
            return 0
        self.is_interrupted = True
        if self.refusal is None:
            self.refusal = (
                f"{self.name} was interrupted by {type(error).__name__} in the middle of a change: close it, and open"
                " it again"
            )
        return self.notify_all()

    # --- waits ---

    def run_unlocked(self, function, *arguments):
        """Releases the lock during the call, if this thread holds it."""
        return self.call_unlocked(function, arguments)

    cdef object call_unlocked(self, object function, tuple arguments):
        if self.outer is not None:
            self.outer.check_not_in_step()
            function, arguments = self.outer.run_unlocked, (function, *arguments)
        if not self.mutex.is_owned():
            return function(*arguments)
        cdef bint was_busy = self.is_busy
        self.is_busy = False
        cdef Py_ssize_t depth = self.mutex.release_all()
        try:
            return function(*arguments)
        finally:
            self.mutex.restore(depth)
            self.is_busy = was_busy

    def wait_until(self, predicate, timeout_s=None):
        """Calls `predicate` with the lock, now and after each `notify_all`. False after `timeout_s`."""
        Monitor.check_not_in_step(self)
        self.enter()
        try:
            return Monitor.wait_without_lock(self, predicate, timeout_s)
        finally:
            self.mutex.release()

    def wait_without_lock(self, predicate, timeout_s=None):
        """As `wait_until`, but it does not take the lock, so `predicate` may see a change that is half done.

        Threads that wake up together then do not have to pass the lock from one to the next.
        """
        cdef double left_s = -1, deadline = 0 if timeout_s is None else <double>monotonic() + float(timeout_s)
        Monitor.check_not_in_step(self)
        while True:
            # The waiter comes first, because a signal handler may make the change while `predicate` runs.
            waiter = threading.Lock()
            waiter.acquire()
            self.waiters.append(waiter)
            try:
                if predicate():
                    return True
                if timeout_s is not None:
                    left_s = deadline - <double>monotonic()
                    if not left_s > 0:
                        return False
                elif is_finalizing():
                    raise FrozenThreadError
                self.call_unlocked(waiter.acquire, (True, min(left_s, threading.TIMEOUT_MAX)))
            finally:
                if waiter in self.waiters:
                    self.waiters.remove(waiter)

    cpdef int notify_all(self) except -1:
        cdef list waiters
        if self.waiters:
            waiters = []  # This comes first, because the garbage collector may let another thread notify meanwhile.
            waiters, self.waiters = self.waiters, waiters
            for waiter in waiters:
                waiter.release()
        return 0

    # --- closing ---

    def run_to_end(self, function):
        """Calls a function that closes the object, without the lock. Signal handlers run afterwards.

        After an unforeseen error the function is called again, and then the error is raised. Inside a step the call
        is postponed to the end of that step.
        """
        notice_fork()
        if self.postpone(partial(self.run_to_end, function)):
            return
        cdef Deferral deferral
        try:
            deferral = defer_signals()
        except BaseException:
            repeat_until_done(function)
            raise
        try:
            repeat_until_done(function)
        finally:
            if deferral is not None:
                deferral.end()

    def postpone(self, function):
        """Calls `function` after the step or change that this thread is in. False, and no call, if it is in none."""
        if not self.is_in_step():
            return False
        self.postponed.setdefault(threading.get_ident(), []).append(function)
        return True

    cdef int run_postponed(self) except -1:
        """Makes all calls, and raises the first of their errors."""
        cdef list errors = []
        if not self.is_in_step():
            for function in self.postponed.pop(threading.get_ident(), ()):
                try:
                    function()
                except BaseException as error:
                    errors.append(error)
        if errors:
            raise errors[0]
        return 0


cdef int repeat_until_done(object function, int attempts=CLOSE_ATTEMPTS) except -1:
    try:
        function()
    except FrozenThreadError:
        pass  # The files stay as after a kill.
    except BaseException as error:
        if attempts > 1 and not is_foreseen(error):
            repeat_until_done(function, attempts - 1)
        raise
    return 0
