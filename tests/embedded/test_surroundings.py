"""The library shares its process and its directory with a program: waits, forks, descriptors, folders, odd records."""

import asyncio
import os
import resource
import signal
import threading
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from types import FrameType
from typing import Any
from weakref import WeakValueDictionary

import duckdb
import polars
import pyarrow
import pytest

import kstore
from kstore.embedded.paths.directories import refuse_foreign_folders
from kstore.embedded.paths.memory_directory import discard, memory_directory
from kstore.embedded.process import descriptors
from kstore.embedded.process.descriptors import MAX_READ_FILES, MAX_UNFLUSHED_SEGMENTS
from kstore.log.partition.flush_job import FlushJob
from tests.embedded.logs import NOW, fill, first_segment, offsets, open_log

DAY_MS = 86_400_000


# --- waits ---


@contextmanager
def interrupted_in(function: str) -> Iterator[None]:
    """Sends signals to this thread, until one finds it in a function of this name and raises KeyboardInterrupt."""
    is_over = threading.Event()

    def handle(_number: int, frame: FrameType | None) -> None:
        is_in_kstore = frame is not None and frame.f_globals["__name__"].startswith("kstore.")
        if frame is not None and is_in_kstore and frame.f_code.co_name == function and not is_over.is_set():
            is_over.set()
            raise KeyboardInterrupt

    def send(thread: int) -> None:
        while not is_over.wait(0.002):
            signal.pthread_kill(thread, signal.SIGUSR1)

    previous = signal.signal(signal.SIGUSR1, handle)
    sender = threading.Thread(target=send, args=(threading.get_ident(),))
    sender.start()
    try:
        with pytest.raises(KeyboardInterrupt):
            yield
    finally:
        is_over.set()
        sender.join()
        signal.signal(signal.SIGUSR1, previous)


def test_interrupt_in_the_wait_for_a_full_batch_leaves_it_usable(writer: kstore.Log) -> None:
    may_write = threading.Event()
    with writer.batch(batch_bytes=1, buffer_bytes=100) as batch:
        write = batch._write
        batch._write = lambda *arguments: may_write.wait(30) and write(*arguments)
        returned = [batch.append("writing"), batch.append("waiting")]
        with interrupted_in("_wait_for_room"):
            batch.append("has no room")
        with interrupted_in("_wait_for"):
            batch.flush()
        may_write.set()
        returned.append(batch.append("later"))
    assert [pending.result() for pending in returned] == [0, 1, 2]


def test_interrupt_in_the_wait_for_records_leaves_the_log_usable(writer: kstore.Log, readable: kstore.Log) -> None:
    with interrupted_in("wait"):
        next(readable.follow(timeout_s=30))
    fill(writer, 1)
    assert offsets(readable.follow(0, timeout_s=0)) == [0]


def test_interrupt_of_an_fsync_leaves_the_log_usable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_job: FlushJob) -> None:
        raise KeyboardInterrupt

    with open_log(tmp_path, segment_bytes=200) as log:
        fill(log, 5)
        with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
            patch.setattr(FlushJob, "run", interrupt)
            log.flush()
        assert log.flushed_offset == 0
        assert log._source.partition.log.unflushed_segments
        log.flush()
        assert log.flushed_offset == 5


def test_log_with_a_half_done_change_refuses_until_it_is_opened(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_segment: object) -> None:
        raise MemoryError

    with open_log(tmp_path, segment_bytes=100) as log:
        log.append("kept")
        with monkeypatch.context() as patch, pytest.raises(MemoryError):  # noqa: PT012
            patch.setattr("kstore.log.segment.segment.Segment.seal", fail)
            log.append("rolls")
        with pytest.raises(kstore.ClosedError, match="interrupted by MemoryError"):
            log.append("refused")
    with open_log(tmp_path) as log:
        assert [record.value for record in log] == [b"kept"]


def test_wrong_argument_is_no_half_done_change(tmp_path: Path) -> None:
    with kstore.LogStore.open(tmp_path, background=False) as store:
        with pytest.raises(TypeError):
            store.create("t", partitions="two")  # type: ignore[arg-type]
        store.create("t")


# --- forks and descriptors ---


@pytest.mark.full
def test_tend_raises_in_a_child_whose_parent_was_tending(writer: kstore.Log, monkeypatch: pytest.MonkeyPatch) -> None:
    is_tending, may_end = threading.Event(), threading.Event()

    real_due = writer._source.host.due

    def due() -> list[object]:
        is_tending.set()
        assert may_end.wait(30)
        return real_due()

    monkeypatch.setattr(writer._source.host, "due", due)
    thread = threading.Thread(target=writer.tend)
    thread.start()
    assert is_tending.wait(30)
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    if not child:
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(30)
        try:
            writer.tend()
        except kstore.ForkedError:
            writer.close()
            os._exit(0)
        finally:
            os._exit(1)
    may_end.set()
    thread.join()
    assert os.waitpid(child, 0)[1] == 0


@pytest.fixture
def no_other_broker(monkeypatch: pytest.MonkeyPatch) -> None:
    """The shared broker of other tests would raise the limit of open files."""
    monkeypatch.setattr("kstore.embedded.process.descriptors._brokers", WeakValueDictionary())


def open_files(directory: str) -> int:
    return sum(os.path.realpath(each).startswith(directory) for each in Path("/proc/self/fd").iterdir())


@pytest.mark.usefixtures("no_other_broker")
@pytest.mark.parametrize("is_killed", [False, True])
def test_open_files_do_not_grow_with_the_segments(request: pytest.FixtureRequest, is_killed: bool) -> None:
    path, count = memory_directory(), 2 * MAX_READ_FILES + 50
    request.addfinalizer(lambda: discard(path))
    most = MAX_READ_FILES + MAX_UNFLUSHED_SEGMENTS + 5
    with open_log(path) as log:
        for number in range(count):
            log.append("weekly", timestamp_ms=8 * DAY_MS * (number + 2000))
        assert len(list(Path(log.path).glob("*.log"))) == count
        assert open_files(path) <= most
        if is_killed:
            log._source.host.abandon()  # type: ignore[attr-defined]
    with open_log(path) as log:
        for use in (log.flush, lambda: list(log), lambda: [log[each] for each in range(count)], log.tend):
            use()
            assert open_files(path) <= most
    assert open_files(path) == 0


@pytest.mark.usefixtures("no_other_broker")
def test_compaction_leaves_no_rewritten_segment_open(request: pytest.FixtureRequest) -> None:
    path, clock = memory_directory(), kstore.ManualClock(NOW)
    request.addfinalizer(lambda: discard(path))
    with kstore.Log.open(path, clock=clock, background=False, cleanup_policy="compact", segment_bytes=100) as log:
        for number in range(MAX_READ_FILES + 30):
            log.extend([kstore.Message("value", key=str(number))] * 2)
        log.flush()
        inode = first_segment(log).stat().st_ino
        clock.advance(seconds=20)
        log.tend()
        assert first_segment(log).stat().st_ino != inode
        assert open_files(path) <= MAX_READ_FILES + 5


@pytest.mark.usefixtures("no_other_broker")
def test_broker_may_keep_an_eighth_of_the_descriptors_open(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    limits: list[int | None] = []
    monkeypatch.setattr(descriptors, "limit_open_files", limits.append)
    monkeypatch.setattr(descriptors, "_brokers", type(descriptors._brokers)())
    with kstore.Broker():
        open_log(tmp_path).close()
    open_log(tmp_path).close()
    eighth = resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8
    assert limits == [eighth, eighth, min(eighth, MAX_READ_FILES)]


def test_async_append_flushes_rolled_segments_in_a_thread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    run, threads = FlushJob.run, set()

    def note_thread(job: FlushJob) -> None:
        if job.sealed:
            threads.add(threading.current_thread())
        run(job)

    async def append_all(log: kstore.AsyncLog) -> list[int]:
        return await asyncio.gather(*(log.append("rolls") for _ in range(MAX_UNFLUSHED_SEGMENTS + 5)))

    monkeypatch.setattr(FlushJob, "run", note_thread)
    with open_log(tmp_path, segment_bytes=100) as log:
        assert asyncio.run(append_all(kstore.AsyncLog(log))) == list(range(MAX_UNFLUSHED_SEGMENTS + 5))
        assert threads
        assert threading.current_thread() not in threads


# --- folders ---


@pytest.mark.parametrize("open_it", [kstore.Log.open, kstore.LogStore.open, kstore.Broker])
@pytest.mark.parametrize(
    ("folder", "files"),
    [("report-2024", ["a.csv.deleted", "2024.log"]), ("report-2024", []), ("report-1.old-delete", ["a.csv"])],
)
def test_folder_of_the_user_is_no_partition(
    tmp_path: Path, open_it: Callable[[Path], object], folder: str, files: list[str]
) -> None:
    (tmp_path / folder).mkdir()
    for name in files:
        (tmp_path / folder / name).write_text("mine")
    before = sorted(tmp_path.rglob("*"))
    with pytest.raises(kstore.ConfigError, match=f"{folder} has the name of a partition, but not its files"):
        open_it(tmp_path)
    assert sorted(tmp_path.rglob("*")) == before


def log_of(opened: Any) -> Any:
    return opened.log("log") if hasattr(opened, "topics") else opened


@pytest.mark.parametrize("kind", [kstore.Log, kstore.LogStore])
def test_open_log_stays_in_its_directory_when_a_link_or_the_working_directory_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: Any
) -> None:
    for name in ("first", "second"):
        with kstore.Log.open(tmp_path / name) as log:
            log.append(name)
    link = tmp_path / "current"
    link.symlink_to("first")
    monkeypatch.chdir(tmp_path)
    with kind.open("current") as writer, kind.open("current", readonly=True) as reader:
        link.unlink()
        link.symlink_to("second")
        monkeypatch.chdir(tmp_path / "second")
        log_of(writer).append(b"later")
        assert [record.value for record in log_of(reader)] == [b"first", b"later"]
        assert Path(log_of(writer).path).parent == tmp_path / "first"


@pytest.mark.parametrize(
    ("name", "is_own"),
    [
        *((name, True) for name in (f"{0:020}.log", f"{0:020}-1.damaged", "partition.metadata", "a.cursor", "a.queue")),
        *((name, False) for name in (f"{0:019}.log", f"{0:021}.log", f"{0:020}", "2024", "a.cursor.txt", "metadata")),
    ],
)
def test_one_file_of_a_partition_shows_that_its_folder_is_not_foreign(tmp_path: Path, name: str, is_own: bool) -> None:
    (tmp_path / "report-2024").mkdir()
    (tmp_path / "report-2024" / name).touch()
    with nullcontext() if is_own else pytest.raises(kstore.ConfigError, match="report-2024"):
        refuse_foreign_folders(str(tmp_path))


def test_folder_in_an_existing_store_keeps_its_name(tmp_path: Path) -> None:
    kstore.LogStore.open(tmp_path).close()
    (tmp_path / "report-2024").mkdir()
    (tmp_path / "report-2024" / "a.csv").write_text("mine")
    with pytest.raises(kstore.ConfigError, match="report-2024"):
        kstore.LogStore.open(tmp_path)
    assert (tmp_path / "report-2024" / "a.csv").exists()


# --- odd records ---


@pytest.mark.parametrize("timestamp", [1000 * NOW, 1_000_000 * NOW, 2**63 - 1])
def test_odd_record_keeps_no_other_from_being_read(writer: kstore.Log, readable: kstore.Log, timestamp: int) -> None:
    fill(writer, 1)
    writer.extend([kstore.Record(0, timestamp, None, b"odd", [("größe".encode("latin-1"), b"1"), ("größe", b"2")])])
    fill(writer, 1)
    assert offsets(readable) == [0, 1, 2]
    odd = readable[1]
    assert (odd.timestamp_ms, odd.datetime) == (timestamp, None)
    assert odd.headers == (("gr\ufffd\ufffde", b"1"), ("größe", b"2"))
    scan = readable.scan()
    row = pyarrow.table(scan).to_pylist()[1]
    assert (row["timestamp"], [header["key"] for header in row["headers"]]) == (None, ["gr\ufffd\ufffde", "größe"])
    assert duckdb.sql("select count(*), count(timestamp) from scan").fetchall() == [(3, 2)]


@pytest.mark.parametrize("factor", [1000, 1_000_000])
def test_timestamp_in_a_smaller_unit_gives_one_warning(writer: kstore.Log, factor: int) -> None:
    with pytest.warns(UserWarning, match="instead of microseconds or nanoseconds") as given:
        writer.extend(2 * [kstore.Message("value", timestamp_ms=factor * NOW)])
    assert [each.filename for each in given] == [__file__]


class Frame:
    """Iterates over the names of its columns, as a frame of pandas does."""

    columns = ("user", "euros")

    def __iter__(self) -> object:
        return iter(self.columns)


@pytest.mark.parametrize("frame", [Frame(), polars.DataFrame({"user": [1]}), pyarrow.table({"user": [1]})])
def test_extend_refuses_a_frame(writer: kstore.Log, frame: object) -> None:
    with pytest.raises(TypeError, match="iterates over its columns"):
        writer.extend(frame)  # type: ignore[arg-type]
    assert writer.end_offset == 0
