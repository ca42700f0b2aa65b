"""Finds single records and positions in a `.log` file."""

from cpython.bytes cimport PyBytes_FromStringAndSize
from libc.stdint cimport int64_t, uint8_t

from kstore._native.library.piece cimport Piece, new_piece
from kstore._native.libkstore cimport (
    KS_BATCH_HEADER_SIZE,
    ks_batch_last_offset,
    ks_found,
    ks_record,
    ks_walk,
    ks_walk_next,
    ks_walk_start,
    ks_walk_to_offset,
)
from kstore._native.storage.file cimport FileHandle, read_bytes
from kstore._native.storage.file_records cimport FileRecords

from kstore.errors import KafkaError


cdef object record_in(FileHandle handle, str path, int64_t position, int64_t end, int64_t offset, int64_t expected):
    """The record's batch probably ends within `expected` bytes after `position`; 0 if that is unknown."""
    cdef ks_walk walk
    cdef ks_found found
    cdef ks_record raw
    cdef int64_t status
    ks_walk_start(&walk, handle.fd, position, end, True)
    if expected > 0:
        walk.read_size = min(walk.read_size, expected + KS_BATCH_HEADER_SIZE)
    with nogil:
        status = ks_walk_to_offset(&walk, offset, &found)
    if status != 1 or found.base_offset > offset:
        return None
    cdef int64_t start = found.position - walk.window_start
    cdef Piece piece
    try:
        if start >= 0 and start + found.size <= walk.window_size:
            piece = new_piece(PyBytes_FromStringAndSize(<char *>walk.window + start, found.size), offset, offset + 1)
        else:
            piece = new_piece(read_bytes(handle, path, found.position, found.size), offset, offset + 1)
        return piece.records.record_of(&raw) if piece.step(&raw) else None
    except (KafkaError, OSError):
        return None


def find_record(FileRecords records not None, int64_t position, int64_t offset):
    """The record with `offset`, searched from the batch at `position` on, mostly with one system call.

    None if there is no such record, or after any fault. An ordinary read then finds the reason.
    """
    return record_in(records.handle(), records.path, position, records.size_in_bytes, offset, 0)


def sparse_positions(FileRecords records not None, int64_t position, int64_t interval):
    """(last offset, position) of batches after `position`, at least `interval` bytes apart. It stops at damage."""
    cdef FileHandle handle = records.handle()
    cdef ks_walk walk
    cdef const uint8_t *header
    cdef int64_t status
    cdef list entries = []
    records.start_walk(&walk, handle, position, -1, True)
    while True:
        with nogil:
            status = ks_walk_next(&walk, &header)
            while status == 1 and walk.position - position < interval:
                status = ks_walk_next(&walk, &header)
        if status != 1:
            return entries
        position = walk.position
        entries.append((ks_batch_last_offset(header), position))
