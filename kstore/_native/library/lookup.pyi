"""Finds single records and positions in a `.log` file."""

from kstore._native.batches.record import Record
from kstore._native.storage.file_records import FileRecords

def find_record(records: FileRecords, position: int, offset: int) -> Record | None:
    """The record with `offset`, searched from the batch at `position` on, mostly with one system call.

    None if there is no such record, or after any fault. An ordinary read then finds the reason.
    """

def sparse_positions(records: FileRecords, position: int, interval: int) -> list[tuple[int, int]]:
    """(last offset, position) of batches after `position`, at least `interval` bytes apart. It stops at damage."""
