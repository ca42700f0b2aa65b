"""A topic is deleted and created again while a broker is away, and a key is changed before a restart."""

import shutil
import time

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.chaos.cluster import eventually
from tests.slips.cases import ALL, cases
from tests.slips.site import ALONE, KRAFT, ZOOKEEPER
from tests.slips.slips import DOUBTFUL, overwrite
from tests.zk.zk_brokers import bootstrap, consumed, create_topic


def leave_copy(partition):
    """The directory of a move to the other log directory that has not finished."""
    other = partition.parent.with_name("disk-b" if partition.parent.name == "disk-a" else "disk-a")
    shutil.copytree(partition, other / f"{partition.name}.{'0' * 32}-future")


LEFT_BEHIND = {
    "its log": lambda partition: None,
    "a log without an id": DOUBTFUL["topic id removed"],
    "a damaged log": overwrite("partition.metadata"),
    "an offline log": lambda partition: (partition / "x.log").touch(),
    "an unfinished copy": leave_copy,
}


def delete_topic(site):
    admin = AdminClient({"bootstrap.servers": bootstrap(site.running)})
    admin.delete_topics([site.topic], operation_timeout=0 if site.kind == ZOOKEEPER else 30)[site.topic].result(30)


def create_again(site):
    def is_created():
        try:
            site.create_topic()
        except KafkaException:  # The deletion has not finished.
            return False
        return True

    eventually(is_created, wanted=bool)


def assert_only_new_records(site):
    site.assert_all_replicas_have_all_records()
    assert sorted(site.acknowledged) == list(range(len(site.acknowledged)))
    assert not [each for disk in site.victim.disks for each in disk.glob("*-future")]


def replace_topic_while_away(site, name, *, new_records):
    """With ZooKeeper the deletion waits for that broker, and a broker on its own cannot miss it."""
    site.victim.stop()
    LEFT_BEHIND[name](site.partition)
    if site.kind == ALONE:
        site.victim.start(90)
    delete_topic(site)
    if site.kind == ZOOKEEPER:
        site.victim.start(90)
    create_again(site)
    site.write(new_records)
    if site.kind == KRAFT:
        site.victim.start(90)
    assert_only_new_records(site)


@cases(ALL, LEFT_BEHIND, short=[(ALONE, "a damaged log")])
def test_new_topic_inherits_nothing_from_a_leader_that_was_away(site, name):
    site.create_topic()
    site.write(20)
    replace_topic_while_away(site, name, new_records=30)


@cases([KRAFT], ["a log without an id", "an unfinished copy"])
def test_new_topic_inherits_nothing_from_a_follower_that_was_away(site, name):
    site.create_topic()
    site.write(20)
    site.victim = site.brokers[2]
    site.victim.kill()
    LEFT_BEHIND[name](site.partition)
    delete_topic(site)
    create_again(site)
    site.write(30)
    site.victim.start(90)
    assert_only_new_records(site)


@cases([KRAFT], ["created"])
def test_topic_that_was_created_meanwhile_is_no_loss(site, name):
    away = site.brokers[2]
    away.stop()
    site.create_topic()
    away.start(90)
    assert "previous_epoch=-1" not in away.log_text().rpartition("registered")[2]


def alter(site, name, values):
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in values.items()]
    admin = AdminClient({"bootstrap.servers": site.victim.bootstrap})
    (future,) = admin.incremental_alter_configs([ConfigResource("broker", name, incremental_configs=entries)]).values()
    future.result(30)


@cases(ALL, ["cleaner and retention"], short=[(ALONE, "cleaner and retention")])
def test_changed_keys_hold_after_a_restart_with_a_file_that_contradicts_one(site, name):
    victim, month_ago_ms = site.victim, int(time.time() - 30 * 86400) * 1000
    stored = {"log.retention.ms": "-1", "log.cleaner.backoff.ms": "100", "log.cleaner.threads": "2"}
    alter(site, str(victim.id), stored)
    victim.stop()
    victim.overrides |= {"log.cleaner.backoff.ms": "600000", "log.cleaner.dedupe.buffer.size": "1500000"}
    victim.overrides |= {"log.retention.check.interval.ms": "100"}
    victim.start(90)
    kept, expiring, compacted = (f"{site.topic}-{each}" for each in ("kept", "expiring", "compacted"))
    configs = {kept: {}, expiring: {"retention_ms": "1"}, compacted: {"cleanup_policy": "compact"}}
    producer = Producer({"bootstrap.servers": victim.bootstrap, "batch.num.messages": 1})
    for topic, config in configs.items():
        create_topic([victim], topic, [[victim.id]], **config)
        for _ in range(40):
            producer.produce(topic, bytes(100), b"key", timestamp=month_ago_ms)
        assert not producer.flush(30)
    first = victim.partition_directory(expiring) / f"{0:020}.log"
    eventually(first.exists, wanted=lambda found: not found, what="retention has run")
    assert len(consumed([victim], kept, 40, timeout=10)) == 40
    eventually(lambda: min(consumed([victim], compacted, 1)), wanted=bool, what="the cleaner has run")
