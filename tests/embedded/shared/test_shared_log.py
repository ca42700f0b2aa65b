"""Two objects of one process have their own locks, so they meet like two processes."""

import asyncio
import copy
import fcntl
import multiprocessing
import os
import pickle
from contextlib import suppress
from pathlib import Path

import pytest

import kstore
from kstore._native.system.build import IS_PORTABLE
from kstore.embedded import tending
from kstore.embedded.process import locks
from kstore.embedded.shared.maintainer import Maintainer
from tests.embedded.logs import fill, first_segment, flip, offsets, open_log, wait_for
from tests.embedded.programs import run_program
from tests.embedded.queues.jobs import drain


def open_shared(path, **options):
    return open_log(path, shared=True, **options)


def in_children(count, work):
    children = [multiprocessing.get_context("fork").Process(target=work) for _ in range(count)]
    for child in children:
        child.start()
    for child in children:
        child.join()
    assert [child.exitcode for child in children] == [0] * count


@pytest.mark.parametrize(
    "options",
    [
        {"segment_bytes": 1000},
        {"segment_ms": 7},
        {"compression_type": "gzip", "index_interval_bytes": 100},
        {"message_timestamp_type": "LogAppendTime", "flush_messages": 30},
    ],
)
def test_two_appenders_write_the_segments_of_one_owner(tmp_path, options):
    def write(*logs):
        for number in range(60):
            assert logs[number % len(logs)].append(f"value {number}", timestamp_ms=number) == number
        assert logs[0].extend(["a", "b"]) == range(60, 62)
        for log in logs:
            log.close()
        return {file.name: file.read_bytes() for file in Path(log.path).glob("*.log")}

    shared = write(*(open_shared(tmp_path / "shared", **options) for _ in range(2)))
    assert shared == write(open_log(tmp_path / "owned", **options))
    assert kstore.verify(tmp_path / "shared") == kstore.verify(tmp_path / "owned") == []


def test_exclusive_owners_are_locked_out_until_the_last_member_has_left(tmp_path):
    clean = tmp_path / ".kafka_cleanshutdown"
    with open_log(tmp_path), pytest.raises(kstore.DirectoryInUseError):
        open_shared(tmp_path)
    with open_shared(tmp_path) as log:
        log.append("one")
        open_shared(tmp_path).close()
        assert not clean.exists()
        for open_it in (kstore.Log.open, kstore.LogStore.open):
            with pytest.raises(kstore.DirectoryInUseError):
                open_it(tmp_path)
        with (tmp_path / ".lock").open("w") as file, pytest.raises(BlockingIOError):
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)  # as Java does
    assert clean.exists()
    with kstore.LogStore.open(tmp_path) as store:
        assert offsets(store.log("log")) == [0]


def test_refusals_name_their_subject(tmp_path):
    with open_shared(tmp_path, max_message_bytes=200) as log:
        for name, call in {
            "truncate_to": lambda: log.truncate_to(0),
            "preallocate": lambda: open_shared(tmp_path, preallocate=True),
            "in memory": lambda: open_shared(None),
            "readonly": lambda: open_shared(tmp_path, readonly=True),
            "cleanup_policy": log.compact,
            "all of them pass shared=True": lambda: open_log(tmp_path),
            "pass its path": lambda: pickle.dumps(log),
            "200 bytes": lambda: log.append(bytes(200)),
        }.items():
            with pytest.raises((kstore.KstoreError, ValueError, TypeError), match=name):
                call()
        assert copy.copy(log).append("fits") == 0
    with pytest.raises(kstore.ClosedError):
        log.append("late")


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_children_keep_expected_offsets_and_share_the_queue(tmp_path):
    def count_and_work():
        while (offset := log.end_offset) < 600:
            with suppress(kstore.OffsetConflictError):
                log.append(str(offset), expected_offset=offset)
        with pytest.raises(kstore.ForkedError):
            held.accept()
        drain(queue)

    with kstore.Log.open(tmp_path, shared=True, segment_bytes=10_000) as log, log.queue("jobs") as queue:
        log.append("0")
        held = queue.take()
        in_children(3, count_and_work)
        held.accept()
        assert [int(record.value) for record in log] == list(range(600))
        assert queue.offset == 600


@pytest.mark.parametrize(("written", "kept"), [(0, 0), (5, 0), (-1, 0), (None, 1)])
def test_batch_of_a_killed_appender_stays_only_if_it_is_whole(tmp_path, written, kept):
    with open_shared(tmp_path) as log:
        log.append(bytes(300))
        batch = (1).to_bytes(8) + first_segment(log).read_bytes()[8:]
        log._source.host.page.begin_change()
        with first_segment(log).open("ab") as file:
            file.write(batch[:written])
        assert log.end_offset == log.append("next") == 1 + kept
        assert offsets(kstore.Log.open(tmp_path, readonly=True)) == list(range(2 + kept))


def test_keeper_leaves_the_records_behind_its_end(tmp_path, monkeypatch):
    options = {"segment_bytes": 500, "retention_ms": 1000}
    with open_shared(tmp_path, **options) as log, open_shared(tmp_path, **options) as other:
        fill(log, 20)
        for each in (log, other):
            each._source.host.clock.advance(hours=1)
        with monkeypatch.context() as patch:
            patch.setattr(Maintainer, "index", lambda maintainer: fill(other, 20))
            log.tend()
        assert 0 < log.start_offset <= 20
        assert offsets(other.read(20)) == list(range(20, other.end_offset))
        log._source.host.clock.advance(hours=1)
        log.tend()
        assert other.start_offset == other.append("next")


def test_background_work_compacts(tmp_path, monkeypatch):
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 0.01)
    with kstore.Log.open(tmp_path, shared=True, cleanup_policy="compact", segment_bytes=1000) as log:
        for number in range(100):
            log.append(str(number), key="only")
        wait_for(lambda: log._source.clean_offset() > 0)
        log.compact()
        assert offsets(log) == [99]


@pytest.mark.parametrize("position", [150, 160, 166, 220, 307, 374])
def test_damage_that_a_recovery_would_cut_stops_all_appends(tmp_path, position):
    with open_shared(tmp_path) as log, open_shared(tmp_path) as other:
        fill(log, 5)
        other.flush()
        flip(first_segment(log), position)
        size = os.path.getsize(first_segment(log))
        for call in (log.tend, lambda: other.append("lost"), lambda: open_shared(tmp_path)):
            with pytest.raises(kstore.KafkaStorageError):
                call()
        assert os.path.getsize(first_segment(log)) == size


def test_event_loop_goes_on_while_another_process_has_the_lock(tmp_path):
    async def run():
        async with kstore.AsyncLog.open(tmp_path, shared=True) as log:
            following = log.follow()
            await log.append("first")
            with (tmp_path / (".kstore_appends" if IS_PORTABLE else ".kstore_shared")).open() as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                appends = asyncio.gather(*(log.extend(iter([str(number)])) for number in range(5)))
                assert (await anext(following)).value == b"first"
                assert not appends.done()
            assert [each.start for each in await appends] == [1, 2, 3, 4, 5]
            await log.flush()
            assert log.flushed_offset == 6

    asyncio.run(run())


FORK_FROM_C = """
import ctypes, os, sys, kstore
log = kstore.Log.open(sys.argv[1], shared=True, background=False)
queue = log.queue("jobs")
log.append("first")
child = ctypes.PyDLL(None).fork()
for _ in range(5000):
    log.append("value")
if child == 0:
    try:
        queue.take()
    except kstore.ForkedError:
        log.close()
        os._exit(7)
print(os.waitstatus_to_exitcode(os.wait()[1]), len(list(log)), os.path.exists(sys.argv[1] + "/.kafka_cleanshutdown"))
log.close()
"""


def test_fork_without_the_hooks_of_python_loses_no_append(tmp_path):
    assert run_program(FORK_FROM_C, tmp_path).stdout == "7 10001 False\n"


UNSHARED_FORK_FROM_C = """
import ctypes, os, sys, kstore
log = kstore.Log.open(sys.argv[1] + "/parent", background=False)
log.append("first")
for use in (lambda: None, log.close, lambda: kstore.Log.open(sys.argv[1] + "/child").append("own")):
    if ctypes.PyDLL(None).fork() == 0:
        use()
        try:
            log.append("child")
        except kstore.ClosedError:
            os._exit(7)
        os._exit(0)
    print(os.waitstatus_to_exitcode(os.wait()[1]), os.path.exists(sys.argv[1] + "/parent/.kafka_cleanshutdown"))
print(log.append("second"))
"""


def test_unshared_log_refuses_a_child_without_the_hooks_of_python(tmp_path):
    assert run_program(UNSHARED_FORK_FROM_C, tmp_path).stdout == "7 False\n" * 3 + "1\n"


def test_deleted_page_gives_no_second_set_of_writers(tmp_path, monkeypatch):
    monkeypatch.setattr(locks, "LOOKS", 2)
    with open_shared(tmp_path):
        (tmp_path / ".kstore_shared").unlink()
        with pytest.raises(kstore.ConfigError, match="deleted or replaced"):
            open_shared(tmp_path)
    open_shared(tmp_path).close()


@pytest.mark.parametrize("step", ["roll", "tend", "background"])
def test_process_that_outlives_a_restore_stops_and_changes_nothing(tmp_path, step):
    path = tmp_path / "jobs"
    log = kstore.Log.open(path, shared=True, durable=False, background=False, segment_bytes=1000)
    log.append(bytes(600))
    kstore.backup(path, tmp_path / "backup")
    log.delete_before(1)
    log.append(bytes(600))
    path.rename(tmp_path / "old")
    (tmp_path / "backup").rename(path)
    files = sorted(path.rglob("*"))
    steps = {
        "roll": lambda: log.append(bytes(600)),
        "tend": log.tend,
        "background": lambda: log._source.host.tend(is_background=True),
    }
    for call in (steps[step], lambda: log.append(b"small"), log.close):
        with pytest.raises(kstore.KafkaStorageError, match="moved, deleted or replaced"):
            call()
    assert sorted(path.rglob("*")) == files
    with open_shared(path) as restored:
        assert [record.offset for record in restored] == [0]


def test_short_programs_compact(tmp_path):
    clock = kstore.ManualClock()
    for values in (["old", "new"], []):
        with kstore.Log.open(tmp_path, shared=True, clock=clock, cleanup_policy="compact", segment_ms=1000) as log:
            log.extend(kstore.Message(value, "key") for value in values)
        clock.advance(hours=1)
    assert offsets(kstore.Log.open(tmp_path, readonly=True)) == [1]
