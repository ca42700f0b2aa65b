"""Mapped appends on real file systems that lose power, fill up, fail and hang (rule mapped-append)."""

import mmap
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

import kstore
from benchmarks.cloud_volume.volume import cloud_volume, run
from kstore._native.storage.mapped_tail import PIECE_BYTES
from kstore.errors import KafkaStorageError
from tests.fix_broker import Client
from tests.fix_broker import batch as records
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.log.build import NOW, TP, batches_of, create, fill
from tests.log.test_mapped_appends import FIRST, kill, mapped

pytestmark = [pytest.mark.slow, pytest.mark.fuse]

VALUE = b"v" * 1000


@pytest.fixture(params=["ext4", "xfs"])
def volume(request):
    with cloud_volume(1, request.param) as volume:
        (volume.path / "data").mkdir()
        run("sync", "-f", volume.path)
        yield volume


def fill_disk(volume):
    with (volume.path / "filler").open("wb") as filler:
        for size in (1 << 26, 1 << 20, 1 << 16, 1 << 12):
            with suppress(OSError):
                while True:
                    os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, size)


def test_flushed_records_survive_a_power_cut_and_the_others_leave_no_gap(volume, managers):
    root, end_offset = volume.path / "data", 0
    for number in range(1, 6):
        manager = managers(root)
        log = manager.get(TP) or create(manager)
        assert log.log_end_offset >= end_offset
        assert [each.base_offset for each in batches_of(log)] == list(range(log.log_end_offset))
        # Each flush cleans a page that the next copy changes again.
        for _ in range(3):
            fill(mapped(log), 23 * number, value=VALUE)
            log.flush(now_ms=NOW)
        end_offset = log.log_end_offset
        if number % 2:
            log.roll(now_ms=NOW)
        fill(mapped(log), 200, value=VALUE)
        # The disk has a later piece, and lacks an earlier one.
        with mmap.mmap(log.segments.active.records.fileno(), 0) as pages:
            pages.flush(len(pages) - PIECE_BYTES, PIECE_BYTES)
        volume.cut_power()
        kill(manager)
        volume.mount_again()


def test_full_disk_refuses_an_append_and_stays_online(volume, managers):
    root = volume.path / "data"
    log = mapped(create(managers(root)))
    fill(log, 1)
    fill_disk(volume)
    with pytest.raises(KafkaStorageError, match="No space"):
        fill(log, 1_000_000, value=VALUE)
    assert (log.log_dir.failure, (root / FIRST).stat().st_size) == (None, log.segments.active.size)
    (volume.path / "filler").unlink()
    run("sync", "-f", volume.path)
    fill(log, 200, value=VALUE)
    assert len(batches_of(log)) == log.log_end_offset


@pytest.mark.parametrize("volume", ["xfs"], indirect=True)
@pytest.mark.parametrize("zeros", ["mapped", "flushed often"])
@pytest.mark.parametrize("then", ["space returns", "stop", "kill"])
def test_full_disk_stays_online_if_a_copy_shares_the_zeros_of_a_segment(volume, managers, zeros, then):
    root = volume.path / "data"
    log = create(manager := managers(root), preallocate=zeros != "mapped", segment_bytes=1 << 20)
    for _ in range(20):
        fill(mapped(log) if zeros == "mapped" else log, 1, value=VALUE)
        log.flush(now_ms=NOW)
    assert (root / FIRST).stat().st_size == PIECE_BYTES
    run("cp", "--reflink=always", root / FIRST, volume.path / "copy")
    fill_disk(volume)
    for _ in range(2):
        with pytest.raises(KafkaStorageError, match="No space"):
            fill(log, 1_000_000, value=VALUE)
    end_offset = log.log_end_offset
    if then != "space returns":
        kill(manager) if then == "kill" else manager.close(now_ms=NOW)
        log = managers(root).get(TP)
    assert (log.log_dir.failure, len(batches_of(log))) == (None, end_offset)
    (volume.path / "filler").unlink()
    run("sync", "-f", volume.path)
    fill(log, 3, value=b"short")
    log.roll(now_ms=NOW)
    assert (len(batches_of(log)), (root / FIRST).stat().st_size) == (end_offset + 3, log.segments.first.size)


def test_failed_file_system_fails_the_directory(volume, managers):
    manager = managers(volume.path / "data")
    log = mapped(create(manager))
    fill(log, 1)
    volume.cut_power()
    with pytest.raises(KafkaStorageError):
        fill(log, 200, value=VALUE)
    assert log.log_dir.failure is not None
    kill(manager)


def test_copy_that_hangs_stops_no_other_thread(volume, managers):
    log = mapped(create(managers(volume.path / "data")))
    fill(log, 1)
    # Another process thaws the file system if this one is stuck.
    thaw = f"fsfreeze -f {volume.path}; echo; read -t 20; fsfreeze -u {volume.path}"
    with (
        ThreadPoolExecutor(1) as loop,
        subprocess.Popen(["bash", "-c", thaw], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as frozen,
    ):
        status = Path(f"/proc/self/task/{loop.submit(threading.get_native_id).result()}/status")
        frozen.stdout.readline()
        appended = loop.submit(fill, log, 1)
        wait_until(lambda: "disk sleep" in status.read_text(), timeout=10, what="the copy hangs")
        mmap.mmap(-1, 1 << 20).close()
        assert "disk sleep" in status.read_text()
    appended.result()


def test_other_programs_read_a_busy_broker_and_its_restart_has_all_records(volume, tmp_path):
    root, done = volume.path / "data", threading.Event()

    def produce():
        with Client(server.port) as client:
            while not done.is_set():
                result = client.produce("t", records(VALUE))
                assert result.error_code == 0
            return result.base_offset + 1

    def run_tool(*arguments):
        ended = subprocess.run([Path(sys.executable).with_name("kstore"), "log", *arguments], capture_output=True)
        assert ended.returncode == 0, ended.stdout[-500:] + ended.stderr

    options = ["--mapped-appends", "--scrub-rate", "100MiB", "--scrub-interval", "1s"]
    with KstoreServer(root, options=options) as server, ThreadPoolExecutor(1) as thread:
        with Client(server.port) as client:
            client.create_topic("t")
        produced = thread.submit(produce)
        try:
            maps = Path(f"/proc/{server.pid}/maps")
            wait_until(lambda: str(root / "t-0") in maps.read_text(), timeout=30, what="the log is mapped")
            with kstore.Log.open(root / "t-0", readonly=True) as reader:
                offset = reader.end_offset
                for _ in range(5000):
                    for record in reader.read(offset):
                        assert (record.offset, record.value) == (offset, VALUE)
                        offset += 1
            run_tool("verify", root)
            run_tool("dump", root / "t-0")
            run_tool("backup", root, tmp_path / "backup")
        finally:
            done.set()
        end_offset = produced.result()
        with kstore.Log.open(tmp_path / "backup" / "t-0", readonly=True) as copy:
            assert offset <= copy.end_offset <= end_offset
        server.kill()
        run_tool("verify", root)
        server.start()
        with Client(server.port) as client:
            assert client.produce("t", records(VALUE)).base_offset == end_offset
        assert "damage" not in (root.with_name("data.run") / "server.log").read_text()


@pytest.mark.kafka
def test_kafka_has_all_records_of_a_broker_that_was_killed(start_kstore, start_kafka):
    server, count = start_kstore(options=["--mapped-appends"]), 0
    with Client(server.port) as client:
        client.create_topic("t")
        while (server.log_directory / "t-0" / Path(FIRST).name).stat().st_size % PIECE_BYTES or not count:
            count = client.produce("t", records(VALUE)).base_offset + 1
    server.kill()
    kafka = start_kafka("3.9.1", server.log_directory)
    with Client(kafka.port) as client:
        wait_until(lambda: client.fetch("t", 0).error_code == 0, timeout=60, what="Kafka leads the partition")
        assert client.produce("t", records(b"next")).base_offset == count
        assert client.values("t", count - 1) == [VALUE, b"next"]
