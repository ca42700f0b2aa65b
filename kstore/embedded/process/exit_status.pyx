"""Makes a program exit with a failure, which an exit hook in Python cannot do without skipping the later ones."""

from posix.unistd cimport _exit

cdef extern from "Python.h":
    int Py_AtExit(void (*function)() noexcept nogil)


cdef void exit_with_failure() noexcept nogil:
    _exit(1)


def fail_at_the_end():
    """The process exits with 1 when the interpreter has finished."""
    Py_AtExit(exit_with_failure)
