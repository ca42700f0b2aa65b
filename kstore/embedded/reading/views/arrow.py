"""Makes Arrow batches of the parts of a scan.

A job has the parts for about one Arrow batch: a range of offsets, or several small partitions. One thread reads, checks
and decodes them in native code, and pyarrow wraps the filled buffers without a copy.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from functools import partial
from itertools import chain, islice
from typing import NamedTuple

from kstore._native.heap import keep_freed_pieces
from kstore._native.system import calls
from kstore.common.extras import how_to_install
from kstore.embedded.process.work_ahead import Job, WorkAhead
from kstore.embedded.reading.progress import LARGEST_EXPECTED_PIECE
from kstore.embedded.reading.views.columns import Columns, decode
from kstore.embedded.reading.views.parts import Part, Parts, Times, pieces_of
from kstore.embedded.reading.views.stream_exit import EndingStream

try:
    import pyarrow as pa
except ImportError as error:
    cure = how_to_install("arrow", "'kstore[arrow]'")
    raise ImportError(f"data frames and Parquet need the package pyarrow: {cure}") from error

# The largest size of an Arrow batch, which bounds the memory of a stream.
BATCH_BYTES = 4 * 1024 * 1024
# A job should fill this part of an Arrow batch, so that it seldom needs a second one.
FILLED_PART = 0.85
# A job takes no further part for less than this part of its size.
SPARE_PART = 0.25
# Each core has jobs in memory, and needs the GIL between two pieces.
MAX_CORES = 4
# A compressed batch needs the GIL. With less work than this for each such batch, threads would mostly wait for it.
PARALLEL_BATCH_BYTES = 64 * 1024

keep_freed_pieces(4 * LARGEST_EXPECTED_PIECE)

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
# Asking pyarrow for these would cost more than decoding a small log.
TYPES = {field.name: field.type for field in SCHEMA}
NO_HEADERS = pa.nulls(0, HEADER)


def reader_of(parts: Parts, times: Times, on_progress: Callable[[int, int], None]) -> pa.RecordBatchReader:
    """`on_progress` gets a partition, and the offset up to which it has been read."""
    return pa.RecordBatchReader.from_batches(SCHEMA, EndingStream(Stream(parts, times, on_progress).batches()))


class Decoded(NamedTuple):
    parts: list[Part]
    columns: Iterator[Columns]


class Sample(NamedTuple):
    """What the stored bytes of a job have yielded. Only decoding shows that, so an earlier job sizes the next one."""

    expansion: float
    rows_per_byte: float
    is_parallel: bool


# The assumption until the first job is decoded. It makes that job small, because the other cores wait for it.
FIRST_SAMPLE = Sample(expansion=16, rows_per_byte=1, is_parallel=False)


class Stream:
    def __init__(self, parts: Parts, times: Times, on_progress: Callable[[int, int], None]) -> None:
        self._parts, self._times, self._on_progress = parts, times, on_progress
        self._sample = FIRST_SAMPLE

    def batches(self) -> Iterator[pa.RecordBatch]:
        cores = min(calls.available_cores(), pa.cpu_count(), MAX_CORES)
        is_interrupted = True
        while is_interrupted:
            is_interrupted = False
            with closing(WorkAhead[Decoded]("kstore-scan", cores).results(self._jobs())) as results:
                while (decoded := self._parts.run_unlocked(partial(next, results, None))) is not None:
                    if is_interrupted := (yield from self._batches_of(decoded)):
                        break

    def _jobs(self) -> Iterator[Job[Decoded]]:
        parts: list[Part] = []
        try:
            while self._take_parts(parts):
                job, parts = self._job_for(parts), []
                yield job
        except Exception:
            if parts:  # An error in these parts comes first.
                yield self._job_for(parts)
            raise

    def _take_parts(self, parts: list[Part]) -> bool:
        """Adds those for one job. False at the end."""
        left = wanted = max(1, int(FILLED_PART * BATCH_BYTES / self._sample.expansion))
        while left > SPARE_PART * wanted and (part := self._parts.take(left)) is not None:
            parts.append(part)
            left -= part.stored_bytes
        return bool(parts)

    def _job_for(self, parts: list[Part]) -> Job[Decoded]:
        offsets = sum(part.until - part.offset for part in parts)
        stored = _stored_bytes_of(parts)
        rows = min(offsets, int(self._sample.rows_per_byte * stored))
        # Several parallel jobs are in memory at a time, so a job with a huge batch runs alone.
        is_parallel = self._sample.is_parallel and stored <= 2 * BATCH_BYTES
        return Job(partial(_decode_first, parts, self._times, rows), is_parallel=is_parallel)

    def _batches_of(self, decoded: Decoded) -> Generator[pa.RecordBatch, None, bool]:
        """Returns True if the later jobs are invalid."""
        size = rows = batches_with_gil = 0
        is_interrupted = False
        for columns in decoded.columns:
            size, rows = size + columns.size_in_bytes, rows + columns.rows
            batches_with_gil += columns.batches_with_gil
            if not columns.is_full:  # These are the last, so a truncation is reported before the reader gets them.
                is_interrupted = self._finish(decoded.parts)
            if columns.rows:
                yield _batch_of(columns)
        if not is_interrupted and (stored := _stored_bytes_of(decoded.parts)):
            work = max(size, stored)
            self._sample = Sample(work / stored, rows / stored, work >= batches_with_gil * PARALLEL_BATCH_BYTES)
        return is_interrupted

    def _finish(self, parts: list[Part]) -> bool:
        """True if a part was interrupted."""
        for part in parts:
            self._parts.finish(part)
            self._on_progress(part.partition, part.reached_offset)
            if part.is_interrupted:
                return True
        return False


def _stored_bytes_of(parts: list[Part]) -> int:
    return sum(part.stored_bytes for part in parts)


def _decode_first(parts: list[Part], times: Times, expected_rows: int) -> Decoded:
    """Decodes one Arrow batch. Any further ones wait for the reader, because a part may decompress to gigabytes."""
    columns = decode(pieces_of(parts, times), expected_rows, BATCH_BYTES, pa.allocate_buffer)
    return Decoded(parts, chain(list(islice(columns, 1)), columns))


def _batch_of(columns: Columns) -> pa.RecordBatch:
    buffers = columns.finish()

    def array(name: str, kind: pa.DataType, length: int, children: list[pa.Array] | None = None) -> pa.Array:
        return pa.Array.from_buffers(kind, length, buffers[name], children=children)

    headers = NO_HEADERS
    if columns.header_count:
        names = array("header_name", pa.string(), columns.header_count)
        values = array("header_value", pa.binary(), columns.header_count)
        headers = pa.StructArray.from_arrays([names, values], fields=list(HEADER))
    arrays = [array(name, kind, columns.rows, [headers] if name == "headers" else None) for name, kind in TYPES.items()]
    return pa.RecordBatch.from_arrays(arrays, schema=SCHEMA)
