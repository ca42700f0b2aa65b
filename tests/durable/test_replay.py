"""The replay of a journal, and what other programs do before it."""

import errno
import logging
import os
import random
import re
import shutil
import subprocess
from contextlib import nullcontext

import pytest

import kstore
from kstore._native.checksum import crc32c
from kstore._native.log.journal import BLOCK_BYTES
from kstore.cli.main import main
from kstore.errors import KafkaStorageError
from kstore.log.dirs.journal_replays import replay_journals
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, JOURNAL_DIR
from kstore.log.journal import fit, replay
from kstore.log.journal.layout import CRC_BYTES, ENTRY, HEADER, ROUND
from kstore.log.journal.presence import REMOVED
from kstore.log.storage.log_dir import LogDir
from tests.durable.crashed import (
    FIRST,
    FLUSHED,
    VALUES,
    copy_as_original,
    copy_running,
    crash,
    durable_broker,
    keeper_of,
    leftovers,
    produce,
    values,
)
from tests.marks import amount

KEPT = [f"{JOURNAL_DIR}.0.damaged"]
IN_SEGMENT = VALUES[: FLUSHED + 1]


def errors(caplog):
    return " ".join(each.getMessage() for each in caplog.records if each.levelno >= logging.ERROR)


def damage(path):
    return {each.code for each in kstore.verify(path) if each.is_damage}


def flip(path, position):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, position)[0] ^ 0x10]), position)


def rounds_in(path):
    content = (path / JOURNAL_DIR / "0").read_bytes()
    return [at for at in range(BLOCK_BYTES, len(content), BLOCK_BYTES) if any(content[at : at + ROUND.size])]


def write_round(file, content, at):
    """Gives the changed round a matching CRC."""
    end = at + ROUND.unpack_from(content, at)[-1]
    content[at : at + CRC_BYTES] = crc32c(content[at + CRC_BYTES : end]).to_bytes(CRC_BYTES)
    file.write_bytes(content)


WRITERS = {
    "store": lambda path: kstore.LogStore.open(path).close(),
    "broker": lambda path: kstore.Broker(path).close(),
    "durable broker": lambda path: durable_broker(path).close(),
    "repair": lambda path: main(["log", "repair", "--execute", str(path)]),
}


@pytest.mark.parametrize("writer", WRITERS)
def test_each_writer_puts_the_records_back_and_removes_the_journal(crashed, caplog, writer):
    assert not WRITERS[writer](crashed)
    assert [record.value for record in kstore.Log.open(crashed / "t-0", readonly=True)] == VALUES
    assert (leftovers(crashed), errors(caplog), damage(crashed)) == ([], "", set())


READERS = {
    "log": lambda path: list(kstore.Log.open(path / "t-0", readonly=True)),
    "store": lambda path: list(kstore.LogStore.open(path, readonly=True).log("t")),
    "scan": lambda path: list(kstore.LogStore.open(path, readonly=True).scan("t")),
    "backup": lambda path: kstore.backup(path, path.with_name("backup")),
}


@pytest.mark.parametrize("reader", READERS)
def test_reader_refuses_a_shorter_log_and_names_the_step(crashed, reader):
    with pytest.raises(
        (KafkaStorageError, kstore.BackupError), match=r"t-0 are only in the journal\. Start kstore-server"
    ):
        READERS[reader](crashed)


@pytest.mark.parametrize("command", ["verify", "dump", "repair", "export"])
def test_command_fails_before_the_replay(crashed, capsys, command):
    more = ["--topic", "t", "--output", str(crashed.with_name("t.jsonl"))] if command == "export" else []
    assert main(["log", command, str(crashed), *more]) != 0
    assert "only in the journal" in "".join(capsys.readouterr())


def test_partition_that_lacks_nothing_is_readable_before_the_replay(crashed):
    assert [record.value for record in kstore.Log.open(crashed / "t-1", readonly=True)] == VALUES


def test_after_a_kill_everything_is_readable_and_a_backup_has_no_journal(tmp_path):
    killed = crash(tmp_path / "running", tmp_path / "killed", loses=False)
    assert damage(killed) == set()
    kstore.backup(killed, tmp_path / "backup")
    assert (leftovers(tmp_path / "backup"), values(tmp_path / "backup")) == ([], VALUES)


def test_running_broker_is_read_and_backed_up(tmp_path):
    with durable_broker(tmp_path / "data") as broker:
        broker.create("t")
        for value in VALUES:
            assert produce(broker, value) == 0
        kstore.backup(tmp_path / "data", tmp_path / "backup")
        assert damage(tmp_path / "data") == set()
    assert (leftovers(tmp_path / "backup"), values(tmp_path / "backup")) == ([], VALUES)


@pytest.mark.program("rsync")
@pytest.mark.parametrize("program", [["cp", "-a"], ["rsync", "-a", "--sparse"]], ids=" ".join)
def test_copy_of_a_crashed_directory_is_replayed(crashed, tmp_path, caplog, program):
    subprocess.run([*program, f"{crashed}/.", tmp_path / "copy"], check=True)
    assert (values(tmp_path / "copy"), errors(caplog)) == (VALUES, "")


@pytest.mark.program("rsync")
@pytest.mark.parametrize("second_pass", [None, ["rsync", "-a"], ["rsync", "-a", "-c", "--delete"]], ids=str)
@pytest.mark.parametrize("first_pass", [["cp", "-a"], ["rsync", "-a"]], ids=" ".join)
def test_copy_of_a_running_broker_has_a_first_part_and_all_after_a_second_pass(
    tmp_path, caplog, first_pass, second_pass
):
    source, copy, written = tmp_path / "data", tmp_path / "copy", []
    with durable_broker(source) as broker:
        broker.create("t", retention_ms=-1)

        def write():
            written.append(b"%d" % len(written))
            assert produce(broker, written[-1]) == 0

        for _ in range(5):
            write()
        with subprocess.Popen([*first_pass, f"{source}/.", copy]) as copying:
            while copying.poll() is None:
                write()
    if second_pass:
        subprocess.run([*second_pass, f"{source}/.", copy], check=True)
        assert (values(copy), errors(caplog), leftovers(copy)) == (written, "", [])
    found = values(copy)
    assert (found, damage(copy)) == (written[: max(5, len(found))], set())


@pytest.mark.program("rsync")
def test_second_pass_after_a_kill_copies_the_journal_whose_size_has_not_changed(tmp_path, caplog):
    source, copy = tmp_path / "data", tmp_path / "copy"
    with durable_broker(source) as broker:
        broker.create("t", retention_ms=-1)
        assert produce(broker, VALUES[0]) == 0
        subprocess.run(["rsync", "-a", "--exclude=*.tmp", f"{source}/.", copy], check=True)
        for value in VALUES[1:]:
            assert produce(broker, value) == 0
        killed = copy_running(source, tmp_path / "killed")
    os.truncate(killed / "t-0" / FIRST, (copy / "t-0" / FIRST).stat().st_size)
    subprocess.run(["rsync", "-a", "-c", "--delete", f"{killed}/.", copy], check=True)
    assert (values(copy), errors(caplog), leftovers(copy)) == (VALUES, "", [])


def values_after_giving_up(path):
    """A loss that the journal proves keeps the partition offline until then."""
    with pytest.raises(KafkaStorageError, match="records are lost"):
        values(path)
    assert main(["log", "repair", str(path), "--give-up", "--execute"]) == 0
    return values(path)


def use_without_journal(path, *, ends_cleanly):
    """Does what release 0.7 does: it ignores the journal, and gives the offsets to other records."""
    (path / JOURNAL_DIR).rename(hidden := path.with_name("hidden"))
    with kstore.LogStore.open(path) as store:
        store.log("t").append(b"other")
    if not ends_cleanly:
        (path / CLEAN_SHUTDOWN_FILE).unlink()
    hidden.rename(path / JOURNAL_DIR)


@pytest.mark.parametrize("ends_cleanly", [True, False])
def test_outdated_journal_is_reported_and_kept_and_changes_no_record(crashed, caplog, ends_cleanly):
    use_without_journal(crashed, ends_cleanly=ends_cleanly)
    assert damage(crashed) == {"journal"}
    assert (values if ends_cleanly else values_after_giving_up)(crashed) == [*IN_SEGMENT, b"other"]
    assert "acknowledged records may be lost: t-0" in errors(caplog)
    assert (leftovers(crashed), damage(crashed), values(crashed, 1)) == (KEPT, set(), VALUES)


def test_replay_would_overwrite_a_record_without_its_rule(crashed, monkeypatch):
    use_without_journal(crashed, ends_cleanly=False)
    monkeypatch.setattr(fit, "_has_valid_batch", lambda *_: False)
    assert b"other" not in values(crashed)


def test_replay_leaves_no_hole(crashed, caplog):
    """A copy of a directory in use may have an older segment than journal."""
    os.truncate(crashed / "t-0" / FIRST, 0)
    assert (values_after_giving_up(crashed), leftovers(crashed)) == ([], KEPT)
    assert "ends before the records that were flushed earlier" in errors(caplog)


@pytest.mark.parametrize("suffix", ["delete", "stray"])
@pytest.mark.parametrize("has_successor", [False, True])
def test_entries_of_a_deleted_replica_are_no_loss_and_do_not_reach_its_successor(
    crashed, caplog, suffix, has_successor
):
    """The power has failed before the void entry."""
    (crashed / "t-0").rename(old := crashed / f"t-0.{32 * 'a'}-{suffix}")
    if has_successor:
        (crashed / "t-0").mkdir()
        shutil.copy(old / "partition.metadata", crashed / "t-0")
        (crashed / "t-0" / FIRST).touch()
    replay_journals([log_dir := LogDir(str(crashed))])
    assert (leftovers(crashed), log_dir.has_lost_batches, caplog.messages) == ([], False, [])
    assert not has_successor or (crashed / "t-0" / FIRST).stat().st_size == 0


def test_entries_without_a_directory_are_reported_and_kept(crashed, caplog):
    (crashed / "t-0").rename(crashed.with_name("elsewhere"))
    assert "journal" in damage(crashed)
    assert values(crashed, 1) == VALUES
    assert re.search(r"may be lost: partition 0 of the topic .* has no directory, .* offsets 1 to 5", errors(caplog))
    assert leftovers(crashed) == KEPT


@pytest.mark.parametrize("place", [0, 5, 10, 20, 100], ids=["crc", "magic", "salt", "sequence", "records"])
def test_torn_last_round_is_a_warning_and_no_damage(crashed, caplog, place):
    flip(crashed / JOURNAL_DIR / "0", (position := rounds_in(crashed)[-1]) + place)
    assert (values(crashed), leftovers(crashed), errors(caplog)) == (VALUES, [], "")
    assert f"is incomplete or damaged, position={position}" in caplog.text


def test_torn_last_round_is_no_warning_in_a_cluster(crashed, caplog):
    flip(crashed / JOURNAL_DIR / "0", rounds_in(crashed)[-1] + 20)
    with caplog.at_level(logging.INFO, logger="kstore"):
        replay_journals([LogDir(str(crashed))], has_other_replicas=True)
    assert [each.levelno for each in caplog.records if "incomplete" in each.getMessage()] == [logging.INFO]


@pytest.mark.parametrize("place", range(0, HEADER.size, 3))
def test_flipped_bit_in_the_header_costs_no_round(crashed, caplog, place):
    flip(crashed / JOURNAL_DIR / "0", place)
    assert (values(crashed), leftovers(crashed), errors(caplog)) == (VALUES, [], "")
    assert "is damaged, but its rounds are used" in caplog.text


LOSSES = {
    "earlier round": lambda path: flip(path / JOURNAL_DIR / "0", rounds_in(path)[-4] + 100),
    "shortened file": lambda path: os.truncate(path / JOURNAL_DIR / "0", rounds_in(path)[-4]),
    "missing first file": lambda path: (path / JOURNAL_DIR / "0").unlink(),
    "missing second file": lambda path: (path / JOURNAL_DIR / "1").unlink(),
}


@pytest.mark.parametrize("is_copy", [False, True])
@pytest.mark.parametrize("loss", LOSSES)
def test_other_damage_is_reported_as_a_loss(crashed, caplog, loss, is_copy):
    LOSSES[loss](path := shutil.copytree(crashed, crashed.with_name("copy")) if is_copy else crashed)
    assert "journal" in damage(path)
    found = values_after_giving_up(path) if loss == "earlier round" and not is_copy else values(path)
    assert found == VALUES[: len(found)]
    assert "acknowledged records may be lost" in errors(caplog)
    assert KEPT[0] in leftovers(path)


def test_file_that_has_grown_must_keep_its_size(tmp_path):
    with durable_broker(tmp_path / "data") as broker:
        broker.create("t")
        for _ in range(30):
            assert produce(broker, bytes(100_000)) == 0
        copy = copy_as_original(tmp_path / "data", tmp_path / "copy")
    assert damage(copy) == set()
    os.truncate(copy / JOURNAL_DIR / "0", 2 * 1024 * 1024)
    assert damage(copy) == {"journal"}


def test_interrupted_removal_leaves_no_entry_and_no_alarm(tmp_path, caplog):
    killed = crash(tmp_path / "running", tmp_path / "killed", loses=False)
    (killed / JOURNAL_DIR / "0").rename(killed / JOURNAL_DIR / REMOVED)
    assert (damage(killed), values(killed), leftovers(killed), errors(caplog)) == (set(), VALUES, [], "")


def fail_reads(monkeypatch, path, bad_position):
    def pread(descriptor, size, position, real=os.pread):
        if os.fstat(descriptor).st_ino == inode and position <= bad_position < position + size:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return real(descriptor, size, position)

    inode = path.stat().st_ino
    monkeypatch.setattr(os, "pread", pread)


@pytest.mark.parametrize("name", ["0", "1"])
def test_unreadable_sector_behind_the_rounds_is_ignored(crashed, monkeypatch, caplog, name):
    fail_reads(monkeypatch, crashed / JOURNAL_DIR / name, 100 * BLOCK_BYTES)
    assert (values(crashed), leftovers(crashed), errors(caplog)) == (VALUES, [], "")


@pytest.mark.parametrize("has_other_replicas", [False, True])
def test_unreadable_round_takes_only_a_lone_directory_offline(crashed, monkeypatch, has_other_replicas):
    fail_reads(monkeypatch, crashed / JOURNAL_DIR / "0", rounds_in(crashed)[-2])
    replay_journals([log_dir := LogDir(str(crashed))], has_other_replicas=has_other_replicas)
    assert (log_dir.failure is None, log_dir.has_lost_batches) == (has_other_replicas, has_other_replicas)
    assert (JOURNAL_DIR in leftovers(crashed)) != has_other_replicas


@pytest.mark.parametrize("link", ["outside", "inside"])
def test_reader_finds_the_journal_through_a_link(crashed, tmp_path, capsys, link):
    (other := tmp_path / "other").mkdir()
    if link == "outside":
        (path := other / "t-0").symlink_to(crashed / "t-0")
    else:
        (crashed / "t-0").rename(other / "t-0")
        (path := crashed / "t-0").symlink_to("../other/t-0")
    with pytest.raises(KafkaStorageError, match="only in the journal"):
        kstore.Log.open(path, readonly=True)
    assert (main(["log", "dump", str(path)]), damage(path) >= {"journal"}) == (1, True)


def test_copy_whose_journal_is_newer_than_its_logs_raises_no_alarm(tmp_path, caplog):
    """The segments are copied before a checkpoint and before a new topic, and the journal afterwards."""
    source, copy = tmp_path / "data", tmp_path / "copy"
    with durable_broker(source) as broker:
        for topic in ("t", "fitting", "new"):
            broker.create(topic, retention_ms=-1)
        for topic in ("t", "fitting"):
            assert produce(broker, VALUES[0], topic=topic) == 0
        copy_running(source, copy, JOURNAL_DIR, "new-0")
        assert produce(broker, b"before the checkpoint") == 0
        broker._host.run(keeper_of(broker).tend(retires_all=True))
        for topic in ("t", "fitting", "new", "new"):
            assert produce(broker, b"later", topic=topic) == 0
        shutil.copytree(source / JOURNAL_DIR, copy / JOURNAL_DIR)
    assert "journal" not in damage(copy)
    with pytest.raises(KafkaStorageError, match="in this copy, records of fitting-0 are only in the journal"):
        kstore.Log.open(copy / "fitting-0", readonly=True)
    replay_journals([LogDir(str(copy))])
    assert [each.value for each in kstore.Log.open(copy / "fitting-0", readonly=True)] == [VALUES[0], b"later"]
    assert (errors(caplog), "this is a copy" in caplog.text) == ("", True)


def test_file_without_its_first_blocks_is_damaged_and_repair_fails(crashed, capsys):
    with (crashed / JOURNAL_DIR / "0").open("r+b") as file:
        file.write(bytes(2 * BLOCK_BYTES))
    assert main(["log", "repair", "--execute", str(crashed)]) == 1
    assert "acknowledged records may be lost" in capsys.readouterr().out


@pytest.mark.parametrize("refusals", [1, 1000])
def test_replay_on_a_full_disk_frees_the_unused_part_or_keeps_the_journal(crashed, monkeypatch, refusals):
    def rewrite(path, runs):
        if "t-0" in path and next(remaining, None) is not None:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        original(path, runs)

    original, remaining = replay._rewrite, iter(range(refusals))
    with monkeypatch.context() as full:
        full.setattr(replay, "_rewrite", rewrite)
        with nullcontext() if refusals == 1 else pytest.raises(kstore.KstoreError, match="No space"):
            assert values(crashed) == VALUES
    assert (values(crashed), leftovers(crashed)) == (VALUES, [])


@pytest.mark.linux
def test_replay_after_a_kill_needs_no_space(tmp_path, monkeypatch):
    def refuse(path, runs):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    killed = crash(tmp_path / "running", tmp_path / "killed", loses=False)
    monkeypatch.setattr(replay, "_rewrite", refuse)
    assert (values(killed), leftovers(killed)) == (VALUES, [])


def test_link_in_place_of_the_journal_is_refused(crashed, tmp_path):
    (crashed / JOURNAL_DIR).rename(tmp_path / "elsewhere")
    (crashed / JOURNAL_DIR).symlink_to(tmp_path / "elsewhere")
    with pytest.raises(kstore.KstoreError, match="must not be a symbolic link"):
        values(crashed)
    assert sorted(os.listdir(tmp_path / "elsewhere")) == ["0", "1"]


def test_log_that_was_moved_by_hand_is_replayed_and_an_unreadable_directory_is_skipped(crashed, tmp_path):
    (other := tmp_path / "other").mkdir()
    (crashed / "t-0").rename(other / "t-0")
    replay_journals([log_dir := LogDir(str(crashed)), LogDir(str(tmp_path / "absent")), LogDir(str(other))])
    assert log_dir.failure is None
    assert [record.value for record in kstore.Log.open(other / "t-0", readonly=True)] == VALUES


@pytest.mark.parametrize("number", [1, -2], ids=["in the segment", "only in the journal"])
def test_batch_with_a_wrong_offset_is_damage_and_is_not_replayed(crashed, caplog, number):
    file = crashed / JOURNAL_DIR / "0"
    content, at = bytearray(file.read_bytes()), rounds_in(crashed)[number]
    content[at + ROUND.size + ENTRY.size + 1] = 127
    write_round(file, content, at)
    assert (values(crashed), values(crashed, 1)) == (VALUES if number == 1 else VALUES[:-1], VALUES)
    assert f"is damaged at or before position {at}" in errors(caplog)
    assert damage(crashed) == set()


def test_entry_with_a_wrong_position_does_not_replace_the_first_batch(crashed, caplog):
    file = crashed / JOURNAL_DIR / "0"
    content, at = bytearray(file.read_bytes()), rounds_in(crashed)[0]
    *place, _, size = ENTRY.unpack_from(content, at + ROUND.size)
    ENTRY.pack_into(content, at + ROUND.size, *place, 0, size)
    write_round(file, content, at)
    assert values_after_giving_up(crashed) == IN_SEGMENT
    assert "the batches before it end elsewhere" in errors(caplog)


@pytest.mark.timeout(1800)
def test_mutated_journal_never_damages_a_log(crashed, tmp_path):
    """Half of the mutated rounds get a matching CRC, so that their fields reach the replay."""
    chance, positions = random.Random(0), rounds_in(crashed)
    for _ in range(amount(40, long=5000)):
        shutil.rmtree(copy := tmp_path / "copy", ignore_errors=True)
        file = shutil.copytree(crashed, copy) / JOURNAL_DIR / "0"
        content = bytearray(file.read_bytes())
        for at in chance.sample([0, *positions], chance.randint(1, 3)):
            size = ROUND.unpack_from(content, at)[-1] if at else 16
            content[at + chance.randrange(chance.choice([min(size, 100), size]))] = chance.choice([0, 1, 127, 255])
            if chance.random() < 0.5:
                content[at : at + CRC_BYTES] = crc32c(content[at + CRC_BYTES : at + size]).to_bytes(CRC_BYTES)
        file.write_bytes(content[: chance.choice([None, None, None, chance.randrange(positions[-1] + 200)])])
        kstore.verify(copy)
        found = values(copy)
        assert found == VALUES[: max(len(found), len(IN_SEGMENT))]
        assert values(copy, 1) == VALUES
        # Only the round's CRC covers the leader epoch of a batch that the replay adds.
        assert damage(copy) <= ({"epoch", "epochs"} if len(found) > len(IN_SEGMENT) else set())
