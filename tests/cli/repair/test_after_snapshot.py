"""The plan of `kstore cluster after-snapshot`. `slips/test_procedures.py` starts brokers on its result."""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from kstore.cli.clients.pool import Pool
from kstore.cli.repair import restored_broker
from kstore.log.dirs.meta_properties import MetaProperties, write_meta_properties
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, CLEANER_OFFSET_CHECKPOINT, INCARNATION_FILE, PARTITION_METADATA
from kstore.log.partition.append import COORDINATOR
from kstore.log.storage.checkpoint_file import write_offsets
from kstore.log.storage.directory import format_partition_metadata
from kstore.model import TopicPartition, random_uuid, uuid_to_text
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Reassignments
from kstore.testing import EphemeralCluster
from tests.chaos.cluster import eventually
from tests.log.build import NOW, append, batch, marker, open_log
from tests.zk.zk_brokers import create_topic

COMPACT = {"cleanup_policy": "compact"}
TOPICS = {
    **{name: ([3, 1], {}) for name in ("plain", "open", "open.earlier", "aborted", "once.compacted", "again")},
    "table": ([3, 1], COMPACT),
    "ahead": ([3, 1], COMPACT),
    "moving": ([3], COMPACT),
    "__consumer_offsets": ([3, 1], {}),
    "sole": ([3], COMPACT),
    "moved": ([1, 2], {}),
}


@pytest.fixture(scope="module")
def cluster():
    """Broker 3 is stopped. The leaders of "ahead" and of the internal topic have no records."""
    with EphemeralCluster(3) as cluster:
        cluster.bootstrap = cluster.brokers[1]
        for name, (replicas, config) in TOPICS.items():
            create_topic([cluster], name, [replicas], **config)
        producer, errors = Producer({"bootstrap.servers": cluster.bootstrap}), []
        for name in 10 * [name for name in TOPICS if name not in ("ahead", "__consumer_offsets")]:
            producer.produce(name, "value", "key", on_delivery=lambda error, _: errors.append(error))
        assert (producer.flush(120), any(errors)) == (0, False)
        cluster.faults.stop_broker(3)
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        cluster.id = eventually(
            lambda: admin.list_topics(timeout=30), wanted=lambda found: 3 not in found.brokers
        ).cluster_id
        with Pool(cluster.bootstrap, 60) as pool:
            moved = Reassignments.ReassignablePartition(partition_index=0, replicas=[1])
            request = Reassignments(topics=[Reassignments.ReassignableTopic(name="moving", partitions=[moved])])
            pool.ask_controller(request, range(1), codes=lambda found: [found.error_code])
        eventually(lambda: admin.list_topics(timeout=30).topics["moving"].partitions[0].replicas[1:], wanted=bool)
        yield cluster


@pytest.fixture
def data(tmp_path, cluster):
    (data := tmp_path / "data").mkdir()
    write_meta_properties(str(data), MetaProperties(cluster.id, 3))
    for name in (*TOPICS, "deleted"):
        log = open_log(data / f"{name}-0")
        append(
            log, batch(producer_id=5, producer_epoch=0, base_sequence=0, transactional=name.startswith(("open", "ab")))
        )
        if name == "aborted":
            append(log, marker(5), origin=COORDINATOR)
        log.roll(now_ms=NOW)
        log.close()
    for name in ("open", "aborted"):
        for snapshot in (data / f"{name}-0").glob("*.snapshot"):
            snapshot.unlink()
    for name in ("plain", "orphan"):
        (data / f"{name}-0.{32 * '0'}-future").mkdir()
    (data / "again-0" / PARTITION_METADATA).write_bytes(format_partition_metadata(uuid_to_text(random_uuid())))
    write_offsets(str(data / CLEANER_OFFSET_CHECKPOINT), {TopicPartition("once.compacted", 0): 1})
    for name in (INCARNATION_FILE, CLEAN_SHUTDOWN_FILE):
        (data / name).touch()
    return data


@pytest.fixture
def run(kstore, cluster, data):
    config = data.with_name("server.properties")
    config.write_text(f"broker.id=3\nzookeeper.connect=127.0.0.1:1\nlog.dirs={data},{data}.emptied\n")
    words = "cluster", "after-snapshot", "--server-config", config, "-b", cluster.bootstrap
    return lambda *more, empty=f"{data}.emptied": kstore(*words, "--empty-dir", empty, *more)


def partitions(data, suffix="-0"):
    return {path.name.partition("-0")[0] for path in data.iterdir() if path.name.endswith(suffix)}


def test_only_sole_copies_and_plain_logs_are_continued(run, data):
    assert (run().status, partitions(data)) == (0, {*TOPICS, "deleted"})
    assert (data / INCARNATION_FILE).exists()
    for _ in range(2):
        assert (run("--execute").status, partitions(data)) == (0, {"plain", "sole", "moving"})
    assert partitions(data, "-stray") == {"again", "moved", "deleted", "ahead", "__consumer_offsets", "orphan"}
    assert not partitions(data, ("-future", "-delete", INCARNATION_FILE, CLEAN_SHUTDOWN_FILE))


@pytest.mark.parametrize(("cluster_id", "broker_id", "text"), [("other", 3, "to cluster other"), ("", 2, "registered")])
def test_directories_of_another_cluster_or_of_a_running_broker_are_refused(
    run, data, cluster, cluster_id, broker_id, text
):
    write_meta_properties(str(data), MetaProperties(cluster_id or cluster.id, broker_id))
    ran = run("--execute")
    assert (ran.status, text in ran.err, partitions(data)) == (1, True, {*TOPICS, "deleted"})


@pytest.mark.parametrize("has_mount_point", [False, True])
def test_directory_that_is_not_restored_is_refused(run, data, has_mount_point):
    if has_mount_point:
        data.with_suffix(".emptied").mkdir()
    ran = run("--execute", empty="another")
    assert (f"--empty-dir {data}.emptied" in ran.err, partitions(data)) == (True, {*TOPICS, "deleted"})


def test_topic_that_only_one_broker_misses_is_not_taken_for_deleted(run, data, monkeypatch):
    topic_ids = restored_broker._topic_ids
    monkeypatch.setattr(restored_broker, "_topic_ids", lambda pool, names: topic_ids(pool, names - {"sole"}))
    assert ("disagree" in run("--execute").err, partitions(data)) == (True, {*TOPICS, "deleted"})
