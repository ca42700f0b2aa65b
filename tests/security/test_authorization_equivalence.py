"""Kafka 3.9.1 and kstore have the same ACLs, get the same requests from the same clients, and deny the same parts."""

import itertools
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from kstore.cluster.access.acl import CLUSTER_NAME
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.marks import amount
from tests.server.access.requests import API_KEYS, ask, error_codes, samples, verdict
from tests.server.access.scene import acl, create_acls, fill, log_in, settings, stored_acls, until_success

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(900)]

COMMON = ["Create", "Delete", "Alter", "Describe", "DescribeConfigs", "AlterConfigs"]
# The ACLs of one user each. The first two send every version of each request, the others the lowest and the highest.
RULES = [
    [],
    ["All Topic orders", "All Group readers", "All TransactionalId copier"],
    *([f"{operation} Topic ord..."] for operation in ("Read", "Write", *COMMON)),
    *([f"{operation} Cluster {CLUSTER_NAME}"] for operation in ("ClusterAction", "IdempotentWrite", *COMMON)),
    *([f"{operation} Group read..."] for operation in ("Read", "Describe", "Delete")),
    *([f"{operation} TransactionalId copier"] for operation in ("Write", "Describe")),
    ["Describe Topic orders", "Write Topic secret", "All Group *", "All TransactionalId *"],
    ["Read Topic orders", "Describe Group *", "Write TransactionalId *"],
    ["All Topic *", "!Read Topic secret", "!Describe Topic ord...", "Read Group *"],
    ["Write Topic orders", "!Write Topic o..."],
    ["All Topic orders", "!All Topic *"],
    ["Describe Topic *", f"Create Cluster {CLUSTER_NAME}"],
    ["Describe Topic *", "Create Topic ord..."],
    ["All Topic * 127.0.0.2", "All Group *", "!Read Group readers 127.0.0.3"],
]
USERS = {f"user{number}": rules for number, rules in enumerate(RULES)}
# So many clients use all versions of a request. The others use the newest one, and so many of the oldest ones.
THOROUGH_CLIENTS = amount(1, long=2)
OLDEST_VERSIONS = amount(0, long=1)
HOSTS = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
CLIENTS = [(user, host) for user, rules in USERS.items() for host in (HOSTS if "127." in str(rules) else HOSTS[:1])]
ACLS = {acl(user, text) for user, rules in USERS.items() for text in rules} | {acl("*", "Read Topic secret 127.0.0.4")}


class Side(NamedTuple):
    admin: Client
    login_port: int
    samples: dict
    versions: dict


def prepare(running, broker, overrides, *, in_cluster):
    login_port = free_port()
    broker.overrides |= settings(broker.port, login_port, USERS, in_cluster=in_cluster) | overrides
    if isinstance(broker, KafkaBroker) and not in_cluster:
        broker.overrides["listeners"] += f",CONTROLLER://127.0.0.1:{broker.controller_port}"
    running.callback(broker.kill)
    broker.start()
    admin = running.enter_context(Client(broker.port))
    versions = {
        api.api_key: range(api.min_version, api.max_version + 1)
        for api in ask(admin, "ApiVersions", 3, client_software_name="test", client_software_version="1").api_keys
    }
    return Side(admin, login_port, samples(fill(admin)), versions)


def common_versions(sides, api, *, in_cluster):
    versions = set.intersection(*(set(side.versions.get(API_KEYS[api], ())) for side in sides))
    if api == "Produce":
        versions -= {0, 1, 2}  # only advertised, for librdkafka
    if api == "OffsetFetch":
        versions.discard(1)  # Kafka 3.9 drops the error of a denied group, and kstore puts it into each partition
    if api in ("OffsetCommit", "OffsetFetch") and not in_cluster:
        versions.discard(0)  # Kafka keeps these offsets in ZooKeeper
    if api == "DescribeTopicPartitions" and in_cluster:
        return []  # Kafka answers UNSUPPORTED_VERSION
    return sorted(versions)


def verdicts(side, versions_by_api):
    found = {}
    for number, (user, host) in enumerate(CLIENTS):
        with log_in(side.login_port, user, host) as client:
            for api, versions in versions_by_api.items():
                for index, sample in enumerate(side.samples[api]):
                    usable = [version for version in versions if version >= sample.get("since", 0)]
                    for version in usable if number < THOROUGH_CLIENTS else {*usable[:OLDEST_VERSIONS], *usable[-1:]}:
                        response = ask(client, api, version, **sample)
                        found[api, index, version, host, *USERS[user]] = verdict(response)
    return found


def deletions(side):
    """The responses to deletions by name and by id of topics that exist."""
    found = {}
    for (user, rules), field in itertools.product(USERS.items(), ("name", "topic_id")):
        if not rules or any(word in str(rules) for word in ("Delete", "Describe Topic ord")):
            name = f"orders-{user}-{field[0]}"
            (topic,) = until_success(side.admin, "Metadata", 12, topics=[{"name": name}]).topics
            with log_in(side.login_port, user) as client:
                response = ask(client, "DeleteTopics", 6, topics=[{field: getattr(topic, field)}], timeout_ms=30_000)
            found["DeleteTopics", field, *rules] = verdict(response), error_codes(response)
    return found


def filtered(side):
    return {
        ("DescribeAcls", name, pattern_type): stored_acls(
            side.admin, resource_name_filter=name, pattern_type_filter=pattern_type
        )
        for name in (None, "orders", "ord", "*")
        for pattern_type in (1, 2, 3, 4)
    }


@pytest.mark.extended
@pytest.mark.parametrize(
    ("in_cluster", "is_open"),
    [
        pytest.param(True, False, id="zookeeper"),
        pytest.param(False, False, id="single", marks=pytest.mark.slow),
        pytest.param(False, True, id="single-open-without-acls", marks=pytest.mark.slow),
    ],
)
def test_kafka_and_kstore_deny_the_same(tmp_path, in_cluster, is_open):
    # Some resources have to be without ACLs, or the setting would make no difference.
    acls = {each for each in ACLS if not is_open or each.pattern.name not in ("*", "secret", "copier")}
    # The consumer protocol is off in Kafka 3.9, which then refuses its requests before it looks at the rights.
    overrides = {
        "allow.everyone.if.no.acl.found": str(is_open).lower(),
        "group.coordinator.rebalance.protocols": "classic",
    }
    with ExitStack() as running:
        zookeeper = running.enter_context(ZooKeeper(tmp_path / "zookeeper")) if in_cluster else None
        membership = {"zookeeper.connect": f"{zookeeper.connect}/kstore", "broker.id": "1"} if zookeeper else {}
        brokers = (
            KafkaBroker("3.9.1", tmp_path / "kafka", zookeeper=zookeeper, log_level="OFF"),
            KstoreServer(tmp_path / "kstore", overrides=membership),
        )
        sides = [prepare(running, broker, overrides, in_cluster=in_cluster) for broker in brokers]
        versions = {api: common_versions(sides, api, in_cluster=in_cluster) for api in sides[0].samples}

        def answers(side):
            assert set(create_acls(side.admin, acls)) == {0}
            eventually(lambda: stored_acls(side.admin), wanted=lambda found: found == acls)
            return filtered(side) | verdicts(side, versions) | deletions(side)

        kafka, kstore = map(answers, sides)
    print(f"{len(kafka)} cases")
    assert len(kafka) > amount(1000, long=3000)
    # One example of each request that differs.
    different = {case[:2]: case for case in kafka if kafka[case] != kstore[case]}.values()
    assert not different, "".join(f"\n{case}\n Kafka:  {kafka[case]}\n kstore: {kstore[case]}" for case in different)
