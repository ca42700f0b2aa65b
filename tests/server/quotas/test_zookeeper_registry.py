"""Quotas in a cluster, on the znodes in memory. tests/zk/test_quotas.py has a real ZooKeeper and Kafka."""

import json
from collections.abc import Iterator

import pytest

from kstore.cli.main import main
from kstore.cluster.zk import znodes
from kstore.model import BEYOND_LOG_END
from kstore.testing import EphemeralCluster
from tests.fix_broker import Client, fetch_request
from tests.judge.java import wait_until
from tests.server.quotas.requests import alter, describe, entry, produce_delay_ms, set_quota

INVALID_REQUEST = 42


@pytest.fixture
def cluster() -> Iterator[EphemeralCluster]:
    with EphemeralCluster(2) as cluster:
        yield cluster


@pytest.fixture
def admin(cluster: EphemeralCluster) -> Iterator[Client]:
    with connect(cluster.brokers[1]) as client:
        yield client


def connect(address: str) -> Client:
    return Client(int(address.split(",")[0].rpartition(":")[2]))


def stored(cluster: EphemeralCluster) -> dict[str, dict[str, str] | None]:
    """Path below /config -> the configuration in each znode of users, clients and addresses."""
    return {
        path.removeprefix("/config/"): json.loads(znode.data)["config"] if znode.data else None
        for path, znode in list(cluster._nodes.znodes.nodes.items())
        if path.startswith(("/config/users/", "/config/clients/", "/config/ips/"))
    }


def wait_until_in_force(cluster: EphemeralCluster, entities: int) -> None:
    def is_in_force() -> bool:
        return all(len(node.context.quotas.values) == entities for node in cluster._nodes.all)

    wait_until(is_in_force, timeout=30, what="all brokers have the quotas")


def test_znodes_have_kafkas_names_and_are_deleted_with_their_quotas(cluster: EphemeralCluster, admin: Client) -> None:
    quotas = {
        "user=a/b client-id": {"producer_byte_rate": 2.0**63},
        "user client-id=<default>": {"request_percentage": 50},
        "user": {"consumer_byte_rate": 1e6},
        "client-id=é*": {"consumer_byte_rate": 7},
        "ip=127.0.0.1": {"connection_creation_rate": 3},
    }
    for entity, values in quotas.items():
        set_quota(admin, entity, **values)
    assert stored(cluster) == {
        "users/a%2Fb": None,
        "users/a%2Fb/clients": None,
        "users/a%2Fb/clients/<default>": {"producer_byte_rate": "9223372036854775807"},
        "users/<default>": {"consumer_byte_rate": "1000000"},
        "users/<default>/clients": None,
        "users/<default>/clients/%3Cdefault%3E": {"request_percentage": "50.0"},
        "clients/%C3%A9%2A": {"consumer_byte_rate": "7"},
        "ips/127.0.0.1": {"connection_creation_rate": "3"},
    }
    cluster.restore(cluster.snapshot())
    with connect(cluster.brokers[2]) as other:
        assert describe(other) == quotas
        for entity, values in reversed(quotas.items()):
            set_quota(other, entity, **dict.fromkeys(values))
        set_quota(other, "user=unknown", producer_byte_rate=None)
    assert stored(cluster) == {}
    wait_until_in_force(cluster, 0)


def test_passwords_of_a_user_stay(cluster: EphemeralCluster, admin: Client) -> None:
    assert main(["users", "add", "ada", "--password", "secret", "-b", cluster.bootstrap_servers]) == 0
    before = stored(cluster)
    set_quota(admin, "user=ada", producer_byte_rate=1000)
    assert describe(admin) == {"user=ada": {"producer_byte_rate": 1000}}
    set_quota(admin, "user=ada", producer_byte_rate=None, **{"SCRAM-SHA-512": None})
    assert stored(cluster) == before


def test_names_without_a_znode_are_refused(cluster: EphemeralCluster, admin: Client) -> None:
    entries = [entry(entity, producer_byte_rate=1) for entity in ("user=..", "user=ada client-id=.")]
    codes = alter(admin, *entries, entry("ip=::1", connection_creation_rate=1))
    assert list(codes.values()) == [INVALID_REQUEST] * 3
    assert stored(cluster) == {}


def test_damaged_znode_keeps_its_last_quotas_and_stops_no_start(cluster: EphemeralCluster, admin: Client) -> None:
    set_quota(admin, "client-id=app", producer_byte_rate=1000)
    node = cluster._nodes.get(1)
    session = node.context.backend.member.session
    node.host.run(session.set("/config/clients/app", znodes.config_json({"producer_byte_rate": "fast"}), -1))
    for path in ("clients/app", "clients/..", "users/a/b"):
        node.host.run(session.create(znodes.CHANGE_PREFIX, znodes.config_change_json(path), sequential=True))
    assert describe(admin) == {"client-id=app": {"producer_byte_rate": 1000}}
    cluster.restore(cluster.snapshot())
    with connect(cluster.brokers[1]) as client:
        assert describe(client) == {}


def test_every_broker_limits_clients_but_no_follower_and_no_controller(
    cluster: EphemeralCluster, admin: Client
) -> None:
    cluster.create_topic("t", replicas=2)
    leader = cluster.leader("t")
    set_quota(admin, "user", producer_byte_rate=1, consumer_byte_rate=1)
    wait_until_in_force(cluster, 1)
    for _ in range(3):
        with connect(cluster.brokers[leader]) as producer:
            assert produce_delay_ms(producer, "t", 10_000) > 0  # acks=all needs the follower's fetch
    with connect(cluster.brokers[leader]) as consumer:
        assert consumer.values("t") == [bytes(10_000)]
        assert consumer.ask(fetch_request({("t", 0): 1}), 12).throttle_time_ms > 0
    query = fetch_request({("t", 0): BEYOND_LOG_END}, last_fetched_epoch=0)
    with connect(cluster.listener("BROKERS").split(",")[leader - 1]) as controller:
        response = controller.ask(query, 12)
        assert (response.throttle_time_ms, response.responses[0].partitions[0].diverging_epoch.end_offset) == (0, 3)
    with connect(cluster.brokers[leader]) as consumer:
        assert consumer.ask(query, 12).throttle_time_ms > 0
