"""A cluster in this process whose brokers get the problems that the status and the console have to show."""

import random
from collections.abc import Callable

from kstore.clock import ManualClock
from kstore.cluster.controller.controller_decisions import ControllerDecisions
from kstore.log.storage.disk_space import DiskSpace
from kstore.replica.stalls import DiskState, LoopState
from kstore.server.access.actions import DESCRIBE_CLUSTER
from kstore.server.healing.workers import NotNowError
from kstore.server.metadata.contact import LostContact
from tests.damage.cluster import Cluster
from tests.damage.harm import FIELDS, batches_in, flip
from tests.log.build import batch

YEAR_MS = 365 * 86_400_000


def harm(cluster: Cluster, *nodes) -> None:
    for node in nodes:
        segment = cluster.segments(node)[0]
        flip(segment, batches_in(segment)[5].position + FIELDS["records"][-1])
    cluster.scrub(*nodes)


def lose_records(cluster, _monkeypatch):
    harm(cluster, *cluster.all)


def repair_records(cluster, _monkeypatch):
    harm(cluster, cluster.leader)


def delay_repair(cluster, monkeypatch):
    monkeypatch.setattr("kstore.server.healing.peer_replicas.PeerReplicas.read", _refuse)
    harm(cluster, cluster.leader)


async def _refuse(_peers, peer, *_):
    raise NotNowError(f"broker {peer} responds TOPIC_AUTHORIZATION_FAILED")


def fill_disk(cluster, monkeypatch):
    path = next(node for node in cluster.all if node is not cluster.leader).path
    monkeypatch.setattr(DiskSpace, "measure", lambda space, _reserve: space._path == path)


def hang_disk(cluster, _monkeypatch):
    """The fixtures have no watchdog, so this takes its place."""
    disk = DiskState()
    disk.on_probe_started()
    while not disk.is_stalled:
        disk.on_tick(LoopState(), has_waiters=True, is_needed=False)
    cluster.all[1].context.hung_disks.disks = {cluster.all[1].path: disk}


def hang_transaction(cluster, _monkeypatch):
    cluster.append([batch(1, producer_id=99, producer_epoch=0, base_sequence=0, transactional=True)])
    cluster.log(cluster.leader).producer_state.producers[99].last_timestamp -= 3_600_000


def delay_deletion(cluster, _monkeypatch):
    for node in cluster.all:
        first = cluster.log(node).segments.first
        cluster.log(node).opened_ms -= YEAR_MS
        first.was_loaded, first._rolling_timestamp = True, node.context.clock.now_ms() - YEAR_MS


def set_clock_ahead(cluster, monkeypatch):
    context = cluster.all[1].context
    monkeypatch.setattr(context, "clock", ManualClock(context.clock.now_ms() + 20 * 60_000))


def stop_broker(cluster, _monkeypatch):
    cluster.nodes.stop(next(node for node in cluster.all if node is not cluster.leader))


def lose_controller(cluster, monkeypatch):
    monkeypatch.setattr(cluster.all[1].context.backend.member, "is_registered", False)


def lose_leader(cluster, monkeypatch):
    lost = LostContact(1, "fetching from", 60, "the certificate has expired")
    monkeypatch.setattr(cluster.all[1].context.backend.member.fetchers, "lost_contacts", lambda: [lost])


def lose_zookeeper(cluster, monkeypatch):
    monkeypatch.setattr(cluster.all[1].context.backend.member.session, "state", "suspended")


def hold_deletion(cluster, monkeypatch):
    monkeypatch.setattr(ControllerDecisions, "awaited_by_deletions", lambda _: {"scratch": [9]})


def deny_describe(_cluster, monkeypatch):
    monkeypatch.setattr("kstore.server.access.authorizer.Authorizer.allows", _allows_all_but_the_cluster)


def _allows_all_but_the_cluster(_authorizer, _request, action, *_):
    return action is not DESCRIBE_CLUSTER


# Trouble -> the exit status, the state on the console, and words of both.
TROUBLES: dict[Callable, tuple[int, str, tuple[str, ...]]] = {
    lose_records: (5, "Records unreadable", ("Records lost", "orders-0, offset", "brokers 1, 2, 3", "log repair")),
    repair_records: (0, "Healthy", ("Records repaired", "orders-0, offset", "SMART")),
    delay_repair: (5, "Records unreadable", ("Repair running", "cannot be read", "TOPIC_AUTHORIZATION_FAILED")),
    fill_disk: (3, "Disk full", ("Disk full", "since 20", "Enlarge the disk")),
    hang_disk: (4, "Disk hangs", ("Disk hangs", "on broker 2", "since 20", "Do not restart")),
    hang_transaction: (0, "Transaction hangs", ("producer 99", "kstore transactions hanging orders")),
    delay_deletion: (0, "Deletion late", ("Deletion late", "orders-0 on brokers 1, 2, 3", "retention")),
    set_clock_ahead: (0, "Clocks differ", ("Clocks differ", "broker 2", "20 min ahead of broker", "NTP")),
    stop_broker: (3, "1 broker down or hung", ("down, or its disk hangs", "before you restart it")),
    lose_controller: (3, "No controller", ("No controller", "broker 2", "does not hear from its controller")),
    lose_leader: (3, "No contact", ("No contact", "broker 2", "from broker 1 fails: the certificate has expired")),
    lose_zookeeper: (3, "No ZooKeeper", ("No ZooKeeper", "broker 2", "No leader can be elected")),
    hold_deletion: (0, "Deletion waits", ("scratch", "its deletion waits for broker 9", "an empty log directory")),
    deny_describe: (0, "In sync, rest unknown", ("nknown", "lacks the permission Describe on the cluster")),
}


def troubled_cluster(directory) -> Cluster:
    cluster = Cluster(directory)
    cluster.write(random.Random(1))
    return cluster
