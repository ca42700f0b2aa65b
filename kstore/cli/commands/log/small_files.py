"""Reads the small files as rows: indexes, producer snapshots, leader epochs, checkpoints, properties.

A damaged file yields the rows before the damage, then raises CorruptRecordError.
"""

import json
from collections.abc import Callable, Iterator

from kstore.errors import CorruptRecordError
from kstore.log.checks.entries import OFFSET_ENTRY, TIME_ENTRY, index_entries
from kstore.log.dirs.meta_properties import parse_properties
from kstore.log.producers.producer_snapshots import decode_snapshot
from kstore.log.storage.checkpoint_file import INT_MAX, parse_entries, parse_numbers
from kstore.model import LONG_MAX, JsonObject
from kstore.operations.verifying.files import LogFile, read_small_file, txn_index_entries


def offset_index_rows(file: LogFile) -> Iterator[JsonObject]:
    for offset, position in index_entries(file.path, OFFSET_ENTRY):
        yield {"type": "index_entry", "file": file.label, "offset": file.base_offset + offset, "position": position}


def time_index_rows(file: LogFile) -> Iterator[JsonObject]:
    for timestamp, offset in index_entries(file.path, TIME_ENTRY):
        offset += file.base_offset
        yield {"type": "timeindex_entry", "file": file.label, "timestamp": timestamp, "offset": offset}


def txn_index_rows(file: LogFile) -> Iterator[JsonObject]:
    for version, aborted in txn_index_entries(file.path):
        yield {"type": "aborted_transaction", "file": file.label, "version": version, **aborted._asdict()}


def producer_rows(file: LogFile) -> Iterator[JsonObject]:
    for entry in decode_snapshot(read_small_file(file.path)):
        yield {
            "type": "producer",
            "file": file.label,
            "producer_id": entry.producer_id,
            "producer_epoch": entry.epoch,
            "coordinator_epoch": entry.coordinator_epoch,
            "last_timestamp": entry.last_timestamp,
            "last_offset": entry.last_offset,
            "last_sequence": entry.last_sequence,
            "offset_delta": entry.last_offset_delta,
            "current_txn_first_offset": entry.current_txn_first_offset,
        }


def epoch_rows(file: LogFile) -> Iterator[JsonObject]:
    for line in parse_entries(read_small_file(file.path), file.label):
        epoch, start_offset = parse_numbers(line, (INT_MAX, LONG_MAX), file.label)
        yield {"type": "leader_epoch", "file": file.label, "epoch": epoch, "start_offset": start_offset}


def checkpoint_rows(file: LogFile) -> Iterator[JsonObject]:
    for line in parse_entries(read_small_file(file.path), file.label):
        topic, _, numbers = line.partition(" ")
        partition, offset = parse_numbers(numbers, (INT_MAX, LONG_MAX), file.label)
        yield {"type": "checkpoint", "file": file.label, "topic": topic, "partition": partition, "offset": offset}


def properties_rows(file: LogFile) -> Iterator[JsonObject]:
    """Reads a properties file as rows.

    meta.properties and partition.metadata (`key: value`) are properties; quorum-state is JSON.
    """
    try:
        text = read_small_file(file.path).decode()
        values = json.loads(text) if text.startswith("{") else parse_properties(text)
    except ValueError as error:
        raise CorruptRecordError(f"cannot be read: {error}") from None
    yield {"type": "properties", "file": file.label, "properties": values}


def other_rows(file: LogFile) -> Iterator[JsonObject]:
    return iter(())


ROWS: dict[str, Callable[[LogFile], Iterator[JsonObject]]] = {
    "index": offset_index_rows,
    "timeindex": time_index_rows,
    "txnindex": txn_index_rows,
    "snapshot": producer_rows,
    "epochs": epoch_rows,
    "offsets": checkpoint_rows,
    "properties": properties_rows,
    "other": other_rows,
}
