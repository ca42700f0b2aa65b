"""Wraps the buffers that native code has filled in arrays of pyarrow, without a copy."""

from collections.abc import Iterator

from kstore._native.library.columns import Columns
from kstore._native.library.piece import Piece
from kstore.extras import how_to_install

try:
    import pyarrow as pa
except ImportError as error:
    cure = how_to_install("arrow", "'kstore[arrow]'")
    raise ImportError(f"data frames and Parquet need the package pyarrow: {cure}") from error

# Size of one Arrow batch, which bounds the memory of a stream.
BATCH_BYTES = 4 * 1024 * 1024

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
    return pa.RecordBatchReader.from_batches(SCHEMA, _batches(pieces))


def _batches(pieces: Iterator[tuple[int, Piece]]) -> Iterator["pa.RecordBatch"]:
    columns = Columns(BATCH_BYTES)
    for partition, piece in pieces:
        while not columns.fill(piece, partition):
            yield _batch_of(columns)
            columns = Columns(BATCH_BYTES)
    if columns.rows:
        yield _batch_of(columns)


def _batch_of(columns: Columns) -> "pa.RecordBatch":
    buffers = columns.finish()

    def array(name: str, kind: "pa.DataType", length: int, children: "list[pa.Array] | None" = None) -> "pa.Array":
        wrapped = [None if each is None else pa.py_buffer(each) for each in buffers[name]]
        return pa.Array.from_buffers(kind, length, wrapped, children=children)

    arrays = [array(field.name, field.type, columns.rows) for field in SCHEMA if field.name != "headers"]
    names = array("header_name", pa.string(), columns.header_count)
    values = array("header_value", pa.binary(), columns.header_count)
    headers = pa.StructArray.from_arrays([names, values], fields=list(HEADER))
    arrays.append(array("headers", pa.list_(HEADER), columns.rows, [headers]))
    return pa.RecordBatch.from_arrays(arrays, schema=SCHEMA)
