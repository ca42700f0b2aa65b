"""Reading with `read_committed`: no records of aborted transactions, and none from the first open one on."""

import asyncio
import random
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

import kstore
from kstore._native.batches.builder import empty_batch
from kstore.embedded.readonly import transaction_scan
from kstore.log.partition.append import COORDINATOR
from tests.embedded.logs import offsets
from tests.embedded.queues.jobs import drain
from tests.fix_broker import Client
from tests.golden.golden import GOLDEN, KRAFT, golden
from tests.log.build import batch, marker
from tests.server.transactions.test_transactions import TransactionalProducer

NOW = 1_700_000_000_000
Reading = kstore.Log | kstore.ReadonlyLog


class Transactions:
    """Appends the batches and markers of several producers, and knows which records are committed."""

    def __init__(self, log: kstore.Log) -> None:
        self.log = log
        self.sequences: dict[int, int] = {}
        self.open: dict[int, int] = {}  # producer id -> first offset
        self.records: dict[int, bytes] = {}
        self.aborted: set[int] = set()
        self.of_open: dict[int, list[int]] = {}

    def _append(self, data: bytearray, origin: str) -> int:
        log, partition = self.log, self.log._source.partition

        def append() -> int:
            return partition.append_as_leader(data, 0, len(data), required_acks=1, now_ms=NOW, origin=origin)[
                0
            ].first_offset

        offset = log._source.host.call_locked(append)
        if partition.log.must_flush:
            log.flush()
        return offset

    def write(self, producer_id: int, count: int = 1) -> None:
        sequence = self.sequences.get(producer_id, 0)
        value = b"%d.%d" % (producer_id, sequence)
        data = batch(
            count, value=value, producer_id=producer_id, producer_epoch=0, base_sequence=sequence, transactional=True
        )
        offset = self._append(data, "client")
        self.sequences[producer_id] = sequence + count
        self.open.setdefault(producer_id, offset)
        offsets = range(offset, offset + count)
        self.of_open.setdefault(producer_id, []).extend(offsets)
        self.records.update(dict.fromkeys(offsets, value))

    def write_plain(self) -> None:
        offset = self.log.append(b"plain")
        self.records[offset] = b"plain"

    def end(self, producer_id: int, *, commit: bool) -> None:
        self._append(marker(producer_id, commit=commit, timestamp=NOW), COORDINATOR)
        self.open.pop(producer_id, None)
        offsets = self.of_open.pop(producer_id, [])
        if not commit:
            self.aborted.update(offsets)

    def committed(self, offset: int = 0, until: int = 2**63) -> list[tuple[int, bytes]]:
        until = min([until, *self.open.values()])
        return [
            (each, value)
            for each, value in sorted(self.records.items())
            if offset <= each < until and each not in self.aborted
        ]


def committed(log: Reading, *where: int) -> list[tuple[int, bytes | None]]:
    return [(record.offset, record.value) for record in log.read(*where, isolation="read_committed")]


def open_log(path: Path) -> kstore.Log:
    return kstore.Log.open(path, clock=kstore.ManualClock(NOW), background=False, segment_bytes=1000)


@pytest.fixture
def log(tmp_path: Path) -> Iterator[kstore.Log]:
    with open_log(tmp_path / "events") as log:
        yield log


@pytest.fixture(params=["log", "readonly"])
def reading(request: pytest.FixtureRequest, log: kstore.Log, tmp_path: Path) -> Reading:
    """The log itself, and the same as another process sees it."""
    return log if request.param == "log" else kstore.Log.open(tmp_path / "events", readonly=True)


def test_aborted_records_are_left_out_and_open_ones_end_the_read(log: kstore.Log, reading: Reading) -> None:
    transactions = Transactions(log)
    transactions.write(1)
    transactions.write(2)
    transactions.write_plain()
    assert committed(reading) == []
    transactions.end(1, commit=True)
    assert committed(reading) == [(0, b"1.0")]
    transactions.end(2, commit=False)
    assert committed(reading) == [(0, b"1.0"), (2, b"plain")]
    assert [record.offset for record in reading.read(isolation="read_uncommitted")] == [0, 1, 2]


def test_offset_from_the_end_reaches_only_committed_records(log: kstore.Log, reading: Reading) -> None:
    transactions = Transactions(log)
    transactions.write(1)
    with pytest.raises(kstore.NoSuchRecordError, match="offset 0 belongs to an open or aborted transaction"):
        reading[-1]
    transactions.end(1, commit=False)
    with pytest.raises(kstore.NoSuchRecordError, match="offset 0 belongs to an open or aborted transaction"):
        reading[-1]
    assert reading[0].value == b"1.0"
    transactions.write(1)
    transactions.end(1, commit=True)
    assert reading[-1].offset == 2


def test_reader_after_an_open_transaction_gets_nothing_of_it(log: kstore.Log, reading: Reading) -> None:
    """The transaction began many segments before the offset. Another process sees it only at its next record."""
    transactions = Transactions(log)
    transactions.write(1)
    for _ in range(50):
        transactions.write_plain()
    assert committed(reading, 40) == ([] if reading is log else [(offset, b"plain") for offset in range(40, 51)])
    transactions.write(1)
    assert committed(reading, 51) == []
    transactions.end(1, commit=False)
    assert committed(reading, 40) == transactions.committed(40) != []


@pytest.mark.parametrize("seed", range(6))
def test_any_range_of_interleaved_transactions_is_read_as_committed(seed: int, tmp_path: Path) -> None:
    chosen = random.Random(seed)
    log = open_log(tmp_path / "events")
    transactions = Transactions(log)
    for step in range(300):
        producer_id = chosen.randrange(5)
        action = chosen.random()
        if action < 0.5:
            transactions.write(producer_id, chosen.randint(1, 4))
        elif action < 0.6:
            transactions.write_plain()
        elif producer_id in transactions.open:
            transactions.end(producer_id, commit=chosen.random() < 0.5)
        if step % 100 == 99:  # also with the producers that the log has loaded
            log.close()
            log = transactions.log = open_log(tmp_path / "events")
        if step % 25 == 0:
            reader = kstore.Log.open(tmp_path / "events", readonly=True)
            offset = chosen.randint(0, log.end_offset)
            until = chosen.randint(offset, log.end_offset)
            for each in (log, reader):
                assert committed(each) == transactions.committed()
                assert committed(each, offset) == transactions.committed(offset)
                assert committed(each, offset, until) == transactions.committed(offset, until)
    assert len(list(Path(log.path).glob("*.log"))) > 10
    assert transactions.aborted
    log.close()


@pytest.mark.parametrize("readonly", [False, True])
@pytest.mark.parametrize("name", KRAFT)
def test_directories_of_kafka_are_read_as_its_read_committed_consumer_reads_them(
    name: str, readonly: bool, tmp_path: Path
) -> None:
    shutil.copytree(GOLDEN / name, tmp_path / "data")
    with kstore.LogStore.open(tmp_path / "data", readonly=readonly) as store:
        for (topic, partition), expected in golden(name).partitions.items():
            if not topic.startswith("__"):
                found = [offset for offset, _ in committed(store.log(topic, partition))]
                assert found == expected.committed_offsets


def test_reader_of_many_records_scans_them_in_parts(
    log: kstore.Log, reading: Reading, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transaction_scan, "RECORDS_PER_SCAN", 3)
    transactions = Transactions(log)
    for number in range(40):
        transactions.write(number % 3, 2)
        if number % 4 == 3:
            transactions.end(number % 3, commit=number % 8 == 3)
    for producer_id in range(3):
        transactions.end(producer_id, commit=producer_id == 0)
    assert committed(reading) == transactions.committed() != []


def test_readonly_log_reads_on_when_older_records_are_deleted_meanwhile(
    log: kstore.Log, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    transactions = Transactions(log)
    for number in range(6):
        transactions.write(1)
        transactions.end(1, commit=number % 2 == 0)
    reader = kstore.Log.open(tmp_path / "events", readonly=True)
    fetch = reader._source.fetch

    def delete_and_fetch(offset: int, max_bytes: int) -> object:
        if not log.is_closed:
            log.delete_before(3)
            log.close()  # writes the new start offset
        return fetch(offset, max_bytes)

    monkeypatch.setattr(reader._source, "fetch", delete_and_fetch)
    assert committed(reader, 4) == transactions.committed(4) != []


@pytest.mark.parametrize("seed", range(3))
def test_compaction_changes_no_committed_value(seed: int, tmp_path: Path) -> None:
    """It removes aborted records, and later also the markers of transactions without records."""
    chosen, clock = random.Random(seed), kstore.ManualClock(NOW)
    options = {"segment_bytes": 1000, "cleanup_policy": "compact", "delete_retention_ms": 0}
    with kstore.Log.open(tmp_path / "events", clock=clock, background=False, **options) as log:
        reader = kstore.Log.open(tmp_path / "events", readonly=True)
        transactions = Transactions(log)
        for _ in range(5):
            for _ in range(60):
                producer_id = chosen.randrange(4)
                if chosen.random() < 0.6:
                    transactions.write(producer_id)
                elif producer_id in transactions.open:
                    transactions.end(producer_id, commit=chosen.random() < 0.5)
            log.flush()
            clock.advance(hours=1)
            log.tend()
            found = committed(log)
            assert found == committed(reader)
            assert set(found) <= set(transactions.committed())
            assert found[-1:] == transactions.committed()[-1:]  # all have the same key
        assert len(found) < len(transactions.committed())


def test_an_emptied_batch_whose_marker_is_gone_is_no_open_transaction(tmp_path: Path) -> None:
    """Compaction keeps the header of a producer's last batch, for its sequence."""
    directory = tmp_path / "orders-0"
    directory.mkdir()
    emptied = empty_batch(
        base_offset=0, last_offset=0, producer_id=1, producer_epoch=0, base_sequence=0, is_transactional=True
    )
    (directory / f"{0:020}.log").write_bytes(emptied + batch(value=b"plain", base_offset=5))
    assert committed(kstore.Log.open(directory, readonly=True)) == [(5, b"plain")]


def test_readonly_follower_waits_for_the_end_of_transactions(log: kstore.Log, tmp_path: Path) -> None:
    transactions = Transactions(log)
    following = kstore.Log.open(tmp_path / "events", readonly=True).follow(
        0, timeout_s=0.05, isolation="read_committed"
    )
    transactions.write(1)
    transactions.write(2)
    transactions.write_plain()
    transactions.end(1, commit=False)
    transactions.end(2, commit=True)
    transactions.write(3)
    assert [(record.offset, record.value) for record in following] == [(1, b"2.0"), (2, b"plain")]


def test_follower_never_gets_an_aborted_record_while_another_thread_writes(log: kstore.Log, tmp_path: Path) -> None:
    """The marker of a transaction is in the log before the transaction index has it."""
    transactions = Transactions(log)

    def write() -> None:
        for number in range(600):
            transactions.write(number % 7)
            if number % 3 == 2:
                transactions.end(number % 7, commit=number % 2 == 0)
        for producer_id in range(7):
            transactions.end(producer_id, commit=True)

    reader = kstore.Log.open(tmp_path / "events", readonly=True)
    writing = threading.Thread(target=write)
    writing.start()
    following = reader.follow(0, timeout_s=0.5, isolation="read_committed")
    found = [(record.offset, record.value) for record in following]
    writing.join()
    assert found == transactions.committed()[: len(found)]
    assert committed(reader) == transactions.committed()


def test_follower_of_a_broker_gets_a_transaction_when_it_is_committed() -> None:
    with kstore.Broker() as broker, Client(broker.port) as client:
        log = broker.log("orders")
        producer = TransactionalProducer(client)
        for commit in (False, True):
            following = log.follow(timeout_s=30, isolation="read_committed")
            producer.add(0)
            producer.produce(0, b"%r" % commit)
            assert list(log.follow(log.end_offset - 1, timeout_s=0.01, isolation="read_committed")) == []
            ending = threading.Timer(0.05, producer.end, kwargs={"commit": commit})
            ending.start()
            if commit:
                assert next(following).value == b"True"
            ending.join()
        assert [record.value for record in log.read(isolation="read_committed")] == [b"True"]


def test_asyncio_reads_and_follows_committed_records(log: kstore.Log, reading: Reading) -> None:
    transactions = Transactions(log)
    transactions.write(1)
    transactions.end(1, commit=False)
    transactions.write(2)

    async def main() -> None:
        reader = kstore.AsyncReadonlyLog(reading)
        assert [record async for record in reader.read(isolation="read_committed")] == []
        next_record = asyncio.ensure_future(anext(reader.follow(0, isolation="read_committed")))
        await asyncio.sleep(0.02)
        assert not next_record.done()
        transactions.end(2, commit=True)
        log.append(b"wakes the follower")
        assert (await asyncio.wait_for(next_record, 30)).value == b"2.0"
        assert [record.value async for record in reader.read(0, 3, isolation="read_committed")] == [b"2.0"]

    asyncio.run(main())


def test_unknown_isolation_is_refused(reading: Reading) -> None:
    for read in (reading.read, reading.follow, kstore.AsyncReadonlyLog(reading).read):
        with pytest.raises(ValueError, match="not 'committed'"):
            read(isolation="committed")  # type: ignore[arg-type]


@pytest.mark.parametrize("plain_records", [0, 2000])
def test_all_readers_return_only_committed_records_by_default(writer, readable, tmp_path, plain_records):
    async def read_with_asyncio():
        log = kstore.AsyncLog(readable) if readable is writer else kstore.AsyncReadonlyLog(readable)
        cursor = log.cursor(path=tmp_path / "cursor")
        readers = [log, log.follow(0, timeout_s=0), cursor, cursor.follow(timeout_s=0)]
        return [[record.offset async for record in reader] for reader in readers]

    for _ in range(plain_records // 100):
        writer.extend([b"plain"] * 100)
    transactions = Transactions(writer)
    for commit in (False, True):
        transactions.write(7)
        transactions.end(7, commit=commit)
    transactions.write(8)
    transactions.write_plain()
    cursor, queue = readable.cursor(path=tmp_path / "cursor"), readable.queue(path=tmp_path / "queue")
    readers = [readable, readable.follow(0, timeout_s=0), cursor, cursor.follow(timeout_s=0)]
    found = [*map(offsets, readers), drain(queue), *asyncio.run(read_with_asyncio())]
    assert found == [[*range(plain_records), plain_records + 2]] * 9


def test_log_without_transactions_is_not_searched_for_any(writer, readable, tmp_path, monkeypatch):
    monkeypatch.setattr(
        type(readable._source), "committed_finder", lambda *_: lambda *_: pytest.fail("a search has begun")
    )
    writer.extend([b"a", b"b"])
    cursor, queue = readable.cursor(path=tmp_path / "cursor"), readable.queue(path=tmp_path / "queue")
    assert queue.counts().waiting == 2
    assert [*map(offsets, (readable, readable.follow(0, timeout_s=0), cursor)), drain(queue)] == [[0, 1]] * 4


def test_store_warns_of_a_transaction_that_was_left_open(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with kstore.LogStore.open(tmp_path) as store:
        store.create("t")
        Transactions(store.log("t")).write(1)
    with kstore.LogStore.open(tmp_path) as store:
        store.log("t")
    assert "left a transaction open at offset 0" in caplog.text
