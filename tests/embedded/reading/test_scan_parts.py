"""A scan that is cut into many parts returns the records and the errors of a single reader."""

import random
import threading
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import accumulate, islice, pairwise
from pathlib import Path

import pyarrow as pa
import pytest

import kstore
from kstore._native.batches.batch import HEADER_SIZE, iter_batches
from kstore._native.storage.file_records import FileSlice
from kstore.embedded.reading.cuts import LEAST_PART, MOST_PART, find_cut
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.views import arrow
from kstore.embedded.reading.views.log_parts import LogPart
from kstore.embedded.readonly.transaction_scan import TransactionScan
from tests.embedded.logs import NOW, fill, first_segment, flip, offsets, open_log, wait_for
from tests.embedded.reading.test_isolation import Transactions

LENGTH_POSITION, MAGIC_POSITION = 8, 16
# The base offset, and the delta of the last offset.
OFFSET_BYTES = (*range(8), *range(23, 27))


@pytest.fixture(autouse=True)
def _always_in_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arrow, "PARALLEL_BATCH_BYTES", 0)
    monkeypatch.setattr(arrow.calls, "available_cores", lambda: 3)
    monkeypatch.setattr(pa, "cpu_count", lambda: 3)


def scanned(scan: kstore.Scan) -> list[int]:
    return list(scan.to_reader().read_all()["offset"].to_pylist())


def offsets_in(batches: Iterable[pa.RecordBatch]) -> list[int]:
    return [offset for batch in batches for offset in batch["offset"].to_pylist()]


def wait_for_idle_threads() -> None:
    wait_for(lambda: not any(thread.name == "kstore-scan" for thread in threading.enumerate()))


def outcome(log: kstore.Log | kstore.ReadonlyLog) -> tuple[list[int], type[Exception] | None]:
    """The offsets before the error too."""
    found: list[int] = []
    try:
        for batch in log.scan().to_reader():
            found += batch["offset"].to_pylist()
    except kstore.KafkaError as error:
        return found, type(error)
    return found, None


def error_of_iteration(log: kstore.Log | kstore.ReadonlyLog) -> type[Exception] | None:
    try:
        list(log)
    except kstore.KafkaError as error:
        return type(error)
    return None


@pytest.mark.parametrize("compression", ["none", "lz4", "zstd"])
@pytest.mark.parametrize("batches_per_part", [1, 3])
def test_damage_on_both_sides_of_each_cut_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, compression: str, batches_per_part: int
) -> None:
    """Some cuts are at the end of a segment. The bytes are in the offset, length, magic, CRC, counts and records."""
    options = {"compression": compression, "segment_bytes": 500, "index_interval_bytes": 150}
    with open_log(tmp_path, **options) as log:
        for _ in range(10):
            log.extend([b"0123456789"] * 3)
    with open_log(tmp_path, **options) as log:
        paths = sorted(Path(log.path).glob("*.log"))
        batches = [(path, each) for path in paths for each in iter_batches(path.read_bytes())]
        assert len(paths) > 1
        monkeypatch.setattr(arrow, "FILLED_PART", (batches_per_part * len(batches[0][1]) + 1) / arrow.BATCH_BYTES)
        monkeypatch.setattr(arrow, "FIRST_SAMPLE", arrow.Sample(1, 1, is_parallel=True))
        assert len(list(log.scan().to_reader())) >= 10 // batches_per_part
        for path, batch in batches[:-1]:  # A read-only log takes a damaged last batch for an unfinished append.
            for at in (0, 6, 7, 10, 11, MAGIC_POSITION, 18, 26, 60, HEADER_SIZE + 1, len(batch) - 1):
                # The class of the error for an old magic depends on where a read happens to begin.
                for bits in (0x01, 0x80) if at == MAGIC_POSITION else (0x01, 0x04, 0x80):
                    flip(path, batch.position + at, bits)
                    with kstore.Log.open(tmp_path, readonly=True) as readonly:
                        for reading in (log, readonly):
                            found, error = outcome(reading)
                            where = (batch.base_offset, at, bits, reading)
                            assert error is not None, where
                            # To the watch of a scan, a wrong offset near the end may look like a truncation.
                            if not (error is kstore.LogTruncatedError and path == paths[-1] and at in OFFSET_BYTES):
                                assert error is error_of_iteration(reading), where
                            assert found == list(range(len(found))), where
                    flip(path, batch.position + at, bits)


def test_readonly_readers_report_a_damaged_length_in_a_sealed_segment(tmp_path: Path) -> None:
    """The index leads to intact batches behind the damage, so the end of the segment looks whole."""
    with open_log(tmp_path, segment_bytes=2000, index_interval_bytes=300) as log:
        for number in range(60):
            log.append("value", timestamp_ms=NOW + number)
        path = first_segment(log)
    flip(path, list(iter_batches(path.read_bytes()))[2].position + LENGTH_POSITION + 1)
    with kstore.Log.open(tmp_path, readonly=True) as log:
        for read in (
            lambda: list(log),
            lambda: list(log.read(3, isolation="read_uncommitted")),
            lambda: log[3],
            lambda: log.offset_for_timestamp(NOW + 3),
            lambda: scanned(log.scan()),
            lambda: scanned(log.scan(since=NOW + 3)),
        ):
            with pytest.raises(kstore.CorruptRecordError):
                read()


@pytest.mark.parametrize("seed", range(25))
def test_parts_have_the_committed_records(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    dice = random.Random(seed)
    monkeypatch.setattr(arrow, "BATCH_BYTES", dice.choice([50, 400, 3000]))
    with open_log(tmp_path, segment_bytes=dice.choice([1000, 100_000])) as log:
        transactions = Transactions(log)
        for _ in range(dice.choice([0, 60])):
            transactions.write_plain()
        for _ in range(80):
            producer_id, action = dice.randrange(3), dice.random()
            if action < 0.5:
                transactions.write_plain()
            elif action < 0.75 or producer_id not in transactions.open:
                transactions.write(producer_id, dice.randint(1, 4))
            else:
                transactions.end(producer_id, commit=dice.random() < 0.5)
        for reading in (log, kstore.Log.open(tmp_path, readonly=True)):
            for offset in (0, *dice.sample(range(log.end_offset), 8)):
                until = dice.choice([log.end_offset, dice.randint(offset, log.end_offset)])
                expected = [each for each, _ in transactions.committed(offset, until)]
                scan = reading.scan(offset, until)
                assert scanned(scan) == expected
                assert [record.offset for _, piece in scan._pieces() for record in piece] == expected


def test_transaction_in_one_partition_repeats_and_drops_no_other(tmp_path: Path) -> None:
    with kstore.LogStore.open(tmp_path) as store:
        store.create("orders", partitions=4)
        for number in range(4):
            fill(store.log("orders", number), 2)
        for number, is_ended in ((1, True), (2, False)):
            transactions = Transactions(store.log("orders", number))
            transactions.write(7)
            if is_ended:
                transactions.end(7, commit=False)
            transactions.write_plain()
        table = pa.table(kstore.LogStore.open(tmp_path, readonly=True).scan("orders"))
    assert table["partition"].to_pylist() == [0, 0, 1, 1, 1, 2, 2, 3, 3]
    assert table["offset"].to_pylist() == [0, 1, 0, 1, 4, 0, 1, 0, 1]


def test_readonly_log_without_transactions_is_read_once(writer: kstore.Log, monkeypatch: pytest.MonkeyPatch) -> None:
    for _ in range(100):
        writer.extend([bytes(1000)] * 100)
    sizes, content = [], Progress._content

    def count(progress: Progress, records: FileSlice | bytes) -> bytes:
        sizes.append(len(records))
        return content(progress, records)

    monkeypatch.setattr(Progress, "_content", count)
    monkeypatch.delattr(TransactionScan, "_read_on")
    assert len(scanned(kstore.Log.open(writer.path, readonly=True).scan())) == 10_000
    assert sum(sizes) < 1.2 * writer.size_in_bytes


def test_small_partitions_share_a_batch(tmp_path: Path) -> None:
    with kstore.LogStore.open(tmp_path) as store:
        store.create("orders", partitions=20)
        for number in range(20):
            fill(store.log("orders", number), number % 3)
        assert [batch.num_rows for batch in store.scan("orders").to_reader()] == [19]


def test_damage_at_the_cuts_between_small_partitions_is_reported(tmp_path: Path) -> None:
    with kstore.LogStore.open(tmp_path) as store:
        store.create("t", partitions=3)
        for number in 2 * [0, 1, 2]:
            store.log("t", number).extend([b"value"] * 3)
        assert len(list(store.scan("t").to_reader())) == 1
        for path in sorted(tmp_path.glob("t-?/*.log")):
            for position in (HEADER_SIZE - 1, path.stat().st_size - 1):
                flip(path, position)
                with pytest.raises(kstore.CorruptRecordError):
                    store.scan("t").to_reader().read_all()
                flip(path, position)


def test_few_large_records_are_cut_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with kstore.LogStore.open(tmp_path) as store:
        store.create("orders", partitions=3)
        for number, size in enumerate([1, 400_000, 1]):
            for _ in range(40):
                store.log("orders", number).append(bytes(size))
        parts, pieces = [], LogPart.pieces
        monkeypatch.setattr(LogPart, "pieces", lambda part: parts.append(part) or pieces(part))
        assert scanned(store.scan("orders")) == 3 * list(range(40))
    assert max(part.reached_offset - part.offset for part in parts if part.partition == 1) <= 10


def test_huge_records_are_not_read_ahead(writer: kstore.Log, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    for _ in range(20):
        writer.append(bytes(10_000))
    parts, pieces = [], LogPart.pieces
    monkeypatch.setattr(LogPart, "pieces", lambda part: parts.append(part) or pieces(part))
    for batch in writer.scan().to_reader():
        wait_for_idle_threads()
        assert max(part.offset for part in parts) == batch["offset"][0].as_py()


def test_other_threads_read_parts_and_end_with_an_abandoned_stream(
    writer: kstore.Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    fill(writer, 1000)
    readers, pieces = [], LogPart.pieces
    monkeypatch.setattr(LogPart, "pieces", lambda part: readers.append(threading.current_thread()) or pieces(part))
    stream = writer.scan().to_reader()
    stream.read_next_batch(), stream.read_next_batch()
    wait_for(lambda: any(thread.name == "kstore-scan" for thread in readers))
    del stream
    wait_for_idle_threads()
    assert len(readers) < 12
    assert not writer._source._holds


def test_scan_works_while_its_thread_holds_the_lock_of_the_log(
    writer: kstore.Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A signal handler may do that."""
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    fill(writer, 1000)
    assert writer._source.host.call_locked(lambda: scanned(writer.scan())) == list(range(1000))


@pytest.mark.parametrize("is_in_step", [False, True])
def test_started_stream_does_not_wait_for_a_thread_that_needs_its_lock(
    writer: kstore.Log, monkeypatch: pytest.MonkeyPatch, is_in_step: bool
) -> None:
    """A signal handler may continue a stream. A logging handler within a step is refused, as for each read."""
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    fill(writer, 300)
    has_begun, is_locked, has_failed, pieces = threading.Event(), threading.Event(), threading.Event(), LogPart.pieces

    def read_late(part: LogPart) -> Iterator[Piece]:
        if part.offset < 30:
            return pieces(part)
        if threading.current_thread().name == "kstore-scan":
            has_begun.set()
            is_locked.wait(10)
            if has_failed.is_set() or not can_lock():
                has_failed.set()
                raise TimeoutError  # The reader repeats the job, so the test fails and does not hang.
        assert has_begun.wait(10)
        return pieces(part)

    def can_lock() -> bool:
        thread = threading.Thread(target=writer._source.host.run_locked, args=(int,))
        thread.start()
        thread.join(2)
        return not thread.is_alive()

    def read_on() -> list[int]:
        is_locked.set()
        return offsets_in(stream)

    monkeypatch.setattr(LogPart, "pieces", read_late)
    stream = writer.scan().to_reader()
    found = offsets_in(islice(stream, 2))
    assert has_begun.wait(10)
    if is_in_step:
        with pytest.raises(kstore.ReentrantCallError):
            writer._source.host.call_step(read_on)
    else:
        assert found + writer._source.host.call_locked(read_on) == list(range(300))
    wait_for_idle_threads()
    assert not has_failed.is_set()


def test_truncation_during_a_scan_leaves_no_hole(
    writer: kstore.Log, readable: kstore.Log | kstore.ReadonlyLog, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    fill(writer, 500)
    stream = readable.scan().to_reader()
    found = [offset for _ in range(2) for offset in stream.read_next_batch()["offset"].to_pylist()]
    writer.truncate_to(len(found) + 20)
    with pytest.raises((kstore.LogTruncatedError, kstore.OffsetOutOfRangeError)):
        found.extend(offset for batch in stream for offset in batch["offset"].to_pylist())
    assert found == list(range(len(found)))


@pytest.mark.parametrize("has_transaction", [False, True])
@pytest.mark.parametrize("batches_between", [1, 4, 7])
def test_truncation_leaves_no_hole_if_the_same_batches_return(
    writer: kstore.Log, monkeypatch: pytest.MonkeyPatch, batches_between: int, has_transaction: bool
) -> None:
    """A follower may truncate its log, and then fetch the same batches again."""
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    if has_transaction:
        transactions = Transactions(writer)
        transactions.write(7)
        transactions.end(7, commit=True)
    fill(writer, 300 - writer.end_offset)
    expected = offsets(writer)
    stream = kstore.Log.open(writer.path, readonly=True).scan().to_reader()
    found = offsets_in(islice(stream, 1))
    writer.truncate_to(70)
    with suppress(kstore.LogTruncatedError):
        found += offsets_in(islice(stream, batches_between))
        wait_for_idle_threads()
        fill(writer, 230)
        assert found + offsets_in(stream) == expected


def test_parts_skip_the_gaps_of_compaction(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    dice = random.Random(1)
    with open_log(tmp_path, cleanup_policy="compact", segment_bytes=20_000) as log:
        for _ in range(1500):
            log.extend(kstore.Message(bytes(50), str(dice.randrange(600))) for _ in range(dice.choice([1, 3])))
        log.compact()
        for batch_bytes in (100, 2000, 100_000):
            monkeypatch.setattr(arrow, "BATCH_BYTES", batch_bytes)
            assert scanned(log.scan()) == scanned(kstore.Log.open(tmp_path, readonly=True).scan()) == offsets(log)


def test_cuts_follow_the_size_of_the_records(writer: kstore.Log) -> None:
    for size in (10, 2000, 100):
        for _ in range(400_000 // (5 * size + HEADER_SIZE)):
            writer.extend([bytes(size)] * 5)
    batches = list(iter_batches(first_segment(writer).read_bytes()))
    positions = dict(zip((each.next_offset for each in batches), accumulate(map(len, batches)), strict=True)) | {0: 0}
    ends = [0]
    while ends[-1] < writer.end_offset:
        ends.append(find_cut(writer._source.fetch, ends[-1], writer.end_offset, 100_000).end_offset)
    sizes = [positions[end] - positions[start] for start, end in pairwise(ends)]
    assert sum(not LEAST_PART <= size / 100_000 <= MOST_PART for size in sizes) <= 6
    assert max(sizes) < 200_000
