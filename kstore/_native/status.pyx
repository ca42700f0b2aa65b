"""Turns the status codes of the C core into exceptions."""

import os

from kstore.errors import CorruptRecordError, InvalidRecordError, NotCachedError, UnsupportedForMessageFormatError

from kstore._native.libkstore cimport KS_ECORRUPT, KS_EMAGIC, KS_ENOTCACHED, KS_ERECORD, KS_ETRUNCATED


cpdef int raise_status(int64_t status, object what=None) except -1:
    """Returns 0 for a status >= 0, else raises: OSError (with `what` as its file name) for -errno,
    CorruptRecordError, UnsupportedForMessageFormatError, InvalidRecordError or NotCachedError for a
    KS_E... code."""
    if status >= 0:
        return 0
    of = "" if what is None else f" in {what}"
    if status == KS_ETRUNCATED:
        raise CorruptRecordError(f"unexpected end of the data{of}")
    if status == KS_ECORRUPT:
        raise CorruptRecordError(f"invalid batch header{of}")
    if status == KS_EMAGIC:
        raise UnsupportedForMessageFormatError(f"message format 0 or 1{of}")
    if status == KS_ERECORD:
        raise InvalidRecordError(f"a malformed record{of}")
    if status == KS_ENOTCACHED:
        raise NotCachedError(f"not in the page cache{of}")
    code = int(-status)
    if what is None:
        raise OSError(code, os.strerror(code))
    raise OSError(code, os.strerror(code), what)
