"""A cursor follows the queue's rule after a power cut."""

import asyncio
import os
import random
import shutil
from contextlib import suppress
from pathlib import Path

import pytest

import kstore
from kstore.embedded.reading.cursor_file import parse_commit
from kstore.log.log_id import NO_TAG, read_log_tag
from tests.embedded.logs import fill, offsets, open_log
from tests.embedded.power_cuts import KINDS, OTHER_LOSSES, Machine
from tests.marks import amount


@pytest.fixture(params=KINDS)
def machine(tmp_path, request):
    with Machine(tmp_path, request.param) as machine:
        yield machine


def forward(cursor):
    return [(record.offset, cursor.commit())[0] for record in cursor]


@pytest.mark.parametrize("new", [0, 20])
def test_cursor_continues_at_the_end_that_the_recovery_has_found(machine, caplog, new):
    fill(machine.log, 10)
    forward(machine.cursor())
    machine.crash(4)
    fill(machine.log, new)
    assert (machine.cursor().offset, machine.log.delete_finished("reader")) == (4, 4)
    assert forward(machine.cursor()) + forward(machine.cursor()) == list(range(4, 4 + new))
    assert caplog.text.count("the cursor had read, so it continues at offset 4, not 10") == 1


@pytest.mark.parametrize("seed", range(amount(1, long=50)))
def test_each_record_is_read_once_through_kills_and_power_cuts(machine, seed):
    chance, done = random.Random(seed), 0
    for _ in range(8):
        fill(machine.log, chance.randrange(20))
        if chance.random() < 0.6:
            assert forward(machine.cursor()) == list(range(done, machine.log.end_offset))
            done = machine.log.end_offset
        end_offset = chance.randint(machine.log.flushed_offset, machine.log.end_offset)
        machine.crash(end_offset)
        done = min(done, end_offset)


@pytest.mark.parametrize("how", ["reset", "commit", "asyncio"])
def test_each_kind_of_commit_knows_the_recovery(tmp_path, how):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        if how == "asyncio":
            asyncio.run(kstore.AsyncLog(machine.log).cursor("reader").commit(machine.log[9]))
        else:
            machine.cursor().reset(10) if how == "reset" else machine.cursor().commit(machine.log[9])
        machine.crash(4)
        assert machine.cursor().offset == 4


def test_readonly_cursor_waits_for_the_writer(tmp_path, caplog):
    with Machine(tmp_path, "readonly") as machine:
        fill(machine.log, 10)
        forward(machine.cursor())
        path = machine.crash(4, starts=False)
        cursor = kstore.Log.open(path, readonly=True).cursor(path=path / "log-0/reader.cursor")
        assert (forward(cursor), cursor.offset, "It continues when a writer" in caplog.text) == ([], 10, True)
        following = cursor.follow(timeout_s=0)
        machine.start()
        fill(machine.log, 8)
        assert offsets(following) == list(range(4, 12))
        cursor.commit()
        assert forward(cursor) == []


def test_readonly_follower_repeats_nothing_after_a_kill_of_the_writer(tmp_path):
    fill(writer := open_log(tmp_path), 2)
    cursor = kstore.Log.open(tmp_path, readonly=True).cursor(path=tmp_path / "reader.cursor")
    following = cursor.follow()
    next(following)
    cursor.commit()
    writer._source.host.abandon()
    with open_log(tmp_path) as writer:
        fill(writer, 5)
        assert offsets(next(following) for _ in range(3)) == [1, 2, 3]
        cursor.commit()
        assert offsets(cursor) == [4, 5, 6]


@pytest.mark.parametrize("loss", OTHER_LOSSES)
def test_other_losses_keep_their_error(tmp_path, loss):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        forward(machine.cursor())
        loss(machine)
        with pytest.raises(kstore.CursorError, match=r"`kstore log seek \S+/log-0 reader --to [0-4] --execute`"):
            machine.cursor().read()


def test_commit_of_an_earlier_release_is_not_taken_for_one_before_a_recovery(tmp_path):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 10)
        forward(machine.cursor())
        machine.crash(4)
        fill(machine.log, 10)
        (other := machine.log.cursor("other")).reset(12)
        with open(machine.cursor().path, "r+b") as file:
            file.write(Path(other.path).read_bytes().splitlines(keepends=True)[0])
        assert forward(machine.cursor()) == [12, 13]


@pytest.mark.parametrize("lines", [0, 1])
def test_zeros_at_the_end_of_a_file_that_was_growing_are_no_damage(writer, lines):
    fill(writer, 2)
    forward(cursor := writer.cursor("reader"))
    content = Path(cursor.path).read_bytes()
    Path(cursor.path).write_bytes(b"".join(content.splitlines(keepends=True)[:lines]).ljust(len(content), b"\0"))
    assert forward(cursor) == ([] if lines else [0, 1])


def test_earlier_releases_find_only_white_space_after_the_first_line(tmp_path):
    with open_log(tmp_path) as log:
        fill(log, 2)
        forward(cursor := log.cursor("reader"))
        content = Path(cursor.path).read_bytes()
        assert content.partition(b"\n")[2].isspace()
        assert parse_commit(content, cursor.path, "log-0").tag == read_log_tag(log.path) != NO_TAG


def test_cursor_without_a_commit_begins_at_the_current_start(writer):
    fill(writer, 3)
    cursor = writer.cursor("reader")
    writer.delete_before(2)
    assert forward(cursor) == [2]


def test_power_cut_takes_unflushed_records_below_the_start_of_the_log(machine):
    fill(machine.log, 15)
    forward(machine.cursor())
    machine.log.delete_before(10)
    end_offset = max(4, machine.log.flushed_offset)
    path = machine.crash(max(10, end_offset), starts=False)
    if end_offset == 4:
        os.truncate(min(path.glob("log-0/*.log")), 300)
    machine.start()
    first = machine.log.end_offset
    fill(machine.log, 8)
    assert forward(machine.cursor()) == list(range(first, first + 8))


def test_follower_that_outlives_a_truncation_continues_after_a_power_cut(tmp_path):
    with Machine(tmp_path, "owned") as machine:
        fill(machine.log, 2)
        following = (cursor := machine.cursor()).follow(timeout_s=0)
        next(following), next(following), cursor.commit()
        fill(machine.log, 2)
        machine.log.truncate_to(3)
        fill(machine.log, 7)
        assert [(record.offset, cursor.commit())[0] for record in following] == list(range(2, 10))
        machine.crash(6)
        assert (forward(machine.cursor()), machine.cursor().offset) == ([], 6)


@pytest.mark.parametrize("shared", [False, True])
def test_cursor_does_not_adopt_the_file_of_a_replaced_directory(tmp_path, shared):
    with open_log(tmp_path / "new") as new:
        fill(new, 3)
        new.cursor("reader").reset(1)
    with suppress(kstore.KafkaStorageError), open_log(tmp_path / "log", shared=shared) as log:
        fill(log, 3)
        forward(cursor := log.cursor("reader"))
        (tmp_path / "log").rename(tmp_path / "old")
        shutil.copytree(tmp_path / "new", tmp_path / "log")
        for call in (lambda: cursor.offset, cursor.commit):
            with pytest.raises(kstore.KafkaStorageError, match="replaced"):
                call()
    assert Path(cursor.path).read_bytes() == (tmp_path / "new/log-0/reader.cursor").read_bytes()
