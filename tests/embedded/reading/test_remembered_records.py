"""Records that were read ahead, and the places that a table remembers: they save reads, and are never stale."""

import os
import random
import shutil
import signal
import sys
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import kstore
from kstore._native.batches.builder import BatchBuilder
from kstore.embedded.reading.piece import piece_of
from kstore.embedded.reading.views.table_core import KeyOffsets
from kstore.log.storage import cached_file
from tests.cli.run import Kstore
from tests.embedded.logs import first_segment, flip, open_log, wait_for
from tests.embedded.reading.test_isolation import Transactions
from tests.marks import amount

KINDS = ["owned", "shared", "readonly"]
KEYS = [b"key %03d" % number for number in range(200)]
# (records in a batch, compression)
FORMS = [(1, "none"), (50, "none"), (50, "zstd")]


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    """Linux advances the times of files at least every 10 ms."""
    monkeypatch.setattr(cached_file, "STEP_NS", 15_000_000)


class Scene:
    """A writer, and a reader that learns of its changes as another process would, unless the log is owned."""

    def __init__(self, path: Path, kind: str, **options) -> None:
        self.path = path
        self.writer = self.reader = open_log(path, shared=kind == "shared", **options)
        if kind != "owned":
            self.reader = open_log(path, shared=True, **options) if kind == "shared" else readonly(path)

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.reader.close()
        self.writer.close()

    def write(self, prefix: bytes, keys=KEYS, batch_size: int = 50) -> None:
        for start in range(0, len(keys), batch_size):
            self.writer.extend(kstore.Message(prefix + key, key) for key in keys[start : start + batch_size])

    def settle(self) -> None:
        """A reader remembers nothing about a file that has just changed."""
        paths = [self.path, *self.path.rglob("*")]
        if self.reader is not self.writer:
            wait_for(lambda: all(cached_file.is_settled(cached_file.changed_ns(each)) for each in paths))


def readonly(path):
    return kstore.Log.open(path, readonly=True)


def record_or_none(log, offset):
    try:
        return log[offset]
    except kstore.NoSuchRecordError:
        return None


def bytes_read(function) -> int:
    def total() -> int:
        return int(Path("/proc/thread-self/io").read_text().split()[1])

    if sys.platform != "linux":
        pytest.skip("only Linux counts the reads of a thread")
    before = total()
    function()
    return total() - before


@pytest.mark.parametrize("seed", range(amount(2, long=20)))
@pytest.mark.parametrize("kind", KINDS)
def test_look_ups_agree_with_a_model(tmp_path, kind, seed):
    chance = random.Random(seed)
    options = {"cleanup_policy": "compact", "segment_bytes": 20_000, "compression": ["none", "lz4"][seed % 2]}
    # By their offsets. `start` is the offset at which the last look-ups have ended, where records may be remembered.
    model, start = {}, 0
    with Scene(tmp_path, kind, **options) as scene:
        writer, table = scene.writer, scene.reader.table()
        for step in range(amount(12, long=30)):
            if (action := chance.randrange(6)) == 0:
                writer.compact()
                model = dict(sorted({key: (offset, (key, value)) for offset, (key, value) in model.items()}.values()))
            elif action == 1:
                writer.delete_before(
                    chance.randint(writer.start_offset, (writer.start_offset + writer.end_offset) // 2)
                )
            elif action == 2 and kind != "shared":
                ends = [batch.base_offset for batch in writer.read_batches() if batch.next_offset > start]
                writer.truncate_to(max(writer.start_offset, min(start, writer.end_offset, *ends)))
            kept = range(writer.start_offset, writer.end_offset)
            model = {offset: pair for offset, pair in model.items() if offset in kept}
            for size in chance.choices([1, 1, 1, 3, 40], k=chance.choice([0, 12, 12])):
                pairs = [(key, b"%02d" % step if chance.random() < 0.9 else None) for key in chance.sample(KEYS, size)]
                model.update(zip(writer.extend(kstore.Message(value, key) for key, value in pairs), pairs, strict=True))
            if chance.random() < 0.7:
                scene.settle()
            latest, end = dict(model.values()), writer.end_offset + 1
            last_start, start = start, chance.randrange(end)
            for offset in [*range(last_start, end), *chance.choices(range(end), k=20), *range(start)]:
                if offset not in model and offset != last_start and chance.random() < 0.9:
                    continue  # The search for a missing record is slow.
                record = record_or_none(scene.reader, offset)
                assert (record and (record.key, record.value)) == model.get(offset)
                if record is not None and step % 3:
                    assert table.get(record.key) == latest[record.key]
            assert [table.get(key) for key in KEYS] == [latest.get(key) for key in KEYS]


@pytest.mark.parametrize(("batch_size", "compression"), FORMS)
@pytest.mark.parametrize("kind", ["owned", "readonly"])
@pytest.mark.parametrize("through_table", [False, True])
def test_run_continues_with_the_records_after_a_truncation(tmp_path, kind, batch_size, compression, through_table):
    with Scene(tmp_path, kind, compression=compression) as scene:
        scene.write(b"old", KEYS, batch_size)
        scene.settle()
        table = scene.reader.table()
        value_at = (lambda n: table[KEYS[n]]) if through_table else (lambda n: scene.reader[n].value)
        assert [value_at(n) for n in range(170)] == [b"old" + key for key in KEYS[:170]]
        scene.writer.truncate_to(150)
        scene.write(b"new", KEYS[150:], batch_size)
        scene.writer.append("last", key="last")
        scene.settle()
        assert [value_at(n) for n in range(170, 200)] == [b"new" + key for key in KEYS[170:]]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("removal", ["delete_before", "retention", "close"])
def test_run_ends_when_its_records_are_removed(tmp_path, kind, removal):
    with Scene(tmp_path, kind, retention_ms=1000) as scene:
        scene.write(b"")
        scene.settle()
        table = scene.reader.table()
        assert [table[key] for key in KEYS[:170]] == KEYS[:170]
        if removal == "close":
            scene.reader.close()
            for look_up in (lambda: table[KEYS[170]], lambda: scene.reader[170]):
                with pytest.raises(kstore.ClosedError):
                    look_up()
            return
        if removal == "retention":
            scene.writer._source.clock().advance(hours=1)
            scene.writer.tend()
        else:
            scene.writer.delete_before(180)
        assert (table.get(KEYS[170]), record_or_none(scene.reader, 170)) == (None, None)


@pytest.mark.parametrize("segment_bytes", [3000, 100_000], ids=["sealed", "active"])
def test_run_ends_when_a_repair_gives_up_its_records(tmp_path, capfd, segment_bytes):
    with Scene(tmp_path, "readonly", segment_bytes=segment_bytes) as scene:
        scene.write(b"old")
        scene.writer.close()
        scene.settle()
        table = scene.reader.table()
        for _ in range(2):
            assert [table[key] for key in KEYS[:20]] == [b"old" + key for key in KEYS[:20]]
        flip(first_segment(scene.reader), 100)
        assert Kstore(capfd)("log", "repair", "--give-up", "--execute", tmp_path).status == 0
        assert (table.get(KEYS[20]), record_or_none(scene.reader, 21)) == (None, None)


def test_run_continues_in_a_replaced_directory(tmp_path):
    for name in ("old", "new"):
        with Scene(tmp_path / name, "owned") as scene:
            scene.write(name.encode())
    with readonly(tmp_path / "old") as reader:
        wait_for(lambda: cached_file.is_settled(max(map(cached_file.changed_ns, tmp_path.rglob("*")))))
        table = reader.table()
        assert [table[key] for key in KEYS[:170]] == [b"old" + key for key in KEYS[:170]]
        (tmp_path / "old").rename(tmp_path / "aside")
        shutil.copytree(tmp_path / "new", tmp_path / "old")
        assert (reader[170].value, table[KEYS[171]]) == (b"new" + KEYS[170], b"new" + KEYS[171])


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("batch_size", [1, 50])
def test_damage_is_reported_for_its_record_only(tmp_path, kind, batch_size):
    with Scene(tmp_path, kind) as scene:
        scene.write(b"value of ", KEYS, batch_size)
        table, file = scene.reader.table(), first_segment(scene.writer)
        position = file.read_bytes().index(b"value of " + KEYS[150])
        flip(file, position)
        scene.settle()
        assert [scene.reader[offset].key for offset in range(150)] == KEYS[:150]
        for look_up in (lambda: scene.reader[150], lambda: table[KEYS[150]]):
            with pytest.raises(kstore.CorruptRecordError):
                look_up()
        flip(file, position)
        assert table[KEYS[150]] == scene.reader[150].value == b"value of " + KEYS[150]


def test_run_gives_no_transaction_marker(writer, readable):
    transactions = Transactions(writer)
    for number in range(40):
        transactions.write(7, count=3)
        transactions.end(7, commit=number % 2 == 0)
    expected = {record.offset: record for record in writer.read(isolation="read_uncommitted")}
    assert [record_or_none(readable, offset) for offset in range(160)] == [expected.get(n) for n in range(160)]


@pytest.mark.parametrize("kind", KINDS)
def test_table_reads_only_the_record_also_after_a_compaction(tmp_path, kind):
    padding, order = bytes(500), KEYS[::-1]
    with Scene(tmp_path, kind, cleanup_policy="compact") as scene:
        for keys in (KEYS, KEYS[:100], *[KEYS[100:]] * 3):  # The table leaves some places to the first look-up.
            scene.write(padding, keys)
        table = scene.reader.table()
        for _ in range(2):
            scene.settle()
            assert [table[key] for key in order[::25]] == [padding + key for key in order[::25]]
            assert bytes_read(lambda: [table[key] for key in order]) < 1000 * len(KEYS)
            scene.write(padding, KEYS[:10])
            scene.writer.compact()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("compression", ["none", "gzip"])
def test_look_ups_in_order_read_each_batch_about_once(tmp_path, kind, compression):
    with Scene(tmp_path, kind, compression=compression) as scene:
        for start in range(0, 200, 100):
            scene.writer.extend(kstore.Message(os.urandom(100), key) for key in KEYS[start : start + 100])
        scene.settle()
        table, size = scene.reader.table(), scene.writer.size_in_bytes
        assert bytes_read(lambda: [table[key] for key in KEYS]) < 8 * size
        assert bytes_read(lambda: [scene.reader[offset] for offset in range(200)]) < 8 * size


@pytest.mark.extended
@pytest.mark.parametrize("message", [kstore.Message(bytes(100)), kstore.Message(b"v", headers=[("a", b"bc")] * 20)])
def test_records_that_were_read_ahead_take_at_most_8_mib(tmp_path, message):
    with open_log(tmp_path, compression="zstd") as log:
        starts = [log.extend([message] * 10_000).start for _ in range(20)]
        tracemalloc.start()
        try:
            assert all(log[start + step] for start in starts for step in range(5))
            assert 2 << 20 < tracemalloc.get_traced_memory()[0] < 8 << 20
        finally:
            tracemalloc.stop()


def test_key_takes_less_than_80_bytes_at_any_size():
    keys = KeyOffsets()
    while len(keys) < 100_000:
        builder = BatchBuilder(base_offset=(start := len(keys)))
        builder.extend_pairs(0, ((b"%d" % number, b"") for number in range(start, start + start // 100 + 1)))
        keys.add(piece_of(bytes(builder.build()), start, builder.next_offset))
        assert keys.size_in_bytes < 1000 + 72 * len(keys)
    assert keys.offset_of(b"77777") == 77777


@pytest.mark.parametrize("kind", KINDS)
def test_threads_and_a_signal_handler_share_the_runs(tmp_path, kind):
    with Scene(tmp_path, kind, cleanup_policy="compact", compression="snappy") as scene:
        scene.write(b"")
        scene.settle()
        table, wrong, handling = scene.reader.table(), [], threading.Lock()

        def read(*_) -> None:
            # If these reads take longer than the timer's interval, the handler would interrupt itself without end.
            if handling.acquire(blocking=False):
                wrong.extend(key for key in KEYS[:20] if table[key] != key)
                handling.release()

        def read_all(_) -> None:
            wrong.extend(key for key in KEYS * 3 if table[key] != key)

        previous = signal.signal(signal.SIGVTALRM, read)
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.02, 0.02)
        try:
            with ThreadPoolExecutor(10) as pool:
                results = pool.map(read_all, range(20))
                for start in range(0, 200, 50):
                    scene.write(b"", KEYS[start : start + 10])
                    scene.writer.compact()
                    read_all(None)
                list(results)
        finally:
            signal.setitimer(signal.ITIMER_VIRTUAL, 0)
            signal.signal(signal.SIGVTALRM, previous)
        assert not wrong


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("kind", ["owned", "shared"])
def test_forked_child_gets_no_record_that_its_parent_has_read_ahead(tmp_path, kind):
    with Scene(tmp_path, kind) as scene:
        scene.write(b"")
        scene.settle()
        log, table = scene.reader, scene.reader.table()
        assert [table[key] for key in KEYS[:170]] == KEYS[:170]
        if (child := os.fork()) == 0:
            is_right = False
            try:
                if kind == "shared":
                    log.delete_before(180)
                    is_right = log.table().get(KEYS[170]) is None and record_or_none(log, 170) is None
                else:
                    is_right = all(
                        pytest.raises(kstore.ClosedError, *call)
                        for call in ((table.get, KEYS[170]), (log.__getitem__, 170))
                    )
            finally:
                os._exit(not is_right)
        assert os.waitpid(child, 0)[1] == 0
        assert table.get(KEYS[170]) == (None if kind == "shared" else KEYS[170])
