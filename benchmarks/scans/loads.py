"""One side of `figures.py`: `python loads.py LOAD SIDE DIRECTORY`. It runs a round for each line of its input.

The script runs with the kstore of an earlier release too, so it must not import anything else from this repository.
"""

import os
import pickle
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow
from pyarrow import parquet

import kstore

TOPIC = "events"
ROW_GROUP_ROWS = 8000
ZSTD_LEVEL = 3
VALUES_FILE = "values.pickle"
# The sides that are no kstore. The first has neither the other columns of a scan nor checksums.
ONE_COLUMN, EQUAL_WORK = "Parquet with one column", "Parquet with all columns and checksums"


class Load(NamedTuple):
    codec: str = "none"
    # The records of each call of `extend`. With 0, `batch()` writes batches of its usual size.
    batch_records: int = 0
    # The part of the values that the load uses.
    share: float = 1
    partitions: int = 1
    is_readonly: bool = False
    has_one_core: bool = False
    # True for a loop over the records, in place of a scan.
    is_iterated: bool = False


LOADS = {
    "none": Load(),
    "lz4": Load("lz4"),
    "zstd": Load("zstd"),
    "readonly": Load(is_readonly=True),
    "batches-of-30": Load(batch_records=30),
    "batches-of-1": Load(batch_records=1, share=0.5),
    "batches-of-1-lz4": Load("lz4", batch_records=1, share=0.25),
    "batches-of-1-readonly": Load(batch_records=1, share=0.5, is_readonly=True),
    "small-log": Load(share=0.001),
    "small-log-readonly": Load(share=0.001, is_readonly=True),
    "small-partitions": Load(share=0.1, partitions=200),
    "small-partitions-readonly": Load(share=0.1, partitions=200, is_readonly=True),
    "one-core": Load(has_one_core=True),
    "one-core-lz4": Load("lz4", has_one_core=True),
    "one-core-zstd": Load("zstd", has_one_core=True),
    "one-core-readonly": Load(is_readonly=True, has_one_core=True),
    "one-core-batches-of-1": Load(batch_records=1, share=0.5, has_one_core=True),
    "loop": Load(is_iterated=True),
    "loop-lz4": Load("lz4", is_iterated=True),
    "loop-batches-of-1": Load(batch_records=1, share=0.5, is_iterated=True),
    "loop-batches-of-1-lz4": Load("lz4", batch_records=1, share=0.25, is_iterated=True),
}


def write_log(log: Any, values: list[bytes], batch_records: int) -> None:
    if batch_records:
        for start in range(0, len(values), batch_records):
            log.extend(values[start : start + batch_records])
        return
    with log.batch() as batch:
        for value in values:
            batch.append(value)


def parquet_reader(table: pyarrow.Table, path: str, codec: str, *, is_equal: bool) -> Callable[[], int]:
    parquet.write_table(
        table if is_equal else table.select(["value"]),
        path,
        ROW_GROUP_ROWS,
        compression=codec,
        compression_level=ZSTD_LEVEL if codec == "zstd" else None,
        use_dictionary=False,
        write_statistics=False,
        write_page_checksum=is_equal,
    )
    return lambda: int(parquet.read_table(path, page_checksum_verification=is_equal).num_rows)


def prepare(load: Load, side: str, path: str, values: list[bytes]) -> Callable[[], int]:
    """Writes the files. The result reads them, and returns the number of records."""
    with kstore.LogStore.open(path) as writer:
        writer.create(TOPIC, partitions=load.partitions)
        for number in range(load.partitions):
            log = writer.log(TOPIC, number, compression=load.codec)
            write_log(log, values[number :: load.partitions], load.batch_records)
        if side in (ONE_COLUMN, EQUAL_WORK):
            table = pyarrow.table(writer.scan(TOPIC))
            return parquet_reader(table, f"{path}.parquet", load.codec, is_equal=side == EQUAL_WORK)
    store = kstore.LogStore.open(path, readonly=True) if load.is_readonly else kstore.LogStore.open(path)
    if load.is_iterated:
        return lambda: sum(1 for _ in store.log(TOPIC, 0))
    return lambda: int(pyarrow.table(store.scan(TOPIC)).num_rows)


def main(name: str, side: str, directory: str) -> None:
    load = LOADS[name]
    if load.has_one_core:
        os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    values = pickle.loads(Path(directory, VALUES_FILE).read_bytes())
    count = int(load.share * len(values))
    read = prepare(load, side, f"{directory}/{name}-{os.getpid()}", values[:count])
    del values
    for _ in sys.stdin:
        read()  # The measured read finds the files in the page cache, and the allocator in its steady state.
        began = time.perf_counter()
        assert read() == count
        print(count / (time.perf_counter() - began), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
