"""Readers in other processes, alongside a writer that overwrites zeros (rule zeros-ahead)."""

import os
import subprocess
import sys
from contextlib import contextmanager
from itertools import islice

import pytest

import kstore
from tests.cli.run import Kstore
from tests.embedded.logs import fill, fill_flushed, first_segment, flip, offsets, open_log, quick_directory, zeros_of

WRITER = """
import itertools, sys, time, kstore
log = kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "shared", flush_messages=1, segment_bytes=1_000_000,
                      clock=kstore.ManualClock(time.time_ns() // 10**6))
for offset in itertools.count():
    log.append(b"%d " % offset * (1, 20, 900, 4000)[offset % 4], key=b"key")
    if offset == 20:
        print(flush=True)
    if offset % 200 == 199:
        input()
"""


@contextmanager
def writer(kind):
    """Yields its directory, and a function that lets it append 200 more records."""
    with quick_directory() as top:
        command = [sys.executable, "-c", WRITER, f"{top}/log", kind]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
            try:
                process.stdout.readline()
                yield f"{top}/log", lambda: process.stdin.write(b"\n")
            finally:
                process.kill()


@pytest.mark.parametrize("kind", ["single", "shared"])
def test_reader_sees_only_whole_records_and_misses_none(kind):
    with writer(kind) as (path, let_append), kstore.Log.open(path, readonly=True) as log:
        following, table = log.follow(0), log.table()
        for first in range(0, 2000, 200):
            let_append()
            for offset, record in enumerate(islice(following, 200), first):
                assert (record.offset, record.value.split()[0]) == (offset, b"%d" % offset)
                if offset % 10 == 0:
                    assert offset <= int(table["key"].split()[0]) <= log[-1].offset


@pytest.mark.parametrize("kind", ["single", "shared"])
def test_tools_find_no_damage_alongside_the_writer(tmp_path, capfd, kind):
    with writer(kind) as (path, let_append):
        for _ in range(2):
            for command in ("verify", "dump"):
                let_append()
                assert (ran := Kstore(capfd)("log", command, path)).status == 0, ran.out[-2000:]
            let_append()
            end_offset = kstore.Log.open(path, readonly=True).end_offset
            kstore.backup(path, tmp_path / "backup")
        with open_log(tmp_path / "backup") as copy:
            assert (zeros_of(copy), copy.end_offset >= end_offset) == (0, True)
            assert offsets(copy) == list(range(copy.end_offset))


def test_reader_follows_a_truncation_that_leaves_the_same_size(tmp_path):
    with open_log(tmp_path) as log, kstore.Log.open(tmp_path, readonly=True) as reader:
        fill_flushed(log, 30)
        assert reader.end_offset == 30
        log.truncate_to(20)
        log.append(b"v" * 3000)
        assert (zeros_of(log) > 0, reader.end_offset, reader.size_in_bytes) == (True, 21, log.size_in_bytes)


def test_queue_warns_of_no_kept_bytes_because_of_zeros(tmp_path, opened):
    fill_flushed(log := opened(tmp_path))
    assert log._source.bytes_from(0) == log.size_in_bytes


@pytest.mark.parametrize("harm", ["changed byte", "zeroed sector"])
def test_zeros_hide_no_damage_of_flushed_records(tmp_path, capfd, harm):
    with open_log(tmp_path / "log") as log:
        fill_flushed(log, 40)
        fill(log, 40)
        if harm == "changed byte":
            flip(first_segment(log), 1100)
        else:
            with first_segment(log).open("r+b") as file:
                os.pwrite(file.fileno(), bytes(512), 1024)
        with pytest.raises(kstore.CorruptRecordError):
            list(kstore.Log.open(log.path, readonly=True))
        with pytest.raises(kstore.BackupError, match="is damaged"):
            kstore.backup(tmp_path / "log", tmp_path / "backup")
        assert Kstore(capfd)("log", "verify", tmp_path / "log").status == 1
