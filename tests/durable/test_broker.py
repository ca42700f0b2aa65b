"""The journal of a running broker."""

import asyncio
import errno
import os
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

import kstore
from kstore._native.log.journal import BLOCK_BYTES
from kstore.embedded import broker as embedded
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, JOURNAL_DIR
from kstore.log.journal import journal_file
from kstore.log.recoveries import read_flushed_offset
from kstore.log.storage.log_dir import LogDir
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import load_config, new_parser
from kstore.server.waiting import journal_keeper
from kstore.server.waiting.round_writer import RoundWriter
from tests.durable.crashed import (
    FIRST,
    copy_as_original,
    durable_broker,
    journal_of,
    keeper_of,
    leftovers,
    produce,
    values,
)
from tests.fix_broker import Client, batch, produce_request
from tests.fix_metrics import collect
from tests.judge.java import wait_until
from tests.ordinary import clients
from tests.server.log_dir_moves.test_log_dir_moves import move
from tests.server.shares.share_clients import ACCEPT, Queue, configure

SECRET = b"a value that must go"


@pytest.fixture
def broker(tmp_path):
    config = {f"{topic}.num.partitions": "1" for topic in ("offsets.topic", "share.coordinator.state.topic")}
    with durable_broker(tmp_path / "data", config=config) as broker:
        yield broker


@pytest.fixture
def client(broker):
    with Client(broker.port) as client:
        yield client


def logs_of(broker):
    return broker._host.logs.logs


def stored(broker):
    top = os.path.join(broker.path, JOURNAL_DIR)
    return b"".join(open(os.path.join(top, name), "rb").read() for name in os.listdir(top))


def size_of(broker):
    return sum(each.stat().st_size for each in Path(broker.path, JOURNAL_DIR).iterdir())


def wait_through_ages(broker, condition):
    def advance_and_check():
        broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
        return condition()

    wait_until(advance_and_check, timeout=30, what="the journal has changed")


def fill(broker, count=3):
    broker.create("t", exist_ok=True)
    for _ in range(count):
        assert produce(broker, SECRET) == 0


def test_writeback_makes_short_steps_beside_the_journal(broker):
    assert journal_of(broker).log_dir.writeback.has_short_steps


def test_one_round_serves_all_partitions_of_a_request(broker, client):
    client.create_topic("t", 20)
    request = produce_request({("t", number): batch(b"v", timestamp=broker.clock.now_ms()) for number in range(20)})
    client.ask(request, 9)
    before, direct = journal_of(broker).rounds, journal_of(broker).fallbacks
    client.ask(request, 9)
    assert (journal_of(broker).rounds - before, journal_of(broker).fallbacks) == (1, direct)
    assert {(log.durable_offset, log.recovery_point) for log in logs_of(broker).values()} == {(2, 0)}


def test_offsets_transactions_and_shares_are_durable_when_they_are_acknowledged(broker, client):
    def assert_durable(topic):
        logs = [log for key, log in logs_of(broker).items() if key.topic == topic and log.log_end_offset]
        assert logs
        assert all(log.durable_offset == log.log_end_offset for log in logs)

    fill(broker)
    for offset in range(3):
        clients.commit(client, "g", ("t", 0), offset)
        assert_durable("__consumer_offsets")
    clients.Transaction(client, "name", ("t", 0)).write(b"k", b"v")
    assert_durable("__transaction_state")
    queue = Queue(broker.port)
    queue.produce(1, 1)
    assert (member := queue.member()).take() == [(0, 1, 1)]
    for offset in range(2):
        assert member.acknowledge((offset, offset, ACCEPT)) == "NONE"
        assert_durable("__share_group_state")
    queue.close()


def test_large_append_is_written_only_into_its_segment(broker):
    fill(broker)
    assert produce(broker, bytes(200_000)) == 0
    assert (journal_of(broker).fallbacks["large"], logs_of(broker)["t", 0].recovery_point) == (1, 4)


def test_round_takes_its_records_from_memory(broker):
    fill(broker)
    records = logs_of(broker)["t", 0].segments.active.records
    with open(records.path, "r+b", opener=lambda path, _: os.open(path, os.O_WRONLY)) as unreadable:
        os.dup2(unreadable.fileno(), records.fileno())
    assert produce(broker, b"from memory") == 0
    assert b"from memory" in stored(broker)


def test_abort_is_flushed_directly_with_its_index(broker, client):
    fill(broker)
    transaction = clients.Transaction(client, "name", ("t", 0))
    transaction.write(b"k", b"v", timestamp=broker.clock.now_ms())
    transaction.end(commits=False)
    assert (journal_of(broker).fallbacks["abort"], logs_of(broker)["t", 0].recovery_point) == (1, 5)


def test_full_file_is_retired_and_used_again(tmp_path, monkeypatch):
    monkeypatch.setattr(journal_file, "MAX_FILE_BYTES", journal_file.MIN_FILE_BYTES)
    with durable_broker(tmp_path) as broker:
        fill(broker, count=3 * journal_file.MIN_FILE_BYTES // BLOCK_BYTES)
        assert journal_of(broker).written_bytes > size_of(broker) == 2 * journal_file.MIN_FILE_BYTES


def test_journal_grows_with_the_load_and_shrinks_when_the_broker_is_idle(broker):
    small = 2 * journal_file.MIN_FILE_BYTES
    assert size_of(broker) == small < 3_000_000
    fill(broker)
    for _ in range(50):
        assert produce(broker, bytes(100_000)) == 0
    assert size_of(broker) > 6_000_000
    assert not journal_of(broker).sealed
    began_ms = broker.clock.monotonic_ms()
    wait_through_ages(broker, lambda: size_of(broker) == small)
    assert broker.clock.monotonic_ms() - began_ms > journal_keeper.SHRINK_AFTER_MS


def test_records_leave_the_journal_of_an_idle_broker(broker):
    fill(broker)
    assert SECRET in stored(broker)
    for _ in range(2):
        current = journal_of(broker).current
        salts = {file.salt for file in journal_of(broker).files}
        broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
        wait_until(lambda: current.salt not in salts and journal_of(broker).ready, timeout=30, what="the checkpoint")  # noqa: B023
    wait_until(lambda: SECRET not in stored(broker), timeout=30, what="the journal is erased")


def test_verify_notices_a_lost_end_after_its_entries_have_left_the_journal(broker, tmp_path):
    fill(broker)
    wait_through_ages(broker, lambda: SECRET not in stored(broker))
    crashed = broker._host.call_locked(partial(copy_as_original, tmp_path / "data", tmp_path / "crashed"))
    os.truncate(segment := crashed / "t-0" / FIRST, segment.stat().st_size * 2 // 3)
    assert [each for each in kstore.verify(crashed) if each.is_damage]


def test_deleted_topic_leaves_the_journal_at_once_and_the_next_one_after_a_pause(broker):
    fill(broker)
    broker.delete("t")
    wait_until(lambda: SECRET not in stored(broker), timeout=30, what="the journal is erased")
    broker.tend()
    fill(broker)
    broker.delete("t")
    broker._host.run(keeper_of(broker).tend())
    assert SECRET in stored(broker)
    broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
    wait_until(lambda: SECRET not in stored(broker), timeout=30, what="the journal is erased again")


def test_clean_stop_removes_the_journal(broker, tmp_path):
    fill(broker)
    broker.close()
    assert (leftovers(tmp_path / "data"), (tmp_path / "data" / CLEAN_SHUTDOWN_FILE).exists()) == ([], True)


def test_move_needs_a_void_entry_and_no_checkpoint(tmp_path, monkeypatch, caplog):
    # Only `kstore-server` takes several directories.
    monkeypatch.setattr(embedded, "config_of", lambda path, keys, **_: ServerConfig.from_arguments(path, 0, keys))
    monkeypatch.setattr(embedded, "App", lambda config, **_: App(config))
    roots = [tmp_path / "a", tmp_path / "b"]
    with kstore.Broker(roots[0], config={"log.dirs": ",".join(map(str, roots))}, durable=True) as broker:
        context = broker._host.app.context
        keepers = context.journals.keepers.values()
        wait_until(lambda: all(each.journal.ready for each in keepers), timeout=60, what="the journals are ready")
        monkeypatch.setattr(journal_keeper.JournalKeeper, "_retire_sealed", lambda *_, **__: asyncio.sleep(0))
        fill(broker)
        source, target = logs_of(broker)["t", 0], next(root for root in roots if not (root / "t-0").exists())
        assert source.journal_end_offset == 3
        with Client(broker.port) as client:
            assert move(client, "t", target) == 0
        wait_until((target / "t-0").exists, timeout=30, what="the partition has moved")
        assert source.journal_end_offset == 0
    assert [each.message for each in caplog.records if each.levelname == "ERROR"] == []


def test_journal_gives_its_space_back_and_returns_later(broker, tmp_path, monkeypatch, caplog):
    fill(broker)
    with monkeypatch.context() as short:
        short.setattr(journal_keeper, "FREE_SPACE_PART", 10**12)
        wait_until(lambda: not leftovers(tmp_path / "data"), timeout=30, what="the journal is given back")
        assert "too little free space. Each partition is flushed alone" in caplog.text
        fill(broker)
        assert (leftovers(tmp_path / "data"), logs_of(broker)["t", 0].recovery_point) == ([], 6)
    broker.clock.advance(milliseconds=journal_keeper.RETRY_MS)
    wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is back")


@pytest.mark.parametrize(
    "number", [errno.EMFILE, errno.EDQUOT, errno.EINVAL, errno.EFBIG, errno.EIO], ids=errno.errorcode.get
)
def test_failed_creation_is_repeated_later(tmp_path, monkeypatch, caplog, number):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(journal_file.JournalFile, "_write", fail)
    (tmp_path / JOURNAL_DIR).mkdir()
    with kstore.Broker(tmp_path, durable=True, clock=kstore.ManualClock()) as broker:
        wait_until(lambda: os.strerror(number) in caplog.text, timeout=30, what="the warning")
        fill(broker)
        monkeypatch.undo()
        (tmp_path / JOURNAL_DIR).mkdir()  # Without a free descriptor, the removal fails too.
        broker.clock.advance(hours=1)
        wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is ready")


def test_removed_journal_is_created_again(broker, tmp_path):
    fill(broker)
    old = journal_of(broker).files
    shutil.rmtree(tmp_path / "data" / JOURNAL_DIR)
    wait_until(lambda: journal_of(broker).ready and not {*old} & {*journal_of(broker).files}, timeout=30, what="it")
    assert leftovers(tmp_path / "data") == [JOURNAL_DIR]


def test_round_in_a_removed_journal_acknowledges_nothing(broker, tmp_path):
    fill(broker)
    shutil.rmtree(tmp_path / "data" / JOURNAL_DIR)
    assert produce(broker, b"flushed directly") == 0
    assert logs_of(broker)["t", 0].recovery_point == 4 or leftovers(tmp_path / "data")


def test_checkpoint_notices_a_removed_active_segment_and_keeps_the_journal(broker, tmp_path):
    fill(broker)
    (tmp_path / "data/t-0" / FIRST).unlink()
    broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
    wait_until(lambda: journal_of(broker).log_dir.failure, timeout=30, what="the directory is offline")
    assert SECRET in stored(broker)


def test_last_round_of_a_full_file_does_not_outlast_the_next_use(tmp_path, monkeypatch):
    """The clock stands still, as if each file were full before its age."""
    monkeypatch.setattr(journal_file, "MAX_FILE_BYTES", size := journal_file.MIN_FILE_BYTES)
    with durable_broker(tmp_path) as broker:
        fill(broker, count=1)
        while size - journal_of(broker).current.position > 140 * 1024:
            assert produce(broker, b"small") == 0
        assert produce(broker, bytes(120_000) + SECRET) == 0
        wait_until(lambda: produce(broker, b"small") or SECRET not in stored(broker), timeout=60, what="it is gone")


def test_failed_round_means_direct_flushes_and_a_new_journal_later(broker, tmp_path, caplog):
    fill(broker)
    log, pipe = logs_of(broker)["t", 0], os.pipe()
    os.dup2(pipe[1], journal_of(broker).current.handle.fd)  # A pipe refuses a write at a position.
    for descriptor in pipe:
        os.close(descriptor)
    assert produce(broker, b"flushed directly") == 0
    assert (log.recovery_point, log.log_dir.failure) == (4, None)
    wait_until(lambda: not leftovers(tmp_path / "data"), timeout=30, what="the journal is given back")
    assert "it cannot be written: [Errno 29]" in caplog.text
    broker.clock.advance(milliseconds=journal_keeper.RETRY_MS)
    wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is back")


def test_failed_sync_of_a_segment_in_a_checkpoint_takes_the_directory_offline(broker, tmp_path):
    fill(broker)
    log, pipe = logs_of(broker)["t", 0], os.pipe()
    os.dup2(pipe[1], log.segments.active.records.fileno())
    for descriptor in pipe:
        os.close(descriptor)
    wait_through_ages(broker, lambda: log.log_dir.failure)
    assert SECRET in stored(broker)


def test_broker_without_a_free_thread_flushes_directly(tmp_path, monkeypatch, caplog):
    def refuse(**_):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr("kstore.server.waiting.round_writer.Thread", refuse)
    with kstore.Broker(tmp_path, durable=True) as broker:
        wait_until(lambda: "can't start new thread" in caplog.text, timeout=30, what="the warning")
        fill(broker)
        assert (leftovers(tmp_path), logs_of(broker)["t", 0].recovery_point) == ([], 3)


@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/shm")
def test_file_system_in_memory_gets_no_journal_and_no_warning(caplog):
    with tempfile.TemporaryDirectory(dir="/dev/shm") as path, kstore.Broker(path, durable=True) as broker:
        fill(broker)
        broker.tend()
        assert (leftovers(Path(path)), logs_of(broker)["t", 0].recovery_point, caplog.messages) == ([], 3, [])


def test_lone_partition_is_flushed_directly_where_each_write_gets_new_blocks(tmp_path, monkeypatch):
    monkeypatch.setattr(journal_keeper.calls, "file_system_of", lambda path: b"btrfs")
    with durable_broker(tmp_path) as broker, Client(broker.port) as client:
        client.create_topic("t", 2)
        fill(broker)
        assert (journal_of(broker).rounds, size_of(broker)) == (0, 2 * BLOCK_BYTES)
        both = produce_request({("t", number): batch(b"v", timestamp=broker.clock.now_ms()) for number in range(2)})
        for _ in range(3):
            client.ask(both, 9)
        assert (journal_of(broker).rounds, size_of(broker)) == (3, 5 * BLOCK_BYTES)


def test_first_flush_after_a_clean_stop_or_a_kill_is_a_round_but_not_in_a_copy(tmp_path):
    def count_rounds(path):
        with durable_broker(path) as broker:
            assert produce(broker, b"v") == 0
            return journal_of(broker).rounds

    with durable_broker(tmp_path / "stopped") as broker:
        fill(broker)
        copy_as_original(tmp_path / "stopped", tmp_path / "killed")
    shutil.copytree(tmp_path / "stopped", tmp_path / "copied")
    assert [count_rounds(tmp_path / name) for name in ("stopped", "killed", "copied")] == [1, 1, 0]


def test_first_records_of_a_new_log_need_no_flush_of_their_own(broker, tmp_path, caplog):
    fill(broker)
    assert (journal_of(broker).rounds, any(journal_of(broker).fallbacks.values())) == (3, False)
    crashed = tmp_path / "crashed"
    wait_until(Path(broker.path, "t-0", "leader-epoch-checkpoint").exists, timeout=30, what="the epochs follow")
    copy_as_original(broker.path, crashed)
    os.truncate(crashed / "t-0" / FIRST, 0)
    (crashed / "t-0" / "leader-epoch-checkpoint").unlink()
    assert values(crashed) == [SECRET] * 3
    assert not [each.message for each in caplog.records if each.levelname == "ERROR"]


@pytest.mark.parametrize("suffix", ["delete", "stray"])
def test_first_records_of_a_replica_are_replayed_beside_its_deleted_predecessor(broker, tmp_path, suffix):
    fill(broker)
    wait_until(Path(broker.path, "t-0", "leader-epoch-checkpoint").exists, timeout=30, what="the epochs follow")
    crashed = copy_as_original(broker.path, tmp_path / "crashed")
    shutil.copytree(crashed / "t-0", crashed / f"t-0.{32 * 'a'}-{suffix}")
    os.truncate(crashed / "t-0" / FIRST, 0)
    assert values(crashed) == [SECRET] * 3


def test_checkpoint_notes_the_end_of_a_log_whose_epochs_were_not_written_yet(broker, monkeypatch):
    monkeypatch.setattr(LogDir, "request_sync", lambda *_, **__: None)
    fill(broker)
    broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS + 1000)
    log = logs_of(broker)["t", 0]
    wait_until(lambda: not log.journal_end_offset, timeout=30, what="the entries are retired")
    assert read_flushed_offset(log.directory.path) == 3
    assert Path(log.directory.path, "leader-epoch-checkpoint").exists()


def test_producer_without_acks_is_paused_while_the_disk_stalls(broker, client, monkeypatch):
    def hand_over_later(writer, round):
        stalled.append(partial(hand_over, writer, round))
        return 0

    fill(broker)
    log, stalled, hand_over = logs_of(broker)["t", 0], [], RoundWriter._hand_over
    request = produce_request({("t", 0): batch(b"v", timestamp=broker.clock.now_ms())}, acks=0)
    with monkeypatch.context() as stall, ThreadPoolExecutor() as threads:
        stall.setattr(RoundWriter, "_hand_over", hand_over_later)
        sending = threads.submit(lambda: [client.send(request, 9) for _ in range(3000)])
        wait_until(lambda: log.log_end_offset > 2000, timeout=30, what="the first requests are appended")
        with Client(broker.port) as other:
            for _ in range(100):
                other.ask(ApiVersionsRequest(), 0)
        appended = log.log_end_offset
        stall.undo()
        broker._host.call_locked(stalled.pop())
        sending.result()
    assert appended < 2100
    wait_until(lambda: log.durable_offset == 3003, timeout=30, what="all requests are flushed")


def test_next_round_waits_for_the_window_of_a_producer_but_not_for_ever(broker, client):
    """Five requests arrive together, and only one follows their responses."""
    fill(broker)
    request = produce_request({("t", 0): batch(b"v", timestamp=broker.clock.now_ms())})
    rounds = journal_of(broker).rounds
    broker._host.call_locked(lambda: [client.send(request, 9) for _ in range(5)])
    for _ in range(5):
        client.receive()
    assert journal_of(broker).rounds == rounds + 1
    assert produce(broker, b"alone") == 0


def test_metrics_show_rounds_fill_and_fallbacks(broker):
    fill(broker)
    assert produce(broker, bytes(200_000)) == 0
    app = broker._host.app
    found = broker._host.call_locked(lambda: list(collect(app.context, app.listeners)))
    assert {each.name for each in found if "journal" in each.name and any(it.value for it in each.samples)} == {
        f"kstore_journal_{name}" for name in ("rounds", "written_bytes", "size_bytes", "fill_ratio", "fallbacks")
    }


def test_other_brokers_have_no_journal_even_if_they_flush(tmp_path):
    with kstore.Broker(tmp_path, config={"log.flush.interval.messages": "1"}, durable=False) as broker:
        fill(broker)
        broker.tend()
        assert (leftovers(tmp_path), logs_of(broker)["t", 0].recovery_point) == ([], 3)


@pytest.mark.parametrize(
    ("arguments", "environment"),
    [
        (["--data-dir", "data", "--durable"], {}),
        (["--data-dir", "data", "--override", "kstore.durable=true"], {}),
        (["--from-environment"], {"KAFKA_KSTORE_DURABLE": "true"}),
    ],
)
def test_option_and_setting_make_every_append_wait_for_the_disk(arguments, environment):
    config = load_config(new_parser().parse_args(arguments), environment)
    assert (config.is_durable, config.default_log_config.flush_messages) == (True, 1)
    assert not [each for each in config.warnings if "durable" in each]


def test_own_flush_interval_wins_with_a_warning():
    config = ServerConfig.from_arguments("data", 0, ["kstore.durable=true", "log.flush.interval.messages=5"])
    assert config.default_log_config.flush_messages == 5
    assert any("=5 lets a power cut lose" in each for each in config.warnings)


def test_topic_with_its_own_flush_interval_gets_a_warning_at_its_creation_and_at_each_start(tmp_path, caplog):
    for _ in range(2):
        caplog.clear()
        with kstore.Broker(tmp_path, durable=True) as broker:
            broker.create("fast", exist_ok=True, flush_messages=100)
            broker.create("safe", exist_ok=True)
        assert {each.split(" lets")[0] for each in caplog.messages} == {"topic fast: flush.messages=100"}


def test_stored_flush_interval_gets_its_warning_at_the_start(tmp_path, caplog):
    with kstore.Broker(tmp_path) as broker, Client(broker.port) as client:
        interval = {"log.flush.interval.messages": 100}
        assert configure(client, "", interval, resource_type=clients.BROKER_RESOURCE) == "NONE"
    kstore.Broker(tmp_path, durable=True).close()
    assert "log.flush.interval.messages=100 lets a power cut lose" in caplog.text


@pytest.mark.fuse
def test_journal_is_removed_on_a_file_system_that_hides_open_files(mount_fuse, monkeypatch):
    with durable_broker(path := mount_fuse() / "data") as broker:
        fill(broker)
        with monkeypatch.context() as short:
            short.setattr(journal_keeper, "FREE_SPACE_PART", 10**12)
            wait_until(lambda: not leftovers(path), timeout=30, what="the journal is given back")
        broker.clock.advance(hours=1)
        wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is back")
    assert (leftovers(path), (path / CLEAN_SHUTDOWN_FILE).exists()) == ([], True)
