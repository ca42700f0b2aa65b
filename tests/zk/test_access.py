"""ACLs and users in ZooKeeper reach every broker, also after lost notifications and beside damaged znodes."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from kstore.cli.main import main
from kstore.cluster.zk.registries.acl_znodes import acls_json
from kstore.errors import CorruptMetadataError
from kstore.model import BEYOND_LOG_END
from kstore.replica.partition import DEBUGGING_CONSUMER
from kstore.server.backends.zookeeper.registries.change_listener import ChangeListener
from tests.chaos.cluster import eventually
from tests.fix_broker import batch
from tests.judge.java import free_port
from tests.server.access.requests import ask, error_codes
from tests.server.access.scene import acl, create_acls, delete_acls, log_in, settings, stored_acls, until_success

pytestmark = pytest.mark.kafka

READ = acl("alice", "Read Topic orders")


@pytest.fixture
def connect(zookeeper, tmp_path):
    return f"{zookeeper.connect}/{tmp_path.name}"


@pytest.fixture
def start(start_broker, connect, tmp_path):
    def start(number):
        member = {"broker.id": str(number), "zookeeper.connect": connect, "controlled.shutdown.enable": "false"}
        return start_broker(
            tmp_path / str(number), overrides=settings(free_port(), free_port(), ["alice"], in_cluster=True) | member
        )

    return start


@pytest.fixture
def znodes(connect):
    address, _, chroot = connect.partition("/")
    client = KazooClient(address)
    client.start(60)
    client.chroot = client.create(f"/{chroot}")
    yield client
    client.stop()
    client.close()


def wait_for_acls(client, expected):
    eventually(lambda: stored_acls(client), wanted=lambda found: found == expected)


def test_acls_of_one_broker_reach_the_other(start):
    one, two = start(1).connect(), start(2).connect()
    acls = {READ, acl("alice", "!Write TransactionalId a:b... 10.0.0.1")}
    assert create_acls(one, [*acls, acl("alice", "Read Group a/b"), acl("alice", "Read Group ..")]) == [0, 0, 42, 42]
    assert stored_acls(one) == acls
    wait_for_acls(two, acls)
    delete_acls(two)
    wait_for_acls(one, set())


def test_acl_changes_during_a_lost_connection_are_read_without_their_notification(start, znodes, monkeypatch):
    monkeypatch.setattr(ChangeListener, "_interval_s", 3600)  # The periodic reread would find them too.
    broker = start(1)
    admin = broker.connect()
    create_acls(admin, [acl("alice", "Read Topic old")])
    broker.app.context.backend.member.session._client._connection._socket.shutdown(2)
    change = znodes.transaction()
    change.delete("/kafka-acl/Topic/old")
    change.create("/kafka-acl/Topic/orders", acls_json([READ]))
    change.create("/kafka-acl-changes/acl_changes_deleted", b"TOPIC:orders")
    change.delete("/kafka-acl-changes/acl_changes_deleted")
    change.commit()
    wait_for_acls(admin, {READ})


def test_damaged_acls_stay_in_force_and_stop_a_start(start, znodes):
    admin = start(1).connect()
    create_acls(admin, [READ])
    znodes.set("/kafka-acl/Topic/orders", b"{")
    for notification in (b"\xff", b"TOPIC:orders"):
        znodes.create("/kafka-acl-changes/acl_changes_", notification, sequence=True)
    other = acl("alice", "Read Topic other")
    assert create_acls(admin, [other]) == [0]
    assert stored_acls(admin) == {READ, other}
    with pytest.raises(CorruptMetadataError, match="/kafka-acl/Topic/orders"):
        start(2)


def test_users_reach_every_broker_and_keep_their_quotas(start, znodes, connect):
    path, quota = "/config/users/a%2Fb%20%7E", {"producer_byte_rate": "1000"}
    znodes.create(path, json.dumps({"version": 1, "config": quota}).encode(), makepath=True)
    assert main(["users", "add", "a/b ~", "--password", "secret", "--zookeeper", connect]) == 0
    one, two = start(1), start(2)
    assert two.app.context.users.credential("a/b ~", "SCRAM-SHA-512").iterations == 4096
    ask(one.connect(), "AlterUserScramCredentials", 0, deletions=[{"name": "a/b ~", "mechanism": 2}])
    two.wait_for(lambda app: app.context.users.credential("a/b ~", "SCRAM-SHA-512") is None)
    assert json.loads(znodes.get(path)[0])["config"] == quota


def test_cluster_action_is_enough_to_compare_logs_but_not_to_consume(start):
    broker = start(1)
    admin = broker.connect()
    until_success(admin, "Metadata", 12, topics=[{"name": "orders"}])
    eventually(lambda: admin.produce("orders", batch(b"v")).error_code, wanted=lambda code: code == 0)
    latest = [{"name": "orders", "partitions": [{"timestamp": -1}]}]
    with log_in(broker.app.listeners.endpoints[1].port, "alice") as controller:

        def codes():
            return (
                *error_codes(ask(controller, "ListOffsets", 7, replica_id=DEBUGGING_CONSUMER, topics=latest)),
                *error_codes(ask(controller, "ListOffsets", 7, replica_id=2, topics=latest)),
                controller.fetch("orders", BEYOND_LOG_END, last_fetched_epoch=0).error_code,
                controller.fetch("orders", 0).error_code,
            )

        assert codes() == (29, 29, 29, 29)
        create_acls(admin, [acl("alice", "ClusterAction Cluster kafka-cluster")])
        assert codes() == (0, 0, 0, 29)


def test_unreadable_user_stops_no_other_and_reads_add_no_watchers(start, znodes):
    znodes.ensure_path("/config/users")
    znodes.create("/config/users/hidden", acl=[make_digest_acl("other", "password", all=True)])
    broker = start(1)
    admin = broker.connect()
    watchers = broker.app.context.backend.member.session._client._child_watchers
    for _ in range(20):
        assert ask(admin, "DescribeUserScramCredentials", 0).error_code == 0
    assert max(map(len, list(watchers.values()))) < 10


def test_concurrent_changes_of_one_resource_are_all_kept_up_to_the_size_of_a_znode(start):
    clients = [start(number).connect() for number in (1, 2)]
    acls = [[acl(f"{side}{number}", "Read Topic orders") for number in range(10)] for side in "ab"]
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda client, own: [create_acls(client, [each]) for each in own], clients, acls))
    assert set(create_acls(clients[0], [acl(f"{number:30000}", "Read Topic orders") for number in range(40)])) == {42}
    wait_for_acls(clients[0], {*acls[0], *acls[1]})
