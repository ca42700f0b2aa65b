"""Other programs add files to a log's directory, or replace it."""

import shutil
from contextlib import suppress
from pathlib import Path

import pytest

import kstore
from tests.cli.run import Kstore
from tests.embedded.logs import fill, offsets, open_log
from tests.embedded.programs import run_program
from tests.embedded.queues.jobs import drain


def show_in_file_manager(top):
    for path in [top, *top.rglob("*")]:
        if path.is_dir():
            for name in (".DS_Store", "Thumbs.db"):
                (path / name).write_bytes(bytes(100))
        elif not path.name.startswith("."):
            path.with_name(f"._{path.name}").write_bytes(b"\0\5\x16\7")


@pytest.mark.parametrize("is_store", [False, True])
def test_files_of_file_managers_stop_nothing(tmp_path, capfd, is_store):
    source, target = tmp_path / "source", tmp_path / "target"
    with open_log(source) as log, log.queue("jobs") as queue:
        fill(log, 3)
        drain(queue)
    if is_store:
        kstore.LogStore.open(source).close()
    target.mkdir()
    for _ in range(2):
        show_in_file_manager(source)
        show_in_file_manager(target)
        kstore.backup(source, target)
    assert Kstore(capfd)("log", "verify", "--strict", source if is_store else log.path).status == 0
    with kstore.LogStore.open(source, background=False) as store:
        assert store.log("log").delete_finished("jobs") == 3


NEW_LOG = """
import sys, kstore
with kstore.Log.open(sys.argv[1], shared=True) as log:
    log.extend(["new"] * 3)
"""


@pytest.mark.parametrize("shared", [False, True])
def test_readers_of_a_deleted_log_leave_its_successor_alone(tmp_path, request, shared):
    old = open_log(tmp_path / "jobs", shared=shared)
    request.addfinalizer(old._source.host._drop_files if shared else old._source.host.abandon)
    fill(old, 2)
    queue, cursor = old.queue("jobs"), old.cursor("reader")
    list(cursor)
    shutil.rmtree(tmp_path / "jobs")
    run_program(NEW_LOG, tmp_path / "jobs")
    for call in (cursor.commit, queue.take):
        with pytest.raises(kstore.KafkaStorageError, match="deleted or replaced"):
            call()
    new = kstore.Log.open(Path(old.path), readonly=True)
    assert drain(new.queue(path=queue.path)) == offsets(new.cursor(path=cursor.path)) == [0, 1, 2]


@pytest.mark.parametrize("padding", [0, 4096])
def test_log_creates_no_segment_in_a_copy_that_has_replaced_it(tmp_path, padding):
    log = kstore.Log.open(tmp_path / "log", segment_bytes=1024)
    log.append(bytes(400))
    shutil.copytree(tmp_path / "log", tmp_path / "copy")
    with next(tmp_path.glob("copy/log-0/*.log")).open("ab") as segment:
        segment.write(bytes(padding))
    log.append(bytes(400))
    (tmp_path / "log").rename(tmp_path / "old")
    (tmp_path / "copy").rename(tmp_path / "log")
    with pytest.raises(kstore.KafkaStorageError, match="replaced while it was open"):
        log.append(bytes(400))
    with suppress(kstore.KafkaStorageError):
        log.close()
    for name, count in (("old", 2), ("log", 1)):
        with kstore.Log.open(tmp_path / name) as log:
            assert len(list(log)) == count
