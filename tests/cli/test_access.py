"""`kstore acls`, `kstore users`, `kstore certs` and `--config`."""

import io
import os
import re
from pathlib import Path

import pytest

from kstore import Broker
from kstore.cli.clients.client_config import read_client_file
from kstore.security.scram_credential import ScramCredential, salt_password
from kstore.server.config.authorizer_config import STANDARD_AUTHORIZER
from tests.fix_broker import batch
from tests.judge.java import free_port

CLIENT = "security.protocol=SSL\nssl.truststore.location=certs/ca.pem\nssl.keystore.location=certs/admin.pem\n"


@pytest.fixture(autouse=True)
def _in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def secured(kstore, monkeypatch):
    """A broker of the library that demands certificates. Commands reach it as its super user."""
    assert kstore("certs", "127.0.0.1", "--client", "admin").status == 0
    Path("admin.properties").write_text(CLIENT)
    address = f"127.0.0.1:{free_port()}"
    monkeypatch.setenv("KSTORE_BOOTSTRAP_SERVER", address)
    monkeypatch.setenv("KSTORE_CLIENT_CONFIG", "admin.properties")
    config = {
        "listeners": f"SSL://{address}",
        "ssl.keystore.location": "certs/127.0.0.1.pem",
        "ssl.truststore.location": "certs/ca.pem",
        "ssl.client.auth": "required",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:CN=admin",
    }
    with Broker(config=config) as broker:
        yield broker


def test_acls_are_added_selected_and_deleted(kstore, secured):
    def names(*selection):
        return [row["name"] for row in kstore("acls", "list", "--json", *selection).rows]

    kstore("acls", "add", "--user", "alice", "--operation", "read", "--topic", "orders", "--group", "billing")
    kstore(
        "acls",
        "add",
        "--user",
        "User:bob",
        "--operation",
        "All",
        "--topic",
        "ord",
        "--prefixed",
        "--deny",
        "--host",
        "::1",
    )
    assert names("--topic", "orders") == ["ord", "orders"]
    assert names("--user", "alice") == ["orders", "billing"]
    assert names("--deny") == names("--prefixed") == names("--host", "0::1") == ["ord"]
    assert "--execute" in kstore("acls", "delete").err
    assert kstore("acls", "delete", "--topic", "orders", "--execute").status == 0
    assert names() == ["ord", "billing"]
    assert kstore("acls", "delete", "--topic", "orders", "--execute").status == 1


def test_users_are_added_listed_and_deleted(kstore, secured):
    kstore("users", "add", "alice", "--password", "p")
    kstore("users", "add", "alice", "--password", "p", "--mechanism", "scram-sha-256", "--iterations", 5000)
    assert [row["iterations"] for row in kstore("users", "list", "--json").rows] == [5000, 4096]
    assert kstore("users", "delete", "alice").status == 0
    assert kstore("users", "list", "--json").rows == []
    assert "'alice' has no credential" in kstore("users", "delete", "alice").err
    assert "user name is empty" in kstore("users", "add", "", "--password", "p").err


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_user_is_added_to_a_stopped_broker_with_a_password_from_a_file(kstore, start_broker, monkeypatch, encoding):
    broker = start_broker(overrides={"node.id": "7"})
    broker.connect().create_topic("orders")
    broker.connect().produce("orders", batch(b"kept"))
    assert "through the running broker" in kstore("users", "add", "a", "--password", "p", "--data-dir", "data").err
    broker.stop()
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("pä ss\r\n".encode(encoding))))
    assert kstore("users", "add", "alice", "--data-dir", "data").status == 0
    broker = start_broker()
    stored = broker.app.context.users.credential("alice", "SCRAM-SHA-512")
    salted = salt_password("SCRAM-SHA-512", "pä ss", stored.salt, 4096)
    assert stored == ScramCredential.from_salted_password("SCRAM-SHA-512", salted, stored.salt, 4096)
    assert broker.connect().values("orders") == [b"kept"]
    assert not broker.app.context.replicas.get("orders", 0).log.recovered_from_crash


def test_first_user_takes_the_node_id_of_a_server_configuration(kstore, start_broker):
    Path("server.properties").write_text("node.id=7\nlog.dirs=data\nlisteners=PLAINTEXT://127.0.0.1:0")
    assert kstore("users", "add", "alice", "--password", "p", "--server-config", "server.properties").status == 0
    assert start_broker(overrides={"node.id": "7"}).app.context.users.credential("alice", "SCRAM-SHA-512")


def test_config_of_a_topic_command_is_a_file_or_a_key(kstore, secured, monkeypatch):
    monkeypatch.delenv("KSTORE_CLIENT_CONFIG")
    Path("windows.properties").write_text(CLIENT + "linger.ms=5\n", encoding="utf-8-sig", newline="\r\n")
    created = kstore("topics", "create", "orders", "--config", "windows.properties", "--config", "retention.ms=77")
    assert created == (0, "created orders\n", "kstore: windows.properties: these keys have no effect here: linger.ms\n")
    assert "retention.ms=77" in kstore("topics", "describe", "orders", "--command-config", "admin.properties").out


@pytest.mark.parametrize("command", ["topics", "acls"])
def test_broker_of_another_authority_is_refused(kstore, secured, command):
    kstore("certs", "other", "--dir", "other")
    Path("admin.properties").write_text(CLIENT.replace("certs/ca", "other/ca"))
    ran = kstore(command, "list")
    assert ran.status == 1
    assert "certificate" in ran.err


def test_certs_keeps_its_authority_and_overwrites_nothing_unasked(kstore):
    def files():
        return {path.name: path.read_bytes() for path in Path("certs").iterdir()}

    kstore("certs", "one")
    before = files()
    assert "--replace" in kstore("certs", "two", "one").err
    assert files() == before
    assert kstore("certs", "one", "--replace").status == 0
    assert [name for name, data in files().items() if data != before[name]] == ["one.pem"]
    assert {Path("certs", name).stat().st_mode & 0o777 for name in ("one.pem", "ca.key")} == {0o600}
    Path("certs/one.pem").chmod(0o640)  # for the broker's group
    assert kstore("certs", "one", "--replace").status == 0
    assert Path("certs/one.pem").stat().st_mode & 0o777 == 0o640


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("acls add --user a --operation Read", "name a resource"),
        ("acls add --user a --operation Reed --cluster", "'Reed' is not one of"),
        ("acls add --user a --operation Read --topic ord*", "is not a valid pattern"),
        ("acls list --host 10.0.0.0/33", "is not an IP address"),
        ("users list --config missing", "missing: cannot be read"),
        ("users add a --password=", "the password is empty"),
        ("certs", "name a machine"),
        ("certs ca", "ca.pem would be written twice"),
        ("certs ../one", "not a valid name"),
    ],
)
def test_mistake_is_named(kstore, command, message):
    ran = kstore(*command.split())
    assert ran.status == 2
    assert message in ran.err


COMMANDS = ["topics list", "consume t", "transactions list", "topics empty t"]


@pytest.mark.parametrize("command", COMMANDS)
def test_a_listener_with_tls_is_recognized(kstore, secured, monkeypatch, command):
    monkeypatch.delenv("KSTORE_CLIENT_CONFIG")
    ran = kstore(*command.split())
    assert ran.status == 1
    assert "needs TLS: pass --config" in ran.err


def test_tls_settings_of_librdkafka_serve_the_figures_too(kstore, secured, monkeypatch):
    monkeypatch.delenv("KSTORE_CLIENT_CONFIG")
    secured.log("t").append(b"v")
    own = [f"-Xssl.{name}.location=certs/admin.pem" for name in ("certificate", "key")]
    ran = kstore("topics", "list", "--json", "-Xsecurity.protocol=SSL", "-Xssl.ca.location=certs/ca.pem", *own)
    assert (ran.err, ran.rows[0]["records"]) == ("", 1)


@pytest.mark.parametrize("command", COMMANDS)
def test_a_listener_with_a_login_is_recognized(kstore, command):
    address = f"127.0.0.1:{free_port()}"
    key = "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config"
    module = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    with Broker(
        config={"listeners": f"SASL_PLAINTEXT://{address}", "sasl.enabled.mechanisms": "SCRAM-SHA-512", key: module}
    ):
        ran = kstore(*command.split(), "-b", address)
    assert ran.status == 1
    assert f"{address} needs a login with SCRAM-SHA-512: pass --config" in ran.err


def test_no_user_is_written_to_the_directory_of_a_broker_under_kraft_controllers(kstore, monkeypatch):
    keys = (
        "process.roles=broker",
        "node.id=1",
        "controller.quorum.voters=9@127.0.0.1:1",
        "controller.listener.names=C",
    )
    Path("server.properties").write_text("\n".join([*keys, "log.dirs=data"]))
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"secret\n")))
    ran = kstore("users", "add", "alice", "--server-config", "server.properties")
    assert "the KRaft controllers store the users" in ran.err
    assert not Path("data").exists()


@pytest.mark.parametrize("command", ["topics", "acls"])
def test_file_of_librdkafka_has_the_certificates(kstore, secured, command):
    own = "ssl.certificate.location=certs/admin.pem\nssl.key.location=certs/admin.pem\n"
    Path("kcat.conf").write_text(f"security.protocol=ssl\nssl.ca.location=certs/ca.pem\n{own}")
    assert kstore(command, "list", "--json", "--config", "kcat.conf") == (0, "", "")
    Path("certs/ca.pem").unlink()
    assert re.search(r"kcat.conf: .*ssl.ca.location", kstore(command, "list", "--config", "kcat.conf").err)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_file_of_librdkafka_has_the_login_and_the_address(kstore, encoding):
    address = f"127.0.0.1:{free_port()}"
    jaas = r'org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="\\user=ü";'
    config = {
        "listeners": f"SASL_PLAINTEXT://{address}",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas,
    }
    login = "security.protocol=sasl_plaintext\nsasl.mechanisms=PLAIN\nsasl.username = ann\nsasl.password=\\user=ü\n"
    Path("kcat.conf").write_text(f"# a=b\nmetadata.broker.list={address}\n{login}group.id=g", encoding, newline="\r\n")
    with Broker(config=config):
        for command in ("topics", "quotas"):
            ran = kstore(command, "list", "--json", "--config", "kcat.conf")
            assert ran == (0, "", "kstore: kcat.conf: these keys have no effect here: group.id\n")


@pytest.mark.parametrize("line", [b"metadata.broker.list=a:1", b"bootstrap.servers: a:1"])
def test_client_file_may_be_a_pipe(line):
    reader, writer = os.pipe()
    os.write(writer, line)
    os.close(writer)
    with open(reader):
        assert read_client_file(f"/dev/fd/{reader}", is_for_librdkafka=True).bootstrap == "a:1"
