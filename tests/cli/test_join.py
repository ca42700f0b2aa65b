"""A standalone broker becomes a cluster in place, or the command refuses before it writes anything."""

import random
import re
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from benchmarks.cloud_volume.volume import loop_volume
from kstore import LogStore
from kstore.cli.joining import steps
from kstore.cli.joining.new_file import append_id, can_append, changed_text, needed_changes
from kstore.cluster.access.acl import Acl, Operation, Pattern, Permission, ResourceType
from kstore.cluster.access.records import acl_record
from kstore.cluster.image import GROUP_VERSION, ClusterImage
from kstore.cluster.zk.joining import znodes_of
from kstore.errors import ConfigError
from kstore.server.config.properties_file import read_properties
from tests.durable.real_cuts import PARTITIONS, Clients, errors_in
from tests.judge.certificates import Authority
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import JudgeError, free_port, java_command, wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.secure_zookeeper import SaslZooKeeper, TlsZooKeeper
from tests.judge.secured_listeners import jaas
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount
from tests.zk.test_identity import tls_options

with_zookeeper = pytest.mark.kafka, pytest.mark.extended
FEW_PARTITIONS = {
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "share.coordinator.state.topic.num.partitions": "2",
}
# Runs the command, and kills it right before the nth of its writes to a directory or to ZooKeeper.
KILLING = """
import itertools, os, sys
from kstore.cli.main import main
from kstore.cluster.zk.session import ZkSession

steps, last = itertools.count(), int(sys.argv.pop(1))

def step():
    if next(steps) == last:
        os.kill(os.getpid(), 9)

def counted(call):
    return lambda *arguments, **options: step() or call(*arguments, **options)

for name in ("create", "set", "multi"):
    setattr(ZkSession, name, counted(getattr(ZkSession, name)))
sys.addaudithook(lambda event, _: event in ("os.rename", "os.remove") and step())
sys.exit(main())
"""


def marked(*marks):
    def mark(test):
        for each in marks:
            test = each(test)
        return test

    return mark


class Node(KstoreServer):
    """A broker that starts from a file, which `configure` writes."""

    def __init__(self, directory, tmp_path, **keys):
        super().__init__(directory)
        self.file, self.log_file = tmp_path / f"{directory.name}.properties", tmp_path / f"{directory.name}.out"
        self.arguments = [str(self.file)]
        self.keys = {"log.dirs": directory, "listeners": f"PLAINTEXT://{self.bootstrap}", **FEW_PARTITIONS}
        self.configure(keys)

    def configure(self, keys):
        self.keys = {key: value for key, value in (self.keys | keys).items() if value is not None}
        self.file.write_text("".join(f"{key}={value}\n" for key, value in self.keys.items()))


SINGLE = {
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
}


def join(kstore, node, *options):
    return kstore("cluster", "join", "--server-config", node.file, *options)


def take_new_file(kstore, node):
    ran = join(kstore, node)
    assert (ran.status, "needs changes" in ran.err) == (1, True), ran
    node.file.write_text(ran.out)
    node.keys = {each.key: each.value for each in read_properties(str(node.file))}


def status_of(kstore, node):
    return kstore("cluster", "status", "--json", "-b", node.bootstrap).rows[0]


def succeeds(ran):
    assert ran.status == 0, ran
    return ran


@marked(*with_zookeeper, pytest.mark.fuse, pytest.mark.timeout(amount(600, long=3600)))
def test_clients_lose_nothing_through_power_cuts_in_the_join_and_the_rebalance(kstore, empty_zookeeper, tmp_path):
    chance, zookeeper = random.Random(0), {"zookeeper.connect": empty_zookeeper.connect}
    with ExitStack() as stack:
        volume = stack.enter_context(loop_volume(1, "ext4"))
        first = stack.enter_context(Node(volume.path / "first", tmp_path, **SINGLE))
        with WireClient(first.port) as client:
            create_topic(client, "records", PARTITIONS)
            create_topic(client, "orders", 2, {"min.insync.replicas": "1"})
        # The broker is down during all attempts to join, which take minutes in the long form.
        clients, address = Clients(first.bootstrap, patience_s=amount(120, long=900)), ("-b", first.bootstrap)
        with clients.running():
            clients.wait_for_progress(chance)
            before = status_of(kstore, first)
            first.configure(zookeeper)
            take_new_file(kstore, first)
            assert "stop the broker first" in join(kstore, first, "--execute").err
            first.kill()
            for step in count_up(chance):
                command = [sys.executable, "-c", KILLING, str(step), "cluster", "join", "--server-config", first.file]
                status = subprocess.run([*command, "--execute"], stdout=subprocess.DEVNULL).returncode
                volume.cut_power()
                volume.mount_again()
                first.reboot()
                if status != -9:
                    break
            assert status == 0
            first.start()
            clients.wait_for_progress(chance)
            for number in (2, 3):
                stack.enter_context(Node(tmp_path / f"node-{number}", tmp_path, **{"broker.id": number}, **zookeeper))
            wait_until(lambda: len(status_of(kstore, first)["brokers"]) == 3, timeout=60, what="all brokers")
            succeeds(kstore("cluster", "rebalance", "--copies", 3, "--execute", "--wait", 300, *address))
            clients.wait_for_progress(chance)
        clients.check()
        assert status_of(kstore, first)["cluster_id"] == before["cluster_id"]
        for topic in ("records", "orders", "__consumer_offsets", "__transaction_state"):
            rows = kstore("topics", "describe", topic, "--json", *address).rows
            assert "min.insync.replicas=1" not in kstore("topics", "describe", topic, *address).out
            assert {len(each["isr"]) for row in rows for each in row["partitions"]} == {3}
        assert errors_in(first.log_text()) == []


def count_up(chance):
    """Each run repeats the writes of the one before it. The long form stops at every one of them."""
    yield from range((step := 2) + 1)
    while True:
        yield (step := step + chance.randint(1, amount(40, long=1)))


@marked(*with_zookeeper)
def test_users_acls_quotas_settings_and_groups_carry_over(kstore, tmp_path):
    authority, port = Authority(tmp_path), free_port()
    secured = {
        "process.roles": "broker,controller",
        "node.id": 7,
        "controller.listener.names": "CONTROLLER",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    with ExitStack() as stack:
        zookeeper = stack.enter_context(TlsZooKeeper(tmp_path / "zookeeper", authority))
        node = Node(tmp_path / "data", tmp_path, **SINGLE, **secured)
        listeners = f"PLAINTEXT://{node.bootstrap},SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://:{free_port()}"
        scram = {"sasl.enabled.mechanisms": "SCRAM-SHA-512"}
        scram["listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config"] = jaas("SCRAM-SHA-512")
        node.configure({"listeners": listeners, "metadata.log.dir": tmp_path / "metadata", **scram})
        stack.enter_context(node)

        def run(line):
            return succeeds(kstore(*line.split(), "-b", node.bootstrap)).out

        (tmp_path / "lines").write_text("a\nb\nc\n")
        for line in (
            "topics create orders -p 2 -c retention.ms=77777777",
            f"produce orders -k key -f {tmp_path}/lines",
            "consume orders -n 1 --group classic",
            "consume orders -n 2 --group new -X group.protocol=consumer",
            "consume orders -e --share-group workers",
            "users add ann/1 --password secret",
            "acls add --user ann/1 --operation Read --topic ord --prefixed",
            "acls add --user ann/1 --operation Read --group g",
            "quotas set --user ann/1 --producer-byte-rate 1MB",
            "quotas set --user ann/1 --client-id app --consumer-byte-rate 2MB",
            "cluster config --set log.retention.bytes=999999999",
        ):
            run(line)
        shown = ("topics describe orders", "users list", "acls list", "quotas list", "groups list", "cluster config")
        before = [run(line).replace("\n", " ") for line in shown[1:5]]
        topic_id = (node.log_directory / "orders-0" / "partition.metadata").read_text()
        node.stop()
        node.configure({"zookeeper.connect": f"{zookeeper.connect}/grown"})
        node.configure(tls_options(authority.sign("broker"), authority.trust))
        take_new_file(kstore, node)
        assert "zookeeper.set.acl=true" in join(kstore, node, "--execute").err
        node.configure({"zookeeper.set.acl": "true", "super.users": "User:other"})
        assert "may not act as a broker" in join(kstore, node, "--execute").err
        node.configure({"super.users": "User:ANONYMOUS"})
        assert "transaction.version is lowered" in succeeds(join(kstore, node, "--execute")).out
        node.start()

        def show(line):
            return kstore(*line.split(), "-b", node.bootstrap).out.replace("\n", " ")

        wait_until(lambda: list(map(show, shown[1:5])) == before, timeout=30, what=before)
        assert "77777777" in run(shown[0])
        assert "999999999" in run(shown[-1])
        assert (node.log_directory / "orders-0" / "partition.metadata").read_text() == topic_id
        assert run("consume orders -e --group classic") == "b\nc\n"
        assert run("consume orders -e --group new -X group.protocol=consumer") == "c\n"
        login = "security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-512 sasl.username=ann/1 sasl.password=secret"
        options = [word for each in login.split() for word in ("-X", each)]
        assert kstore("consume", "orders", "-e", "--group", "g", "-b", f"127.0.0.1:{port}", *options).out == "a\nb\nc\n"
        assert "is open to every client" not in node.log_text()
        assert not any((tmp_path / "metadata").glob("*/"))
        assert "already joined" in succeeds(join(kstore, node, "--execute")).out


@marked(*with_zookeeper)
@pytest.mark.parametrize("steps_before", [2, 3])
def test_java_producer_of_transaction_version_2_continues(kstore, empty_zookeeper, tmp_path, steps_before):
    with Node(tmp_path / "data", tmp_path, **SINGLE) as node:
        succeeds(kstore("topics", "create", "orders", "-b", node.bootstrap))
        command = [*java_command(KAFKA_4, heap="128m", log_level="OFF"), "TransactionSteps", node.bootstrap]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as producer:
            for number, _ in enumerate(producer.stdout):
                if number == steps_before:
                    node.stop()
                    node.configure({"zookeeper.connect": empty_zookeeper.connect} | dict.fromkeys(SINGLE))
                    succeeds(join(kstore, node, "--execute"))
                    node.start()
                print(file=producer.stdin, flush=True)
        assert producer.returncode == 0
        assert kstore("consume", "orders", "-e", "-b", node.bootstrap).out == "1\n3\n"


@marked(*with_zookeeper)
def test_tiered_topic_carries_over(kstore, empty_zookeeper, tmp_path):
    def run(line):
        return succeeds(kstore(*line.split(), "-b", node.bootstrap)).out

    def fill_until_archived():
        before = first_segment()
        for _ in range(4):
            run(f"produce orders -f {tmp_path}/lines")
        wait_until(lambda: first_segment() != before, timeout=120, what="the release of a segment")

    def first_segment():
        return min((node.log_directory / "orders-0").glob("*.log"))

    (tmp_path / "lines").write_text(lines := "".join(f"{random.randbytes(500).hex()}\n" for _ in range(700)))
    tiering = {"remote.log.storage.system.enable": "true", "rsm.config.url": f"file://{tmp_path}/store"}
    often = {"log.retention.check.interval.ms": 200, "remote.log.manager.task.interval.ms": 200}
    with Node(tmp_path / "data", tmp_path, **SINGLE, **tiering, **often) as node:
        run("topics create orders -c remote.storage.enable=true -c local.retention.bytes=0 -c segment.bytes=1048576")
        fill_until_archived()
        node.stop()
        node.configure({"zookeeper.connect": empty_zookeeper.connect} | dict.fromkeys(SINGLE))
        succeeds(join(kstore, node, "--execute"))
        node.start()
        fill_until_archived()
        assert run("consume orders -e") == 8 * lines
        assert errors_in(node.log_text()) == []


def stored_node(tmp_path, name, connect):
    with LogStore.open(tmp_path / name) as store:
        store.create("orders", partitions=2)
        store.log("orders").cursor("mailer").reset()
    return Node(tmp_path / name, tmp_path, **{"zookeeper.connect": connect})


def content_of(directory):
    return {path: path.read_bytes() for path in Path(directory).rglob("*") if path.is_file()}


@marked(*with_zookeeper)
def test_path_of_another_cluster_and_an_earlier_copy_are_refused(kstore, empty_zookeeper, tmp_path):
    node, other = (stored_node(tmp_path, name, empty_zookeeper.connect) for name in ("data", "other"))
    shutil.copytree(node.log_directory, tmp_path / "copy")
    before = content_of(tmp_path)
    plan = succeeds(join(kstore, node)).out
    assert "mailer.cursor" in plan
    assert f"`kstore cluster backup s3://bucket/cluster --every 5s -b {node.bootstrap}`" in plan
    assert content_of(tmp_path) == before
    succeeds(join(kstore, node, "--execute"))
    assert node.file.read_bytes() == before[node.file] + b"broker.id=1\n"

    assert "already has cluster" in join(kstore, other, "--execute").err
    other.configure({"log.dirs": tmp_path / "copy"})
    assert "earlier copy" in join(kstore, other, "--execute").err
    assert content_of(tmp_path / "other").items() <= before.items()
    node.configure({"zookeeper.connect": None})
    with pytest.raises(JudgeError, match="in ZooKeeper mode"):
        node.start()


@marked(*with_zookeeper)
def test_start_during_an_interrupted_join_names_the_command(kstore, empty_zookeeper, tmp_path):
    node = stored_node(tmp_path, "data", empty_zookeeper.connect)
    second = Node(tmp_path / "second", tmp_path, **{"broker.id": 2, "zookeeper.connect": empty_zookeeper.connect})
    with pytest.raises(JudgeError, match="kstore cluster join"):
        node.start()
    subprocess.run([sys.executable, "-c", KILLING, "5", "cluster", "join", "--server-config", node.file, "--execute"])
    for each in (node, second):
        with pytest.raises(JudgeError, match="kstore cluster join"):
            each.start()
    succeeds(join(kstore, node, "--execute"))


@pytest.mark.parametrize(
    ("slip", "words"),
    [
        (lambda data: shutil.rmtree(data / "orders-1"), "lacks orders-1"),
        (lambda data: shutil.copytree(data / "orders-1", data / "other-0"), "belongs to no topic"),
        (lambda data: shutil.rmtree(data / "__cluster_metadata-0"), "check metadata.log.dir"),
        (lambda data: shutil.rmtree(data), "no broker has used"),
    ],
)
def test_incomplete_directory_is_refused(kstore, tmp_path, monkeypatch, slip, words):
    monkeypatch.setattr(steps, "SHORT_TIMEOUT_S", 0.1)
    node = stored_node(tmp_path, "data", "127.0.0.1:1")
    slip(node.log_directory)
    ran = join(kstore, node, "--execute")
    assert (ran.status, words in ran.err) == (2, True), ran


LOGIN_KEY = "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config"


@pytest.fixture
def secured(kstore, tmp_path, monkeypatch):
    """A stopped broker with the file of docs/security/setup.md, and with a backup."""
    monkeypatch.chdir(tmp_path)
    succeeds(kstore("certs", "localhost"))
    succeeds(kstore("users", "add", "admin", "--password", "admin-secret", "--data-dir", "data"))
    keys = {
        "listeners": f"SASL_SSL://localhost:{free_port()}",
        "ssl.keystore.location": "certs/localhost.pem",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        LOGIN_KEY: "org.apache.kafka.common.security.scram.ScramLoginModule required;",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "kstore.backup": f"file://{tmp_path}/backup",
        "kstore.restore.if.empty": "true",
    }
    return Node(tmp_path / "data", tmp_path, **keys)


def test_one_run_lists_all_obstacles_of_a_secured_broker(kstore, secured, monkeypatch):
    def assert_obstacles(*expected):
        ran = join(kstore, secured)
        assert ran.status, ran
        for words, line in zip(expected, ran.err.splitlines()[1:], strict=True):
            assert words in line

    monkeypatch.setattr(steps, "SHORT_TIMEOUT_S", 0.1)
    secured.configure({"zookeeper.connect": "127.0.0.1:1"})
    keys = "zookeeper.set.acl", "ssl.truststore.location", LOGIN_KEY
    assert_obstacles("remove kstore.backup, kstore.restore.if.empty", *keys, "zookeeper.connect")
    take_new_file(kstore, secured)
    login = secured.keys[LOGIN_KEY].replace(";", ' username="ann" password="p";')
    mechanism = {"sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512"}
    secured.configure({"zookeeper.set.acl": "true", LOGIN_KEY: login} | mechanism)
    assert_obstacles(*keys, "super.users")


@marked(*with_zookeeper)
def test_keys_and_login_of_the_manual_remove_all_obstacles(kstore, secured, tmp_path, monkeypatch):
    section = (REPOSITORY / "docs/growing.md").read_text().partition("### A secured broker")[2]
    keys, logins, _ = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    (tmp_path / "jaas.conf").write_text(logins)
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={tmp_path}/jaas.conf")
    with SaslZooKeeper(tmp_path / "zookeeper", *re.search(r'user_(\w+)="(.*?)"', logins).groups()) as zookeeper:
        secured.configure({"zookeeper.connect": zookeeper.connect, LOGIN_KEY: None})
        secured.file.write_text(secured.file.read_text() + keys)
        take_new_file(kstore, secured)
        assert "--config admin.properties" in succeeds(join(kstore, secured, "--execute")).out


def test_acl_that_zookeeper_cannot_hold_is_refused(tmp_path):
    acl = Acl(Pattern(ResourceType.GROUP, "a/b"), "User:ann", "*", Operation.READ, Permission.ALLOW)
    with LogStore.open(tmp_path) as store:
        store._host.change(lambda _: [acl_record(bytes(16), acl)])
        with pytest.raises(ConfigError, match="cannot hold the ACLs of the Group 'a/b'"):
            znodes_of(store._host.metadata.image)


def test_new_file_keeps_comments_and_other_keys(tmp_path):
    (file := tmp_path / "server.properties").write_bytes(
        b"# ours\r\nprocess.roles=broker,controller\r\ncontroller.listener.names=CTRL\r\n"
        b"listeners=IN://a:1,\\\r\n  CTRL://a:2\r\nlistener.name.ctrl.ssl.client.auth=required\r\n"
        b"offsets.topic.replication.factor=1\r\nmin.insync.replicas=2\r\nbroker.rack=\xe9"
    )
    given = {each.key: each.value for each in read_properties(str(file))}
    changes = needed_changes(given, ClusterImage(features={GROUP_VERSION: 1}), 1)
    assert changed_text(str(file), changes).splitlines() == [
        "# ours",
        "listeners=IN://a:1",
        "min.insync.replicas=2",
        "broker.rack=\\u00e9",
        "broker.id=1",
        "inter.broker.listener.name=IN",
        "group.coordinator.rebalance.protocols=classic,consumer,share",
    ]


@pytest.mark.parametrize(
    ("given", "node_id", "expected"),
    [
        ({}, 7, {"broker.id": "7"}),
        ({"broker.id": "7"}, 7, {}),
        ({"node.id": "7"}, 7, {}),
        ({"node.id": "-1"}, 7, {"node.id": None, "broker.id": "7"}),
        ({}, 5000, {"broker.id": "5000", "broker.id.generation.enable": "false"}),
    ],
)
def test_new_file_has_the_id_that_a_replaced_disk_would_lose(given, node_id, expected):
    assert needed_changes(given, ClusterImage(), node_id) == expected


@pytest.mark.parametrize(
    ("content", "is_appended"),
    [(b"a=b", True), (b"a=b\r\n", True), (b"a=b,\\\n", False), ("a=b".encode("utf-16"), False)],
)
def test_id_is_appended_only_where_it_becomes_a_line_of_its_own(tmp_path, content, is_appended):
    (file := tmp_path / "server.properties").write_bytes(content)
    assert can_append(str(file), {"a": "b"}, {"broker.id": "1"}) == is_appended
    if is_appended:
        append_id(str(file), 1)
        assert {each.key: each.value for each in read_properties(str(file))} == {"a": "b", "broker.id": "1"}
