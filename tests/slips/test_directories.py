"""An operator slips with the files or the start of the broker that led last (rule complete-data).

In a cluster that broker returns before the only other one that has all records. It must lead if it has them too, and
must not lead otherwise.
"""

import shutil
import socket

import pytest

from tests.slips.cases import ALL, CLUSTERS, cases
from tests.slips.site import ALONE, KRAFT, ZOOKEEPER
from tests.slips.slips import DOUBTFUL, HARMLESS, LOSSES, damage_last_batch
from tests.zk.zk_brokers import partition_of, wait_for_leader

# --- slips with the start, after which the data is complete ---


def port_taken(site):
    with socket.create_server(("127.0.0.1", site.victim.port)):
        site.victim.spawn_only()
        assert site.victim.wait_for_end() == 1


def key_store_missing(site):
    secured = {"listeners": f"SSL://{site.victim.bootstrap}", "inter.broker.listener.name": "SSL"}
    secured |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(site.partition / "none.pem")}
    before, site.victim.overrides = site.victim.overrides, site.victim.overrides | secured
    assert not site.victim.tries_to_start()
    site.victim.overrides = before


def not_mounted(site):
    """Only a broker under controllers refuses such a start. The others fail because of their port."""
    disk = site.partition.parent
    disk.rename(away := disk.with_name("unmounted"))
    disk.mkdir()
    if site.kind == KRAFT:
        assert not site.victim.tries_to_start()
    else:
        port_taken(site)
    shutil.rmtree(disk)
    away.rename(disk)


def swap(one, other):
    one.rename(between := one.with_name("between"))
    other.rename(one)
    between.rename(other)


def swapped_with_another_brokers(site):
    disks = site.victim.disks[0], site.brokers[1].disks[0]
    swap(*disks)
    assert not site.victim.tries_to_start()
    assert "belongs to node" in site.victim.log_tail(1)
    swap(*disks)


def failed_start_and_reboot(site):
    """The start fails after it has removed Kafka's mark of a clean shutdown."""
    twin = site.victim.partition_directory(site.topic, 1).parent / site.partition.name
    topic_id = site.partition / "partition.metadata"
    twin.mkdir()
    shutil.copy(topic_id, twin)
    (twin / "x.log").touch()
    assert not site.victim.tries_to_start()
    assert "lies in two directories" in site.victim.log_tail(1)
    shutil.rmtree(twin)
    site.victim.reboot()


def move_by_hand(site):
    (other,) = set(site.victim.disks) - {site.partition.parent}
    shutil.move(site.partition, other)


KEEPING = {
    "partition moved": move_by_hand,
    "nothing": lambda site: None,
    "reboot": lambda site: site.victim.reboot(),
    "port taken": port_taken,
    "key store missing": key_store_missing,
    "not mounted": not_mounted,
    "disks swapped": lambda site: swap(*site.victim.disks),
    "failed start and reboot": failed_start_and_reboot,
} | {name: lambda site, slip=slip: slip(site.partition) for name, slip in HARMLESS.items()}

# --- slips after which records are missing ---


def taken_out_of_log_dirs(site):
    (other,) = set(site.victim.disks) - {site.partition.parent}
    site.victim.overrides["log.dirs"] = str(other)
    shutil.rmtree(site.partition)


def moved_in_part(site):
    move_by_hand(site)
    LOSSES["last segment removed with its indexes"](site.partition)


LOSING = {"taken out of log.dirs": taken_out_of_log_dirs, "partition moved in part": moved_in_part} | {
    name: lambda site, slip=slip: slip(site.partition) for name, slip in LOSSES.items()
}


def assert_leads_at_once(site):
    wait_for_leader([site.victim], site.topic, site.victim.id)
    for broker in site.brokers[1:]:
        broker.start(90)
    site.assert_all_replicas_have_all_records()


def assert_others_repair_it(site):
    """The victim runs, unless it has refused to start."""
    victim, complete, behind = site.brokers
    behind.start(90)
    if victim.is_running:
        site.wait_until_known(victim)
        assert partition_of([victim], site.topic).leader == -1
    complete.start(90)
    if not victim.is_running:
        wait_for_leader([complete], site.topic, complete.id)
        victim.start(90)
    site.assert_all_replicas_have_all_records()


@pytest.mark.extended
@cases(ALL, KEEPING, short=[(ZOOKEEPER, "failed start and reboot")])
def test_complete_replica_leads_again(site, name):
    site.stop_at_the_worst_moment()
    KEEPING[name](site)
    site.victim.start(90)
    assert_leads_at_once(site)


@cases(CLUSTERS, ["swapped with another broker's"])
def test_directory_of_another_broker_is_refused_and_costs_nothing(site, name):
    site.stop_at_the_worst_moment()
    swapped_with_another_brokers(site)
    site.victim.start(90)
    assert_leads_at_once(site)


@cases(ALL, ["kill -9"])
def test_killed_replica_leads_again(site, name):
    site.stop_at_the_worst_moment(is_killed=True)
    site.victim.start(90)
    assert_leads_at_once(site)


@cases(ALL, ["stopped", "killed"])
def test_start_that_is_killed_at_each_step_keeps_the_proof(site, name):
    site.stop_at_the_worst_moment(is_killed=name == "killed")
    site.victim.start_after_kills_at_each_step()
    assert_leads_at_once(site)


@pytest.mark.extended
@cases(CLUSTERS, LOSING, short=[(KRAFT, "last segment cut")])
def test_replica_that_has_lost_records_does_not_lead(site, name):
    site.stop_at_the_worst_moment()
    LOSING[name](site)
    site.victim.tries_to_start()
    assert_others_repair_it(site)


@cases(
    CLUSTERS,
    [
        "partition removed",
        "first segment removed with its indexes",
        "middle segment removed",
        "last segment removed",
        "directory emptied",
    ],
)
def test_killed_replica_that_has_lost_records_does_not_lead(site, name):
    site.stop_at_the_worst_moment(is_killed=True)
    LOSING[name](site)
    site.victim.tries_to_start()
    assert_others_repair_it(site)


@cases(CLUSTERS, ["last batch damaged"])
def test_killed_replica_whose_start_cuts_a_damaged_batch_does_not_lead(site, name):
    site.stop_at_the_worst_moment(is_killed=True)
    damage_last_batch(site.partition)
    site.victim.start(90)
    assert_others_repair_it(site)


@cases(CLUSTERS, ["partition removed", "middle segment removed", "last segment cut", "last segment emptied"])
def test_start_that_is_killed_at_each_step_forgets_no_loss(site, name):
    site.stop_at_the_worst_moment()
    LOSING[name](site)
    site.victim.start_after_kills_at_each_step()
    assert_others_repair_it(site)


@cases(CLUSTERS, ["crash of the machine", "older copy"])
def test_directory_that_looks_whole_does_not_lead(site, name):
    """All files agree with each other, but they are those of an earlier moment."""
    victim = site.victim
    site.create_topic()
    site.write(25)
    victim.stop()
    copies = [shutil.copytree(disk, f"{disk}.copy") for disk in victim.disks]
    victim.start(90)
    site.assert_all_replicas_have_all_records()
    site.stop_others_after_more_records()
    victim.kill()
    for disk, copy in zip(victim.disks, copies, strict=True):
        if name == "crash of the machine":
            (disk.with_name(f"{disk.name}.copy") / ".kafka_cleanshutdown").unlink()
            shutil.copy(disk / ".kstore_incarnation", copy)
            shutil.copy(disk / ".kstore_stamp", copy)
        swap(disk, disk.with_name(f"{disk.name}.copy"))
    if name == "crash of the machine":
        victim.reboot()
    else:
        assert not victim.tries_to_start()
        assert "after-snapshot" in victim.log_tail(1)
        for disk in victim.disks:
            (disk / ".kstore_stamp").unlink()
    victim.start(90)
    assert_others_repair_it(site)


@cases(CLUSTERS, DOUBTFUL)
def test_no_record_is_lost_in_doubt(site, name):
    site.stop_at_the_worst_moment()
    DOUBTFUL[name](site.partition)
    for broker in (site.victim, *reversed(site.brokers[1:])):
        broker.start(90)
    site.assert_all_replicas_have_all_records()


@cases([ALONE], DOUBTFUL)
def test_broker_on_its_own_serves_what_it_has(site, name):
    site.stop_at_the_worst_moment()
    DOUBTFUL[name](site.partition)
    site.victim.start(90)
    site.assert_all_replicas_have_all_records()


@pytest.mark.extended
@cases([ALONE], LOSING, short=[(ALONE, "taken out of log.dirs"), (ALONE, "last segment emptied")])
def test_broker_on_its_own_logs_a_loss(site, name):
    site.stop_at_the_worst_moment()
    LOSING[name](site)
    site.victim.start(90)
    lines = [line for line in site.victim.log_text().splitlines() if f"{site.topic}-0" in line]
    assert any("records are lost" in line for line in lines), lines
