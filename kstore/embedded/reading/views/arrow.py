"""Makes Arrow batches of the pieces of a scan.

The reader's thread reads the log in order, and cuts it into portions. Native code decodes these on several cores, and
pyarrow wraps the filled buffers without a copy.
"""

from collections.abc import Iterator
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from kstore._native.library.columns import Columns, decode
from kstore._native.library.piece import Piece
from kstore._native.library.portion import Portion
from kstore._native.system import calls
from kstore.embedded.process.work_ahead import Job, WorkAhead
from kstore.extras import how_to_install

try:
    import pyarrow as pa
except ImportError as error:
    cure = how_to_install("arrow", "'kstore[arrow]'")
    raise ImportError(f"data frames and Parquet need the package pyarrow: {cure}") from error

# The largest size of an Arrow batch, which bounds the memory of a stream.
BATCH_BYTES = 4 * 1024 * 1024
# A portion should fill this part of an Arrow batch, so that it seldom needs a second one.
FILLED_PART = 0.85
# Until the first portion is decoded, stored batches are assumed to grow by this factor.
FIRST_EXPANSION = 4.0
# More cores would wait for the one thread that reads the log.
MAX_CORES = 4
# Each stored batch needs the GIL. With smaller batches than this, threads would mostly wait for each other.
PARALLEL_BATCH_BYTES = 64 * 1024
# Batches that grow less than this are hardly compressed. A second core does not make their copy faster.
PARALLEL_EXPANSION = 1.5

HEADER = pa.struct([pa.field("key", pa.string(), nullable=False), pa.field("value", pa.binary())])
SCHEMA = pa.schema(
    [
        pa.field("partition", pa.int32(), nullable=False),
        pa.field("offset", pa.int64(), nullable=False),
        pa.field("timestamp", pa.timestamp("ms", tz="UTC")),
        pa.field("key", pa.binary()),
        pa.field("value", pa.binary()),
        pa.field("headers", pa.list_(HEADER), nullable=False),
    ]
)


def reader_of(pieces: Iterator[tuple[int, Piece]]) -> "pa.RecordBatchReader":
    """`pieces` has the number of the partition with each piece."""
    return pa.RecordBatchReader.from_batches(SCHEMA, Stream().batches(pieces))


class Decoded(NamedTuple):
    stored_bytes: int
    columns: Iterator[Columns]


class Stream:
    """Only decoding shows how large the records of a batch are. So each portion is sized by an earlier one."""

    def __init__(self) -> None:
        self._expansion = FIRST_EXPANSION

    def batches(self, pieces: Iterator[tuple[int, Piece]]) -> Iterator["pa.RecordBatch"]:
        ahead = WorkAhead[Decoded]("kstore-scan", min(calls.available_cores(), pa.cpu_count(), MAX_CORES))
        for decoded in ahead.results(map(self._job_for, self._portions(pieces))):
            decoded_bytes = 0
            for columns in decoded.columns:
                decoded_bytes += columns.size_in_bytes
                yield _batch_of(columns)
            self._expansion = max(1, decoded_bytes / decoded.stored_bytes)

    def _portions(self, pieces: Iterator[tuple[int, Piece]]) -> Iterator[Portion]:
        portion = self._new_portion()
        for partition, piece in pieces:
            while not portion.take(piece, partition):
                yield portion
                portion = self._new_portion()
        if portion.batch_count:
            yield portion

    def _new_portion(self) -> Portion:
        return Portion(int(FILLED_PART * BATCH_BYTES / self._expansion))

    def _job_for(self, portion: Portion) -> Job[Decoded]:
        has_large_batches = portion.stored_bytes * self._expansion >= portion.batch_count * PARALLEL_BATCH_BYTES
        is_parallel = has_large_batches and self._expansion >= PARALLEL_EXPANSION
        return Job(partial(_decode_first, portion), is_parallel=is_parallel)


def _decode_first(portion: Portion) -> Decoded:
    """Decodes one Arrow batch. Any further ones wait for the reader, because a portion may decompress to gigabytes."""
    columns = decode(portion, BATCH_BYTES, pa.allocate_buffer)
    return Decoded(portion.stored_bytes, chain(list(islice(columns, 1)), columns))


def _batch_of(columns: Columns) -> "pa.RecordBatch":
    buffers = columns.finish()

    def array(name: str, kind: "pa.DataType", length: int, children: "list[pa.Array] | None" = None) -> "pa.Array":
        return pa.Array.from_buffers(kind, length, buffers[name], children=children)

    arrays = [array(field.name, field.type, columns.rows) for field in SCHEMA if field.name != "headers"]
    names = array("header_name", pa.string(), columns.header_count)
    values = array("header_value", pa.binary(), columns.header_count)
    headers = pa.StructArray.from_arrays([names, values], fields=list(HEADER))
    arrays.append(array("headers", pa.list_(HEADER), columns.rows, [headers]))
    return pa.RecordBatch.from_arrays(arrays, schema=SCHEMA)
