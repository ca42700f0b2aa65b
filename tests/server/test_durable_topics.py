"""Changes of topics are on the disk before they are confirmed (rule durable-topics)."""

import errno
import shutil
import threading
from pathlib import Path

import pytest

import kstore
from benchmarks.cloud_volume.volume import cloud_volume, run
from kstore.cli.main import main
from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.log.dirs import directory_sync
from kstore.log.file_table import HIGH_WATERMARK_CHECKPOINT, JOURNAL_DIR
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.backends.kraft.replicas import stray_check_at_start
from kstore.server.replication import replica_directories
from kstore.testing import EphemeralCluster
from tests.fix_broker import Client
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.kraft.conftest import start_quorum  # noqa: F401
from tests.kraft.kraft_brokers import kstore_member, running
from tests.log.build import NOW, TP, create, fill
from tests.log.conftest import managers  # noqa: F401
from tests.log.test_zeros_at_the_end import kill

DURABLE = {"kstore.durable": "true"}


def partitions_in(path):
    return sorted(each.name for each in Path(path).glob("t-*") if each.suffix == "")


@pytest.fixture
def syncs(monkeypatch):
    """The partitions of the topic t that each sync of a log directory has made durable."""
    found = []
    monkeypatch.setattr(directory_sync, "fsync_directory", lambda path: found.append(partitions_in(path)))
    return found


def topics(port, words):
    assert main(["topics", *words.split(), "-b", f"127.0.0.1:{port}"]) == 0


def is_shown(port, name):
    request = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name=name)], allow_auto_topic_creation=False)
    with Client(port) as client:
        return client.ask(request, 9).topics[0].error_code == 0


def test_change_is_synced_once_for_each_directory_before_it_is_confirmed(start_broker, tmp_path, syncs):
    port = start_broker(overrides={"log.dirs": f"{tmp_path}/a,{tmp_path}/b"}).port
    for words, counts in [
        ("create t --partitions 6", [3, 3]),
        ("alter t --partitions 8", [4, 4]),
        ("delete t", [0, 0]),
    ]:
        topics(port, words)
        assert list(map(len, syncs)) == counts
        syncs.clear()


def test_automatic_creation_is_synced(tmp_path, syncs):
    with kstore.Broker(tmp_path) as broker:
        broker.log("t")
        assert syncs == [["t-0"]]


def test_broker_that_does_not_flush_syncs_nothing(tmp_path, syncs):
    with kstore.Broker(tmp_path, durable=False) as broker:
        broker.create("t")
        broker.delete("t")
    assert syncs == []


def test_failed_sync_takes_the_directory_offline(start_broker, tmp_path, monkeypatch):
    def fail(path):
        if path.endswith("b"):
            raise OSError(errno.EIO, "Input/output error")

    broker = start_broker(overrides={"log.dirs": f"{tmp_path}/a,{tmp_path}/b"})
    monkeypatch.setattr(directory_sync, "fsync_directory", fail)
    broker.connect().create_topic("t", 2)
    assert broker.call(lambda app: [each.failure is None for each in app.logs.dirs]) == [True, False]


def test_replicas_are_synced_before_the_controller_gets_its_responses(syncs):
    with EphemeralCluster(2, config=DURABLE) as cluster:
        cluster.create_topic("t", partitions=3, replicas=2)
        assert syncs == 2 * [["t-0", "t-1", "t-2"]]
        topics(cluster.bootstrap_servers.rpartition(":")[2], "delete t")
        assert syncs[2:] == [[], []]


def test_hung_sync_does_not_hold_up_the_controller(monkeypatch, caplog):
    is_released = threading.Event()
    monkeypatch.setattr(directory_sync, "fsync_directory", lambda _path: is_released.wait(60))
    monkeypatch.setattr(replica_directories, "MAX_WAIT_S", 0.01)
    with EphemeralCluster(1, config=DURABLE) as cluster:
        try:
            cluster.create_topic("t")
            assert "continuing without the sync" in caplog.text
        finally:
            is_released.set()


@pytest.mark.parametrize("opener", [kstore.Broker, kstore.LogStore.open])
@pytest.mark.parametrize(("has_crashed", "suffix"), [(True, "delete"), (False, "stray")])
def test_log_of_a_deleted_topic_is_deleted_only_after_a_crash(tmp_path, caplog, opener, has_crashed, suffix):
    data = tmp_path / "data"
    with kstore.Broker(data) as broker:
        broker.log("t").append("secret")
    shutil.copytree(data / "t-0", tmp_path / "t-0")
    with kstore.Broker(data) as broker:
        broker.delete("t")
    for each in data.glob("t-0.*"):
        shutil.rmtree(each)
    (tmp_path / "t-0").rename(data / "t-0")
    if has_crashed:
        (data / ".kafka_cleanshutdown").unlink()
    with opener(data):
        assert [each.name.rpartition("-")[2] for each in data.glob("t-0*")] == [suffix]


@pytest.mark.parametrize("opener", [kstore.Broker, kstore.LogStore.open])
def test_topic_that_is_created_again_right_before_a_kill_is_not_lost(tmp_path, monkeypatch, caplog, opener):
    data, killed, append = tmp_path / "data", tmp_path / "killed", MetadataLog.append

    def append_and_copy(*arguments, **options):
        written = append(*arguments, **options)
        if not killed.exists():
            shutil.copytree(data, killed, ignore=shutil.ignore_patterns(JOURNAL_DIR))
        return written

    with kstore.Broker(data) as broker:
        broker.log("t").append("old")
    with opener(data, clock=kstore.ManualClock()) as store:
        store.delete("t")
        with monkeypatch.context() as patch:
            patch.setattr(MetadataLog, "append", append_and_copy)
            store.create("t")
    with opener(killed) as store:
        assert list(store.topics) == ["t"]
        assert store.log("t").append("new") == 0
    assert "offline" not in caplog.text


def test_checkpoints_of_a_deleted_topic_are_gone_before_the_controller_gets_its_response(monkeypatch):
    synced = []
    monkeypatch.setattr(directory_sync, "fsync_directory", synced.append)
    with EphemeralCluster(1, config=DURABLE) as cluster:
        cluster.create_topic("t")
        checkpoint = Path(synced[0], HIGH_WATERMARK_CHECKPOINT)
        wait_until(lambda: checkpoint.exists() and "t 0 0" in checkpoint.read_text(), timeout=30, what="a checkpoint")
        topics(cluster.bootstrap_servers.rpartition(":")[2], "delete t")
        assert "t 0 0" not in checkpoint.read_text()


@pytest.mark.parametrize("records", [0, 1])
def test_log_without_a_topic_id_is_kept_under_kraft_only_if_it_is_new(tmp_path, managers, records):  # noqa: F811
    manager = managers(tmp_path)
    fill(create(manager), records)
    kill(manager)
    image = ClusterImage(
        topics={TP.topic: TopicImage(TP.topic, b"i" * 16, {0: PartitionImage((1, 2), (1, 2), 1, 0, 0)})}
    )
    manager = managers(tmp_path, load=False)
    manager.load(NOW, is_stray=stray_check_at_start(image, 1))
    assert (TP in manager.logs, manager.vanished) == ((False, {TP}) if records else (True, set()))


@pytest.mark.slow
@pytest.mark.fuse
@pytest.mark.parametrize("kind", ["ext4", "xfs"])
@pytest.mark.parametrize("is_in_cluster", [False, pytest.param(True, marks=pytest.mark.kafka)], ids=["alone", "kraft"])
def test_power_cut_neither_loses_a_new_topic_nor_keeps_a_deleted_one(tmp_path, request, kind, is_in_cluster):
    with cloud_volume(1, kind) as volume:
        server = KstoreServer(tmp_path / "data")
        members = [server]
        if is_in_cluster:
            quorum = request.getfixturevalue("start_quorum")()
            members = [kstore_member(tmp_path, number, quorum) for number in (1, 2)]
            server = members[0]
        server.log_directory = volume.path / "data"
        server.overrides["log.segment.delete.delay.ms"] = "100"

        def cut_power():
            volume.cut_power()
            server.kill()
            server.reboot()
            volume.mount_again()
            server.start(90)

        with running(*members):
            topics(server.port, f"create t --partitions 4 --replicas {len(members)}")
            wait_until(lambda: is_shown(server.port, "t"), timeout=30, what="the broker shows the topic")
            if is_in_cluster:
                # The controller does not wait for brokers. A broker shows a later change only after its sync.
                topics(server.port, "create later")
                wait_until(lambda: is_shown(server.port, "later"), timeout=30, what="the broker has applied the topic")
            cut_power()
            assert [line for line in server.log_text().splitlines() if "t-0" in line and "INFO" not in line] == []
            run("sync", "-f", volume.path)
            topics(members[-1].port, "delete t")
            cut_power()
            wait_until(lambda: not list(server.log_directory.glob("t-*")), timeout=30, what="the logs are deleted")
