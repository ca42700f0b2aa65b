"""ZooKeeper with TLS and `zookeeper.set.acl`: old znodes are closed, and refusals name their cause."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_digest_acl

from kstore.cli.main import main
from kstore.errors import ConfigError, CorruptMetadataError
from tests.chaos.cluster import eventually
from tests.fix_broker import Broker, StartBroker
from tests.judge.certificates import Authority
from tests.judge.secure_zookeeper import TlsZooKeeper
from tests.server.access.scene import acl, create_acls
from tests.zk.test_identity import tls_options, znodes

pytestmark = pytest.mark.kafka

OPEN = {
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
    "controlled.shutdown.enable": "false",
}
Start = Callable[[int, dict[str, str]], Broker]


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("tls"))


@pytest.fixture(scope="module")
def server(authority: Authority, tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsZooKeeper]:
    with TlsZooKeeper(tmp_path_factory.mktemp("zookeeper"), authority) as server:
        yield server


@pytest.fixture
def with_tls(server: TlsZooKeeper, authority: Authority, tmp_path: Path) -> dict[str, str]:
    connect = {"zookeeper.connect": f"{server.connect}/{tmp_path.name}", "zookeeper.connection.timeout.ms": "60000"}
    return OPEN | tls_options(authority.sign("broker"), authority.trust) | connect


@pytest.fixture
def closed(with_tls: dict[str, str]) -> dict[str, str]:
    return with_tls | {"zookeeper.set.acl": "true"}


@pytest.fixture
def start(start_broker: StartBroker, tmp_path: Path) -> Start:
    return lambda number, keys: start_broker(tmp_path / str(number), overrides=keys | {"broker.id": str(number)})


@pytest.fixture
def stranger(server: TlsZooKeeper, tmp_path: Path) -> Iterator[KazooClient]:
    """A client without an identity."""
    with znodes(server.plain) as client:
        client.chroot = client.create(f"/{tmp_path.name}")
        yield client


def close_zookeeper(keys: dict[str, str], tmp_path: Path) -> int:
    file = tmp_path / "server.properties"
    file.write_text("".join(f"{key}={value}\n" for key, value in (keys | {"log.dirs": "data"}).items()))
    return main(["cluster", "close-zookeeper", "--server-config", str(file)])


def writable(client: KazooClient, path: str = "/") -> list[str]:
    try:
        children = client.get_children(path)
    except NoAuthError:
        return []
    own = [path] if any(each.id.scheme == "world" and each.perms != 1 for each in client.get_acls(path)[0]) else []
    return own + [found for name in children for found in writable(client, f"{path.rstrip('/')}/{name}")]


@pytest.mark.slow
def test_old_znodes_cause_a_warning_and_open_secrets_an_error_until_the_command_closes_them(
    start: Start,
    with_tls: dict[str, str],
    closed: dict[str, str],
    stranger: KazooClient,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    capsys: pytest.CaptureFixture[str],
) -> None:
    broker = start(1, with_tls)
    address = f"127.0.0.1:{broker.port}"
    eventually(lambda: main(["topics", "create", "orders", "-b", address]), wanted=lambda status: status == 0)
    assert main(["users", "add", "admin", "--password", "secret", "-b", address]) == 0
    assert create_acls(broker.connect(), [acl("alice", "Read Topic orders"), acl("alice", "Read Topic or...")]) == [
        0,
        0,
    ]
    stranger.create("/other-program")

    assert close_zookeeper(closed, tmp_path) == 1
    assert "broker 1 runs without zookeeper.set.acl=true" in capsys.readouterr().err
    assert "/" in writable(stranger)
    rolling = start(3, closed)
    eventually(lambda: caplog.text, wanted=lambda text: "zookeeper.set.acl protects only new znodes" in text)
    for each in (rolling, broker):
        each.stop()
    with pytest.raises(ConfigError, match=r"secrets in /config/users/admin.*close-zookeeper"):
        start(1, closed)
    assert b"stored_key" in stranger.get("/config/users/admin")[0]

    assert close_zookeeper(closed, tmp_path) == 0
    assert sorted(writable(stranger)) == ["/consumers", "/other-program"]
    for path in ("/config/users/admin", "/config/users", "/config/brokers"):
        with pytest.raises(NoAuthError):
            stranger.get(path)
    capsys.readouterr()
    assert close_zookeeper(closed, tmp_path) == 0
    assert capsys.readouterr().out.startswith("closed 0 open znodes of ")

    caplog.clear()
    start(1, closed)
    second = start(2, closed)
    second.wait_for(lambda app: not any("open_znodes" in repr(task) for task in app._background))
    assert main(["topics", "create", "later", "-b", f"127.0.0.1:{second.port}"]) == 0
    assert "zookeeper.set.acl" not in caplog.text


def test_znode_of_another_identity_is_reported(
    start: Start,
    with_tls: dict[str, str],
    closed: dict[str, str],
    stranger: KazooClient,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert close_zookeeper(with_tls, tmp_path) == 2
    assert close_zookeeper(closed, tmp_path) == 1
    assert "no broker has ever started with this path" in capsys.readouterr().err
    start(1, with_tls).stop()
    stranger.create("/config/users/planted", acl=[make_digest_acl("other", "password", all=True)])
    assert close_zookeeper(closed, tmp_path) == 1
    assert "znode /config/users/planted cannot be" in capsys.readouterr().err
    assert writable(stranger) == ["/consumers"]


def test_each_refusal_names_the_key_and_the_cure(
    start: Start,
    closed: dict[str, str],
    authority: Authority,
    server: TlsZooKeeper,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    cure = "with zookeeper.set.acl all brokers need the same login in KAFKA_OPTS, or certificates with the same subject"
    start(1, closed)
    other = closed | {"zookeeper.ssl.keystore.location": str(authority.sign("other"))}
    with pytest.raises(CorruptMetadataError, match=cure):
        start(2, other)
    with pytest.raises(ConfigError, match=cure):
        start(2, other | {"zookeeper.connect": f"{closed['zookeeper.connect']}/inner"})
    assert close_zookeeper(other, tmp_path) == 1
    assert "broker 1 has another identity" in capsys.readouterr().err
    assert main(["users", "add", "a", "--password", "b", "--zookeeper", f"{server.plain}/{tmp_path.name}"]) == 1
    assert cure in capsys.readouterr().err


def test_user_that_is_added_by_address_is_closed_like_the_other_znodes(
    start: Start, closed: dict[str, str], authority: Authority, stranger: KazooClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    broker = start(1, closed)
    stores = {"keyStore": closed["zookeeper.ssl.keystore.location"], "trustStore": authority.trust}
    flags = [f"-Dzookeeper.ssl.{name}.location={file} -Dzookeeper.ssl.{name}.type=PEM" for name, file in stores.items()]
    monkeypatch.setenv("KAFKA_OPTS", " ".join(["-Dzookeeper.client.secure=true", *flags]))
    assert main(["users", "add", "alice", "--password", "secret", "--zookeeper", closed["zookeeper.connect"]]) == 0
    with pytest.raises(NoAuthError):
        stranger.get("/config/users/alice")
    assert writable(stranger, "/config") == []
    delete = ["users", "delete", "alice", "-b", f"127.0.0.1:{broker.port}"]
    eventually(lambda: main(delete), wanted=lambda status: status == 0)


@pytest.mark.extended
def test_trust_store_is_the_only_source_of_trust(
    start: Start, with_tls: dict[str, str], authority: Authority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.trust))  # the system's authorities
    own = Authority(tmp_path / "own", "own")
    keys = with_tls | {"zookeeper.ssl.truststore.location": str(own.trust), "zookeeper.connection.timeout.ms": "500"}
    with pytest.raises(ConfigError, match="certificate verify failed"):
        start(1, keys)
    del keys["zookeeper.ssl.truststore.location"]
    start(1, keys | {"zookeeper.connection.timeout.ms": "60000"})
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={own.trust}")
    with pytest.raises(ConfigError, match="certificate verify failed"):
        start(2, keys)
