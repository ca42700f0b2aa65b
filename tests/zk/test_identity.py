"""A broker's identity in the cluster and towards ZooKeeper: ids, addresses, logins, certificates."""

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError

from kstore.cli.main import main
from tests.judge.certificates import Authority
from tests.judge.java import QUICK_JVM, JudgeError, free_port
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.secure_zookeeper import SaslZooKeeper, TlsZooKeeper, client_login
from tests.zk.zk_brokers import QUICK, Ledger, create_topic, kafka_member, kstore_member, wait_for_isr

pytestmark = pytest.mark.kafka


@contextmanager
def znodes(connect: str, **options: Any) -> Iterator[KazooClient]:
    client = KazooClient(connect, **options)
    client.start(10)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def member_without_id(directory: Path, name: str, zookeeper: ZooKeeper, **extra: str) -> KstoreServer:
    """A broker without broker.id."""
    overrides = QUICK | {"zookeeper.connect": zookeeper.connect} | {k.replace("_", "."): v for k, v in extra.items()}
    return KstoreServer(directory / name, overrides=overrides)


def properties_of(broker: KstoreServer) -> dict[str, str]:
    lines = (broker.log_directory / "meta.properties").read_text().split()
    return dict(line.split("=", 1) for line in lines)


# --- ids ---


@pytest.mark.slow
def test_generated_broker_id_is_unique_and_kept(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (
        member_without_id(tmp_path, "one", empty_zookeeper),
        member_without_id(tmp_path, "two", empty_zookeeper),
    )
    kafka = kafka_member(tmp_path, -1, empty_zookeeper)
    with znodes(empty_zookeeper.connect) as client, one, two:
        assert [properties_of(broker)["broker.id"] for broker in (one, two)] == ["1001", "1002"]
        # Kafka takes its id from the same sequence.
        with kafka:
            assert sorted(client.get_children("/brokers/ids")) == ["1001", "1002", "1003"]
            create_topic([one], "orders", [[1001, 1003]])
            wait_for_isr([one], "orders", {1001, 1003})
        one.stop()
        one.start()
        assert properties_of(one) == {"cluster.id": cluster_id(client), "broker.id": "1001", "version": "0"}
        assert client.exists("/brokers/ids/1001")


def test_generated_broker_ids_start_above_reserved_ids(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    with member_without_id(tmp_path, "one", empty_zookeeper, reserved_broker_max_id="5") as broker:
        assert properties_of(broker)["broker.id"] == "6"


def test_start_without_broker_id_fails_if_generation_is_disabled(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    broker = member_without_id(tmp_path, "one", empty_zookeeper, broker_id_generation_enable="false")
    with pytest.raises(JudgeError, match=r"broker\.id: none is given, and broker\.id\.generation\.enable is false"):
        broker.start()
    assert not (broker.log_directory / "meta.properties").exists()


def test_duplicate_broker_id_is_refused(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    # The start waits twice the session timeout, because the session of a previous process may still expire.
    quick = {"zookeeper.session.timeout.ms": "1000"}
    second = kstore_member(tmp_path / "second", 1, empty_zookeeper, quick)
    with (
        kstore_member(tmp_path / "first", 1, empty_zookeeper) as first,
        znodes(empty_zookeeper.connect) as client,
    ):
        before = client.get("/brokers/ids/1")
        with pytest.raises(
            JudgeError, match=r"znode /brokers/ids/1 belongs to another process: two brokers have the id 1"
        ):
            second.start()
        assert client.get("/brokers/ids/1") == before
        assert first.is_running


def test_log_directory_of_another_cluster_is_refused(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper) as broker:
        broker.stop()
        file = broker.log_directory / "meta.properties"
        other = file.read_text().replace(properties_of(broker)["cluster.id"], "another-cluster")
        file.write_text(other)
        with pytest.raises(JudgeError, match=r"belongs to cluster another-cluster, and zookeeper\.connect leads to"):
            broker.start()
        assert file.read_text() == other


def cluster_id(client: KazooClient) -> str:
    return str(json.loads(client.get("/cluster/id")[0])["id"])


# --- addresses ---


@pytest.mark.extended
def test_second_zookeeper_server_is_used_and_chroot_is_created(zookeeper_of_its_own: ZooKeeper, tmp_path: Path) -> None:
    connect = f"127.0.0.1:{free_port()},{zookeeper_of_its_own.connect}/clusters/one"
    broker = kstore_member(tmp_path, 1, zookeeper_of_its_own, {"zookeeper.connect": connect})
    with broker, znodes(zookeeper_of_its_own.connect) as client:
        create_topic([broker], "orders", [[1]])
        assert client.get_children("/clusters/one/brokers/ids") == ["1"]
        assert client.get_children("/clusters/one/brokers/topics") == ["orders"]
        assert sorted(client.get_children("/")) == ["clusters", "zookeeper"]


def test_error_has_the_reason_for_each_zookeeper_server(tmp_path: Path) -> None:
    ports = free_port(), free_port()
    connect = ",".join(f"127.0.0.1:{port}" for port in ports)
    overrides = {"broker.id": "1", "zookeeper.connect": connect, "zookeeper.connection.timeout.ms": "500"}
    broker = KstoreServer(tmp_path / "kstore", overrides=overrides)
    refused = "; ".join(f"127.0.0.1:{port} Connection refused" for port in ports)
    with pytest.raises(JudgeError, match=f"did not respond within 500 ms: {refused}"):
        broker.start()


# --- logins ---


def acl_of(client: KazooClient, path: str) -> set[tuple[str, str, int]]:
    return {(acl.id.scheme, acl.id.id, acl.perms) for acl in client.get_acls(path)[0]}


ALL, READ = 31, 1
WORLD_READS = ("world", "anyone", READ)


@pytest.mark.slow
def test_acls_of_brokers_with_sasl_login(tmp_path: Path) -> None:
    login = client_login(tmp_path / "client.conf", "kafka", "secret")
    flag = f"-Djava.security.auth.login.config={login}"
    with SaslZooKeeper(tmp_path / "zookeeper", "kafka", "secret") as zookeeper:
        secure = {"zookeeper.set.acl": "true"}
        ours = kstore_member(tmp_path, 1, zookeeper, secure)
        ours.environment = {"KAFKA_OPTS": flag}
        theirs = KafkaBroker(
            "3.9.1",
            tmp_path / "kafka-2",
            zookeeper=zookeeper,
            node_id=2,
            overrides=QUICK | secure,
            heap="256m",
            jvm_flags=(*QUICK_JVM, flag),
        )
        with ours, theirs, znodes(zookeeper.connect) as nobody:
            create_topic([ours, theirs], "orders", [[1, 2], [2, 1]])
            wait_for_isr([ours], "orders", {1, 2})
            ledger = Ledger([ours], "orders")
            ledger.produce(100)
            ledger.flush()
            assert not ledger.failed
            owned = ("sasl", "kafka", ALL)
            for path in ("/brokers/ids/1", "/brokers/topics/orders", "/controller", "/config/topics/orders"):
                assert acl_of(nobody, path) == {owned, WORLD_READS}, path
            # Kafka's own znodes have the same ACL.
            assert acl_of(nobody, "/brokers/ids/2") == {owned, WORLD_READS}
            assert acl_of(nobody, "/consumers") == {("world", "anyone", ALL)}
            with pytest.raises(NoAuthError):
                nobody.set("/controller_epoch", b"99")
            with pytest.raises(NoAuthError):
                nobody.get_children("/config/users")


@pytest.mark.slow
def test_error_names_a_refused_login(tmp_path: Path) -> None:
    login = client_login(tmp_path / "client.conf", "kafka", "wrong")
    with SaslZooKeeper(tmp_path / "zookeeper", "kafka", "secret") as zookeeper:
        broker = kstore_member(tmp_path, 1, zookeeper, {"zookeeper.connection.timeout.ms": "3000"})
        broker.environment = {"KAFKA_OPTS": f"-Djava.security.auth.login.config={login}"}
        with pytest.raises(JudgeError, match="ZooKeeper refused the login in KAFKA_OPTS"):
            broker.start()


# --- certificates ---


def tls_options(keystore: Path | None, trust: Path) -> dict[str, str]:
    options = {
        "zookeeper.ssl.client.enable": "true",
        "zookeeper.clientCnxnSocket": "org.apache.zookeeper.ClientCnxnSocketNetty",
        "zookeeper.ssl.truststore.location": str(trust),
        "zookeeper.ssl.truststore.type": "PEM",
        "zookeeper.connection.timeout.ms": "5000",
    }
    if keystore is not None:
        options |= {"zookeeper.ssl.keystore.location": str(keystore), "zookeeper.ssl.keystore.type": "PEM"}
    return options


@pytest.mark.slow
def test_brokers_with_tls_certificates(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "tls")
    keystore = authority.sign("broker")
    options = tls_options(keystore, authority.trust) | {"zookeeper.set.acl": "true"}
    with TlsZooKeeper(tmp_path / "zookeeper", authority) as zookeeper:
        ours = kstore_member(tmp_path, 1, zookeeper, options)
        theirs = KafkaBroker(
            "3.9.1", tmp_path / "kafka-2", zookeeper=zookeeper, node_id=2, overrides=QUICK | options, heap="256m"
        )
        with ours, theirs, znodes(zookeeper.plain) as nobody:
            create_topic([ours, theirs], "orders", [[1, 2], [2, 1]])
            wait_for_isr([ours], "orders", {1, 2})
            assert acl_of(nobody, "/brokers/ids/1") == {("x509", "CN=broker", ALL), WORLD_READS}
            assert acl_of(nobody, "/brokers/ids/2") == {("x509", "CN=broker", ALL), WORLD_READS}
            with pytest.raises(NoAuthError):
                nobody.set("/controller_epoch", b"99")


@pytest.mark.slow
def test_command_takes_tls_from_kafka_opts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = Authority(tmp_path / "tls")
    stores = {"keyStore": authority.sign("admin"), "trustStore": authority.trust}
    flags = [f"-Dzookeeper.ssl.{name}.location={file} -Dzookeeper.ssl.{name}.type=PEM" for name, file in stores.items()]
    monkeypatch.setenv("KAFKA_OPTS", " ".join(["-Dzookeeper.client.secure=true", *flags]))
    with TlsZooKeeper(tmp_path / "zookeeper", authority) as zookeeper, znodes(zookeeper.plain) as reader:
        assert main(["users", "add", "alice", "--password", "secret", "--zookeeper", zookeeper.connect]) == 0
        assert reader.exists("/config/users/alice")


@pytest.mark.slow
def test_error_names_an_untrusted_certificate(tmp_path: Path) -> None:
    authority, stranger = Authority(tmp_path / "tls"), Authority(tmp_path / "other", "stranger")
    with TlsZooKeeper(tmp_path / "zookeeper", authority) as zookeeper:
        broker = kstore_member(tmp_path, 1, zookeeper, tls_options(authority.sign("broker"), stranger.trust))
        with pytest.raises(JudgeError, match="certificate verify failed"):
            broker.start()
        unknown = kstore_member(tmp_path, 2, zookeeper, tls_options(None, authority.trust))
        alert = "alert (bad certificate|certificate required|handshake failure)"  # by the versions of Java and TLS
        with pytest.raises(JudgeError, match=rf"zookeeper\.connect: .* did not respond within 5000 ms: .*{alert}"):
            unknown.start()
        assert os.listdir(broker.log_directory) == [".lock"]
