"""The names of `src/ks_system.h` that Python needs."""

from kstore._native.libkstore cimport ks_file_sync

import os

cdef extern from "ks_system.h":
    enum: KS_NO_SIGNAL, KS_PORTABLE

IS_PORTABLE = bool(KS_PORTABLE)
NO_SIGNAL = KS_NO_SIGNAL


def sync(int descriptor):
    """Raises OSError."""
    cdef int status
    with nogil:
        status = <int>ks_file_sync(descriptor)
    if status < 0:
        raise OSError(-status, os.strerror(-status))
