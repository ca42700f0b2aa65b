"""The recovery procedures of the manual, with compacted, transactional and tiered topics (`history.py`)."""

import json
import shutil
import signal
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from confluent_kafka.admin import AdminClient

from tests.chaos.cluster import eventually
from tests.chaos.disk import CLUSTER_FILE_SYSTEM, fill, small_disk, why_no_small_disk
from tests.cli.run import Kstore
from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.judge.tiered_kafka import ENABLED, kstore_settings
from tests.slips.cases import ALL, CLUSTERS, cases
from tests.slips.history import DELETED, History
from tests.slips.site import ALONE, ZOOKEEPER, Broker
from tests.slips.slips import segments
from tests.zk.admin_requests import znodes
from tests.zk.zk_brokers import bootstrap, create_topic, log_bytes, partition_of, wait_for_isr


@pytest.fixture
def kstore(capfd):
    return Kstore(capfd)


@pytest.fixture
def quorum(tmp_path):
    """A shared one would keep the internal topics of another test's brokers."""
    with Quorum(KAFKA_4, tmp_path / "controllers", overrides=ENABLED) as started:
        yield started


@pytest.fixture
def more_settings(kind, tmp_path):
    copies = "1" if kind == ALONE else "3"
    factors = dict.fromkeys(("offsets.topic.replication.factor", "transaction.state.log.replication.factor"), copies)
    return factors | kstore_settings(tmp_path / "store") | {"log.cleaner.backoff.ms": "100"}


def snapshot(broker):
    broker.signal(signal.SIGSTOP)
    for disk in broker.disks:
        shutil.copytree(disk, disk.with_suffix(".snapshot"))
    broker.signal(signal.SIGCONT)


def restore(broker):
    for disk in broker.disks:
        shutil.rmtree(disk)
        disk.with_suffix(".snapshot").rename(disk)


def server_config(broker):
    path = broker.log_file.with_name("operator.properties")
    path.parent.mkdir(exist_ok=True)
    settings = {"listeners": f"PLAINTEXT://{broker.bootstrap}", "log.dirs": broker.log_directory, **broker.overrides}
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def after_snapshot(site, kstore, *options):
    admin = AdminClient({"bootstrap.servers": bootstrap(site.running)})
    eventually(lambda: admin.list_topics(timeout=10).brokers, wanted=lambda ids: site.victim.id not in ids)
    words = "--server-config", server_config(site.victim), "-b", bootstrap(site.running)
    return kstore("cluster", "after-snapshot", *words, *options)


def let_victim_lead(history, kstore):
    site = history.site

    def elect():
        kstore("topics", "elect", "preferred", "-b", bootstrap(site.running))
        return {partition_of(site.running, topic).leader for topic in history.topics}

    history.wait_until_in_sync()
    eventually(elect, wanted={site.victim.id}.__eq__)


def damage(broker, topic, text):
    """Changes one bit of the first record with this text."""
    path = next(each for each in segments(broker.partition_directory(topic)) if text in each.read_bytes())
    content = bytearray(path.read_bytes())
    content[content.index(text)] ^= 1
    path.write_bytes(content)


# --- one broker of a cluster, which is stopped ---


def restore_snapshot(history, kstore):
    restore(history.site.victim)
    ran = after_snapshot(history.site, kstore, "--execute")
    assert ran.status == 0, ran.err
    assert all(f"it is {kind}" in ran.out for kind in ("compacted", "transactional", "internal"))


def replace_machine(history, kstore):
    shutil.rmtree(history.site.victim.disks[0].parent)


def replace_disk(history, kstore):
    for disk in {history.site.victim.partition_directory(topic).parent for topic in (history.table, history.tiered)}:
        shutil.rmtree(disk)
        disk.mkdir()


def remove_partitions(history, kstore):
    for topic in history.topics:
        shutil.rmtree(history.site.victim.partition_directory(topic))


def let_replicas_repair(history, kstore):
    damage(history.site.victim, history.table, b"kept")


IN_CLUSTER = {
    each.__name__: each
    for each in (restore_snapshot, replace_machine, replace_disk, remove_partitions, let_replicas_repair)
}


@cases(CLUSTERS, IN_CLUSTER)
def test_recovered_broker_serves_no_deleted_key_and_no_aborted_record(site, kstore, name):
    history = History(site)
    history.write_first_part()
    snapshot(site.victim)
    history.write_second_part()
    history.wait_until_compacted()
    site.victim.stop()
    IN_CLUSTER[name](history, kstore)
    site.victim.start(90)
    let_victim_lead(history, kstore)
    history.assert_served_as_in_model()


@cases(CLUSTERS, ["start again", "move away and back"])
def test_broker_that_was_down_serves_no_deleted_key_and_no_aborted_record(site, kstore, name):
    def move(brokers):
        ids = ",".join(str(each.id) for each in brokers)
        words = "--brokers", ids, "--copies", len(brokers), "--execute", "--wait", 60, "-b", bootstrap(site.running)
        assert kstore("topics", "reassign", *history.topics, *words).status == 0

    history = History(site)
    history.write_first_part()
    site.victim.stop()
    history.write_second_part()
    if name == "move away and back":
        move(site.running)
        history.wait_until_compacted()
    site.start()
    if name == "move away and back":
        move(site.brokers)
    history.wait_until_in_sync()
    history.wait_until_compacted()
    history.assert_served_as_in_model()


@cases([ZOOKEEPER], ["unclean election"])
def test_unclean_election_returns_to_the_state_of_the_elected_replicas(site, kstore, name):
    """Both other machines are lost, with the changes that only they had."""
    history, victim = History(site), site.victim
    first_part = history.write_first_part()
    admin = AdminClient({"bootstrap.servers": victim.bootstrap})
    topics = list(admin.list_topics(timeout=10).topics)
    victim.stop()
    history.write_second_part()
    for broker in site.running:
        broker.stop()
        shutil.rmtree(broker.disks[0].parent)
    victim.start(90)
    eventually(lambda: kstore("topics", "elect", "unclean", *topics, "-b", victim.bootstrap).status, wanted=(0).__eq__)
    site.start()
    history.go_back_to(first_part)
    history.wait_until_in_sync()
    history.assert_served_as_in_model()


@pytest.mark.skipif(why_no_small_disk() is not None, reason=str(why_no_small_disk()))
@cases([ZOOKEEPER], ["full disk"])
def test_broker_whose_disk_was_full_serves_no_deleted_key_and_no_aborted_record(site, kstore, name):
    victim = site.victim
    victim.stop()
    with small_disk(disk := victim.disks[0], 24, CLUSTER_FILE_SYSTEM), ExitStack() as running:
        running.callback(victim.kill)
        victim.overrides["log.dirs"] = str(disk)
        site.start()
        history = History(site)
        history.write_first_part()
        fill(disk / "filler")
        wait_for_isr(site.running, history.table, {each.id for each in site.brokers[1:]})
        history.write_second_part()
        (disk / "filler").unlink()
        let_victim_lead(history, kstore)
        history.wait_until_compacted()
        history.assert_served_as_in_model()


@cases(CLUSTERS, ["topics"])
def test_snapshot_keeps_sole_copies_and_sets_outdated_topics_aside(site, kstore, name):
    victim, second, _ = site.brokers
    names = _, leaderless, again, gone = [f"{site.topic}.{each}" for each in ("sole", "two", "again", "gone")]
    everywhere = [each.id for each in site.brokers]
    site.create_topic()
    site.write(20)
    for topic, replicas in zip(names, ([victim.id], [victim.id, second.id], everywhere, everywhere), strict=True):
        create_topic(site.running, topic, [replicas], cleanup_policy="compact")
        eventually(lambda topic=topic: list(victim.partition_directory(topic).glob("partition.metadata")), wanted=bool)
    snapshot(victim)
    site.write(20)
    admin = AdminClient({"bootstrap.servers": bootstrap(site.running)})
    for deletion in admin.delete_topics([again, gone], operation_timeout=30).values():
        deletion.result(60)
    eventually(
        lambda: kstore("topics", "create", again, "--replicas", 3, "-b", victim.bootstrap).status, wanted=(0).__eq__
    )
    assert "stop the broker first" in kstore("cluster", "after-snapshot", "--server-config", server_config(victim)).err
    second.stop()
    victim.stop()
    restore(victim)

    def files():
        return sorted(path for disk in victim.disks for path in disk.rglob("*"))

    before, kept = files(), log_bytes(victim, site.topic)
    refused = after_snapshot(site, kstore, "--execute")
    assert (refused.status, f"{leaderless}-0 is compacted and has no leader" in refused.err) == (1, True)
    assert (after_snapshot(site, kstore, "--keep-leaderless").status, files()) == (0, before)
    assert after_snapshot(site, kstore, "--keep-leaderless", "--execute").status == 0
    assert [victim.partition_directory(topic).exists() for topic in names] == [True, True, False, False]
    assert sum(path.name.endswith("-stray") for path in files()) == 2
    assert log_bytes(victim, site.topic) == kept
    assert not [path for path in files() if path.name in (".kstore_incarnation", ".kafka_cleanshutdown")]
    second.start(90)
    victim.start(90)
    wait_for_isr(site.brokers, again, set(everywhere))
    site.assert_all_replicas_have_all_records()


@cases([ZOOKEEPER], ["zookeeper's data"])
def test_restored_zookeeper_changes_no_record(site, kstore, name, empty_zookeeper):
    history = History(site)
    history.write_first_part()
    with znodes(empty_zookeeper) as client:
        backup = lasting_znodes(client)
        site.victim.stop()
        history.write_second_part()
        for broker in site.running:
            broker.stop()
        for path, content in backup.items():
            client.set(path, content)
    assert kstore("cluster", "after-restore", "--server-config", server_config(site.victim)).status == 0
    site.start()
    let_victim_lead(history, kstore)
    history.wait_until_compacted()
    history.assert_served_as_in_model()


def lasting_znodes(client, path=""):
    found = {}
    for child in (f"{path}/{name}" for name in client.get_children(path or "/") if name != "zookeeper"):
        content, status = client.get(child)
        if not status.ephemeralOwner:
            found |= {child: content or b""} | lasting_znodes(client, child)
    return found


@cases([ZOOKEEPER], ["archive"])
def test_records_that_are_damaged_on_all_replicas_return_from_the_archive(site, kstore, name, tmp_path):
    assert kstore("remote", "init", (tmp_path / "store").as_uri(), "-b", site.victim.bootstrap).status == 0
    site.create_topic(remote_storage_enable="true")
    site.write(40)

    def archived_bytes():
        return kstore("cluster", "status", "--json", "-b", site.victim.bootstrap).rows[0]["tiered_topics"][0][
            "archived"
        ]

    eventually(archived_bytes, wanted=bool)
    intact = log_bytes(site.victim, site.topic)
    for broker in site.brokers:
        damage(broker, site.topic, site.acknowledged[1])
    for broker in site.brokers:
        broker.signal(signal.SIGUSR1)
    eventually(lambda: {log_bytes(each, site.topic) for each in site.brokers}, wanted={intact}.__eq__, timeout=60)
    site.assert_all_replicas_have_all_records()


# --- moves ---


def move_between_log_directories(history, kstore, tmp_path):
    site, partitions = history.site, []
    for topic in history.topics:
        targets = [
            next(disk for disk in each.disks if disk != each.partition_directory(topic).parent) for each in site.brokers
        ]
        replicas = [each.id for each in site.brokers]
        partitions.append({"topic": topic, "partition": 0, "replicas": replicas, "log_dirs": list(map(str, targets))})
    (plan := tmp_path / "plan.json").write_text(json.dumps({"version": 1, "partitions": partitions}))
    before = site.victim.partition_directory(history.tiered)
    ran = kstore("topics", "reassign", "--file", plan, "--execute", "--wait", 60, "-b", bootstrap(site.running))
    assert (ran.status, before.exists()) == (0, False), ran


def move_store(history, kstore, tmp_path):
    """The brokers lose the old store, and get the new address in a rolling restart."""
    site, new = history.site, tmp_path / "new-store"
    shutil.copytree((tmp_path / "store").rename(tmp_path / "old-store"), new)
    assert kstore("log", "verify", new.as_uri()).status == 0
    for broker in site.brokers:
        assert kstore("cluster", "status", "--wait", 60, "-b", bootstrap(site.running)).status == 0
        broker.stop()
        broker.overrides |= kstore_settings(new)
        broker.start(90)


MOVES = {each.__name__: each for each in (move_between_log_directories, move_store)}


@cases(ALL, MOVES)
def test_move_changes_no_record(site, kstore, name, tmp_path):
    history = History(site)
    history.write_first_part()
    MOVES[name](history, kstore, tmp_path)
    history.write_second_part()
    history.assert_served_as_in_model()


@cases(CLUSTERS, ["drain"])
def test_new_broker_takes_over_from_a_drained_one(site, kstore, name, tmp_path):
    history, old, number = History(site), site.victim, site.brokers[-1].id + 1
    history.write_first_part()
    ids = {key: str(number) for key in ("broker.id", "node.id") if key in old.overrides}
    site.brokers.append(Broker(tmp_path, number, old.overrides | ids))
    site.start()
    for words in (("rebalance",), ("drain", old.id)):
        ran = kstore("cluster", *words, "--execute", "-b", bootstrap(site.running))
        assert ran.status == 0, ran
    old.stop()
    site.brokers.remove(old)
    history.wait_until_in_sync()
    history.write_second_part()
    history.assert_served_as_in_model()


# --- a standalone broker, which is stopped ---


def restore_backup(history, kstore, backup):
    broker = history.site.victim
    shutil.rmtree(broker.disks[0].parent)
    shutil.copytree(backup.path, broker.disks[0])
    del broker.overrides["metadata.log.dir"]
    ran = kstore("remote", "adopt", "--server-config", server_config(broker))
    assert ran.status == 0, ran.err
    history.go_back_to(backup.model)


def restore_metadata_log(history, kstore, backup):
    shutil.rmtree(target := f"{history.site.victim.overrides['metadata.log.dir']}/__cluster_metadata-0")
    shutil.copytree(backup.path / "__cluster_metadata-0", target)


def repair(history, kstore, topic, *options):
    return kstore("log", "repair", history.site.victim.partition_directory(topic), *options, "--execute")


def repair_from_backup(history, kstore, backup):
    damage(history.site.victim, history.events, b"aborted")
    assert repair(history, kstore, history.events, "--from", backup.path / f"{history.events}-0").status == 0


def rebuild_transaction_index(history, kstore, backup):
    (index,) = history.site.victim.partition_directory(history.events).glob("*.txnindex")
    index.write_bytes(b"\xff" * 35)
    assert repair(history, kstore, history.events).status == 0


def give_up_after_an_outdated_backup(history, kstore, backup):
    """The batch in the backup still has the deleted key."""
    damage(history.site.victim, history.table, b"kept")
    from_backup = "--from", backup.path / f"{history.table}-0"
    assert repair(history, kstore, history.table, *from_backup).status == 1
    assert repair(history, kstore, history.table, *from_backup, "--give-up").status == 0
    del history.model.table[b"kept"]


def lose_segment_of_which_the_backup_is_outdated(history, kstore, backup):
    partition = history.site.victim.partition_directory(history.table)
    lost = next(each for each in segments(partition) if b"kept" in each.read_bytes())
    shutil.move(lost, spare := backup.path.with_name("segment"))
    repair(history, kstore, history.table, "--from", backup.path / partition.name)
    assert DELETED not in log_bytes(history.site.victim, history.table)
    shutil.move(spare, lost)


def delete_damaged_files(pattern):
    """`kstore log verify` says which file to delete."""

    def procedure(history, kstore, backup):
        disks = history.site.victim.disks
        paths = [path for disk in disks for path in disk.rglob(pattern) if path.stat().st_size]
        for path in paths:
            path.write_bytes(b"\xff" * 35)
        findings = kstore("log", "verify", *disks, "--json").rows_of("finding")
        to_delete = {row["file"] for row in findings if "while no broker is running" in row["message"]}
        assert to_delete == set(map(str, paths)) != set()
        for path in paths:
            path.unlink()

    return procedure


STANDALONE = {
    each.__name__: each
    for each in (
        restore_backup,
        restore_metadata_log,
        repair_from_backup,
        rebuild_transaction_index,
        give_up_after_an_outdated_backup,
        lose_segment_of_which_the_backup_is_outdated,
    )
} | {each: delete_damaged_files(each) for each in ("*.snapshot", "*-checkpoint")}


@cases([ALONE], STANDALONE)
def test_recovered_standalone_broker_serves_no_deleted_key_and_no_aborted_record(site, kstore, name, tmp_path):
    history, broker = History(site), site.victim
    backup = SimpleNamespace(model=history.write_first_part(), path=tmp_path / "backup")
    assert kstore("log", "backup", *broker.disks, broker.overrides["metadata.log.dir"], backup.path).status == 0
    history.write_second_part()
    history.wait_until_compacted()
    broker.stop()
    STANDALONE[name](history, kstore, backup)
    broker.start(90)
    history.assert_served_as_in_model()
