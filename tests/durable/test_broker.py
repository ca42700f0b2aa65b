"""A running broker with `--durable`."""

import errno
import os
import shutil
import threading

import pytest

import kstore
from kstore._native.log.journal import BLOCK_BYTES
from kstore.embedded import broker as embedded
from kstore.errors import KafkaStorageError
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, JOURNAL_DIR
from kstore.log.journal import journal
from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import load_config, new_parser
from kstore.server.waiting import journal_keeper
from kstore.testing import EphemeralCluster
from tests.durable.crashed import FIRST, durable_broker, journal_of, leftovers, produce
from tests.fix_broker import Client, batch, produce_request
from tests.fix_metrics import collect
from tests.judge.java import wait_until
from tests.judge.records import write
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
    assert {(log.durable_offset, log.recovery_point) for log in logs_of(broker).values()} == {(2, 1)}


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


def test_large_append_is_flushed_directly(broker):
    fill(broker)
    assert produce(broker, bytes(200_000)) == 0
    assert (journal_of(broker).fallbacks["large"], logs_of(broker)["t", 0].recovery_point) == (1, 4)


def test_abort_is_flushed_directly_with_its_index(broker, client):
    fill(broker)
    transaction = clients.Transaction(client, "name", ("t", 0))
    transaction.write(b"k", b"v", timestamp=broker.clock.now_ms())
    transaction.end(commits=False)
    assert (journal_of(broker).fallbacks["abort"], logs_of(broker)["t", 0].recovery_point) == (1, 5)


def test_full_file_is_retired_and_used_again(broker):
    fill(broker, count=3 * journal_of(broker).current.size // BLOCK_BYTES)
    assert journal_of(broker).written_bytes > sum(file.size for file in journal_of(broker).files)


@pytest.mark.parametrize("step", ["deleted topic", "age"])
def test_records_leave_the_journal_of_an_idle_broker(broker, step):
    fill(broker)
    assert SECRET in stored(broker)
    if step == "age":
        broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
    else:
        broker.delete("t")
    wait_until(lambda: SECRET not in stored(broker), timeout=30, what="the journal is erased")


def test_clean_stop_removes_the_journal(broker, tmp_path):
    fill(broker)
    broker.close()
    assert (leftovers(tmp_path / "data"), (tmp_path / "data" / CLEAN_SHUTDOWN_FILE).exists()) == ([], True)


def test_stop_raises_no_alarm_about_a_move_that_waits_for_a_checkpoint(tmp_path, monkeypatch, caplog):
    def sync_during_the_stop(jobs, run=journal_keeper._run_evenly):
        is_waiting.set()
        wait_until(lambda: context.log_dir_moves.pace.stopping, timeout=30, what="the stop")
        run(jobs)

    # Only `kstore-server` takes several directories.
    monkeypatch.setattr(embedded, "config_of", lambda path, keys, **_: ServerConfig.from_arguments(path, 0, keys))
    monkeypatch.setattr(embedded, "App", lambda config, **_: App(config))
    roots, is_waiting = [tmp_path / "a", tmp_path / "b"], threading.Event()
    with kstore.Broker(roots[0], config={"log.dirs": ",".join(map(str, roots))}, durable=True) as broker:
        context = broker._host.app.context
        keepers = context.journals.keepers.values()
        wait_until(lambda: all(each.journal.ready for each in keepers), timeout=60, what="the journals are ready")
        monkeypatch.setattr(journal_keeper, "_run_evenly", sync_during_the_stop)
        fill(broker)
        with Client(broker.port) as client:
            assert move(client, "t", next(root for root in roots if not (root / "t-0").exists())) == 0
        assert is_waiting.wait(30)
    assert [each.message for each in caplog.records if each.levelname == "ERROR"] == []


def test_journal_gives_its_space_back_and_returns_later(broker, tmp_path, monkeypatch, caplog):
    fill(broker)
    with monkeypatch.context() as short:
        short.setattr(journal_keeper, "FILES_TO_KEEP", 10**12)
        short.setattr(journal_keeper, "FILES_TO_CREATE", 10**12)
        wait_until(lambda: "Each partition is flushed alone" in caplog.text, timeout=30, what="the warning")
        fill(broker)
        assert (leftovers(tmp_path / "data"), logs_of(broker)["t", 0].recovery_point) == ([], 6)
    broker.clock.advance(milliseconds=journal_keeper.RETRY_MS)
    wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is back")


@pytest.mark.parametrize("number", [errno.EMFILE, errno.EDQUOT], ids=errno.errorcode.get)
def test_failed_creation_is_repeated_later(tmp_path, monkeypatch, caplog, number):
    def fail(*_):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(journal.JournalFile, "erase", fail)
    (tmp_path / JOURNAL_DIR).mkdir()
    with kstore.Broker(tmp_path, durable=True, clock=kstore.ManualClock()) as broker:
        wait_until(lambda: "journal" in caplog.text, timeout=30, what="the warning")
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


def test_checkpoint_notices_a_removed_active_segment_and_keeps_the_journal(broker, tmp_path):
    fill(broker)
    (tmp_path / "data/t-0" / FIRST).unlink()
    broker.clock.advance(milliseconds=journal_keeper.MAX_AGE_MS)
    wait_until(lambda: journal_of(broker).log_dir.failure, timeout=30, what="the directory is offline")
    assert SECRET in stored(broker)


def test_last_round_of_a_full_file_does_not_outlast_the_next_use(broker):
    """The clock stands still, as if each file were full before its age."""
    fill(broker, count=1)
    size = journal_of(broker).current.size
    while size - journal_of(broker)._position > 140 * 1024:
        assert produce(broker, b"small") == 0
    assert produce(broker, bytes(120_000) + SECRET) == 0
    wait_until(lambda: produce(broker, b"small") or SECRET not in stored(broker), timeout=60, what="it is overwritten")


def test_failed_round_acknowledges_nothing_and_takes_the_directory_offline(tmp_path, monkeypatch):
    """A pipe refuses the write with another error than a disk, so the test makes that one a failure of the disk."""
    monkeypatch.setattr("kstore.log.storage.log_dir.DISK_FAILURE_ERRNOS", {errno.ESPIPE})
    broker = durable_broker(tmp_path / "data")
    fill(broker)
    log, pipe = logs_of(broker)["t", 0], os.pipe()
    os.dup2(pipe[1], journal_of(broker).current.handle.fd)
    for descriptor in pipe:
        os.close(descriptor)
    assert produce(broker, b"not acknowledged") == KafkaStorageError.code
    assert (log.durable_offset, "writing the journal" in log.log_dir.failure) == (3, True)
    broker.close()
    assert leftovers(tmp_path / "data") == [JOURNAL_DIR]


def test_metrics_show_rounds_fill_and_fallbacks(broker):
    fill(broker)
    app = broker._host.app
    found = broker._host.call_locked(lambda: list(collect(app.context, app.listeners)))
    assert {each.name for each in found if "journal" in each.name and any(it.value for it in each.samples)} == {
        f"kstore_journal_{name}" for name in ("rounds", "written_bytes", "size_bytes", "fill_ratio", "fallbacks")
    }


def test_other_brokers_have_no_journal_even_if_they_flush(tmp_path):
    with kstore.Broker(tmp_path, config={"log.flush.interval.messages": "1"}) as broker:
        fill(broker)
        broker.tend()
        assert (leftovers(tmp_path), logs_of(broker)["t", 0].recovery_point) == ([], 3)


def test_brokers_of_a_cluster_flush_each_partition_without_a_journal():
    with EphemeralCluster(2, config={"kstore.durable": "true"}) as cluster:
        cluster.create_topic("t", replicas=2)
        write(cluster.bootstrap_servers, "t", [b"first"])
        write(cluster.bootstrap_servers, "t", [b"second"])
        for node in cluster._nodes.all:
            assert node.host.logs.logs["t", 0].recovery_point == 2
            assert not node.context.journals.keepers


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
    assert any("overrides --durable" in each for each in config.warnings)


def test_topic_with_its_own_flush_interval_gets_a_warning_at_its_creation_and_at_each_start(tmp_path, caplog):
    for _ in range(2):
        caplog.clear()
        with kstore.Broker(tmp_path, durable=True) as broker:
            broker.create("fast", exist_ok=True, flush_messages=100)
            broker.create("safe", exist_ok=True)
        assert {each.split(" overrides")[0] for each in caplog.messages} == {"topic fast: flush.messages=100"}


def test_stored_flush_interval_gets_its_warning_at_the_start(tmp_path, caplog):
    with kstore.Broker(tmp_path) as broker, Client(broker.port) as client:
        interval = {"log.flush.interval.messages": 100}
        assert configure(client, "", interval, resource_type=clients.BROKER_RESOURCE) == "NONE"
    kstore.Broker(tmp_path, durable=True).close()
    assert "log.flush.interval.messages=100 overrides --durable" in caplog.text


@pytest.mark.fuse
def test_journal_is_removed_on_a_file_system_that_hides_open_files(mount_fuse, monkeypatch):
    with durable_broker(path := mount_fuse() / "data") as broker:
        fill(broker)
        with monkeypatch.context() as short:
            short.setattr(journal_keeper, "FILES_TO_KEEP", 10**12)
            short.setattr(journal_keeper, "FILES_TO_CREATE", 10**12)
            wait_until(lambda: not leftovers(path), timeout=30, what="the journal is given back")
        broker.clock.advance(hours=1)
        wait_until(lambda: journal_of(broker).ready, timeout=30, what="the journal is back")
    assert (leftovers(path), (path / CLEAN_SHUTDOWN_FILE).exists()) == ([], True)
