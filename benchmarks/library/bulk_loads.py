"""One engine's side of `bench_bulk.py`: `python -m benchmarks.library.bulk_loads ENGINE CODEC VALUE_BYTES DIRECTORY`.

It runs a round for each line of its input, and prints the elapsed seconds and the CPU seconds. Each engine imports only
its own libraries.
"""

import random
import sys
import tempfile
import time
from collections.abc import Callable
from typing import NamedTuple

from benchmarks.json_events import json_events

TOTAL_BYTES = 48_000_000
# In place of the size of a random value, this selects JSON events.
JSON = 0
# The events take long to generate. Their copies lie too far apart for a codec to notice.
JSON_COPIES = 6
PIECE_BYTES = 128 * 1024
ROW_GROUP_ROWS = 8000
ZSTD_LEVEL = 3


class Seconds(NamedTuple):
    wall: float
    cpu: float


def timed(work: Callable[[], object], expected: object = None) -> Seconds:
    wall, cpu = time.perf_counter(), time.process_time()
    result = work()
    seconds = Seconds(time.perf_counter() - wall, time.process_time() - cpu)
    assert result == expected
    return seconds


def write_batch(path: str, values: list[bytes], codec: str) -> Seconds:
    import kstore

    def write() -> None:
        with log.batch() as batch:
            for value in values:
                batch.append(value)

    with kstore.Log.open(path, compression=codec, durable=False) as log:
        seconds = timed(write)
        assert log.end_offset == len(values)
    return seconds


def write_lmdb(path: str, values: list[bytes], codec: str) -> Seconds:
    import lmdb

    def write() -> None:
        with store.begin(write=True) as transaction:
            for key, value in zip(keys, values, strict=True):
                transaction.put(key, value, append=True)

    keys = [number.to_bytes(8) for number in range(len(values))]
    with lmdb.open(path, map_size=1 << 32, sync=False, metasync=False) as store:
        return timed(write)


def write_bare_zstd(path: str, values: list[bytes], codec: str) -> Seconds:
    """Joins, compresses, checksums and writes pieces of the size of a batch in one thread. It makes no records."""
    import crc32c
    import zstandard

    def write() -> None:
        for piece in pieces:
            data = compressor.compress(b"".join(piece))
            crc32c.crc32c(data)
            file.write(data)

    compressor = zstandard.ZstdCompressor(ZSTD_LEVEL)
    count = PIECE_BYTES * len(values) // sum(map(len, values))
    pieces = [values[start : start + count] for start in range(0, len(values), count)]
    with open(path, "wb", buffering=0) as file:
        return timed(write)


def scan_log(path: str, values: list[bytes], codec: str) -> Seconds:
    import pyarrow

    import kstore

    with kstore.Log.open(path, compression=codec, durable=False) as log:
        with log.batch() as batch:
            for value in values:
                batch.append(value)
        return timed(lambda: pyarrow.table(log.scan()).num_rows, len(values))


def scan_parquet(path: str, values: list[bytes], codec: str) -> Seconds:
    """The file holds only the values, and no checksums."""
    import pyarrow
    from pyarrow import parquet

    parquet.write_table(
        pyarrow.table({"value": pyarrow.array(values, pyarrow.binary())}),
        path,
        ROW_GROUP_ROWS,
        compression=codec,
        compression_level=ZSTD_LEVEL if codec == "zstd" else None,
        use_dictionary=False,
        write_statistics=False,
    )
    return timed(lambda: parquet.read_table(path).num_rows, len(values))


ENGINES = {
    "batch()": write_batch,
    "lmdb": write_lmdb,
    "bare zstd": write_bare_zstd,
    "scan()": scan_log,
    "Parquet": scan_parquet,
}


def values_of(value_bytes: int) -> list[bytes]:
    """Each value is an object of its own, so that no engine reads them from the processor's cache."""
    if value_bytes == JSON:
        return [bytes(memoryview(event)) for event in JSON_COPIES * json_events(TOTAL_BYTES // JSON_COPIES)]
    return [random.randbytes(value_bytes) for _ in range(TOTAL_BYTES // value_bytes)]


def touch_free_pages(directory: str) -> None:
    """Some hosts take the free pages of a virtual machine back. Those of a file that was just deleted are ready."""
    block = bytes(100_000)
    with tempfile.TemporaryFile(dir=directory) as file:
        file.writelines([block] * (2 * TOTAL_BYTES // len(block)))


def main(engine: str, codec: str, value_bytes: str, directory: str) -> None:
    values = values_of(int(value_bytes))
    for _ in sys.stdin:
        touch_free_pages(directory)
        with tempfile.TemporaryDirectory(dir=directory) as own:
            seconds = ENGINES[engine](f"{own}/data", values, codec)
        print(*seconds, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
