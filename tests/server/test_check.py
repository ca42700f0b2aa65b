"""`kstore-server --check` fails with the error of the start, and changes nothing."""

import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from kstore.errors import KstoreError
from kstore.log.dirs.meta_properties import MetaProperties, write_meta_properties
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import main
from kstore.testing import TokenIssuer
from tests.fix_broker import Broker, StartBroker
from tests.fix_tls import StartSecured, connect
from tests.judge.secured_listeners import PROTOCOLS, Pki, alter_broker, secured_config
from tests.security.test_jks import SETTINGS

Check = Callable[..., str]
TLS = {"listeners": "SSL://127.0.0.1:0"}
SASL = {"listeners": "SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "PLAIN"}
ZOOKEEPER = {"zookeeper.connect": "127.0.0.1:1"}
CONTROLLERS = {
    "process.roles": "broker",
    "node.id": "1",
    "controller.quorum.voters": "9@127.0.0.1:1",
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
}


def lines_of(keys: dict[str, str]) -> list[str]:
    return [f"{key}={value}" for key, value in keys.items()]


def state_of(directory: Path) -> dict[Path, int]:
    return {path: path.lstat().st_mtime_ns for path in (directory, *directory.rglob("*"))}


@pytest.fixture
def check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Check:
    """Returns the error of the check for the directory `data`, or an empty text."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("KAFKA_OPTS", raising=False)

    def run(keys: dict[str, str], *options: str) -> str:
        overrides = [f"--override={line}" for line in lines_of(keys)]
        status = main(["--check", "--data-dir", "data", "--port", "0", *overrides, *options])
        output, errors = capsys.readouterr()
        assert output.endswith("the configuration is valid\n") == (status == 0)
        return errors.splitlines()[-1].removeprefix("kstore-server: ") if status else ""

    return run


def fails_like_the_start(check: Check, keys: dict[str, str]) -> str:
    before = state_of(Path.cwd())
    said = check(keys)
    assert state_of(Path.cwd()) == before
    with pytest.raises((KstoreError, OSError)) as raised:
        Broker(ServerConfig.from_arguments("data", 0, lines_of(keys))).start()
    assert said == str(raised.value)
    return said


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        (TLS, "TLS needs a key"),
        (TLS | {"ssl.keystore.location": "missing.jks"}, "cannot be read"),
        (TLS | SETTINGS | {"ssl.keystore.password": "wrong"}, "ssl.keystore.password is wrong"),
        (TLS | SETTINGS | {"ssl.client.auth": "required"}, "needs ssl.truststore.location"),
        (SASL, "or a JAAS file"),
        (CONTROLLERS | {"ssl.truststore.location": "missing.jks"}, "of the controllers"),
    ],
)
def test_stores_and_logins_are_read(check: Check, keys: dict[str, str], reason: str) -> None:
    assert reason in fails_like_the_start(check, keys)


@pytest.mark.parametrize(
    ("owner", "keys", "reason"),
    [
        (MetaProperties("one", 2), {"node.id": "1"}, "belongs to node 2"),
        (MetaProperties("one", 1, version=0), {}, "in ZooKeeper mode"),
        (MetaProperties("one", 1), ZOOKEEPER, "kstore cluster join"),
        (MetaProperties("one", 1), {"log.dirs": "data,other"}, "belongs to cluster two"),
        (MetaProperties("one", 1), {"metadata.log.dir": "other"}, "of cluster two"),
        (MetaProperties("one", 1), {"log.dirs": "data,./data"}, "twice"),
    ],
)
def test_owner_of_the_directories_is_read(
    check: Check, owner: MetaProperties, keys: dict[str, str], reason: str
) -> None:
    for name, properties in (("data", owner), ("other", MetaProperties("two", 1))):
        os.mkdir(name)
        write_meta_properties(name, properties)
    assert reason in fails_like_the_start(check, keys)


def test_metadata_log_is_read(check: Check, start_broker: StartBroker) -> None:
    broker = start_broker(overrides={"node.id": "1"})
    broker.connect().create_topic("orders")
    assert check({}) == ""  # while the broker runs
    broker.stop()
    state = Path("data/__cluster_metadata-0/quorum-state")
    voters = {"currentVoters": [{"voterId": each} for each in (1, 2, 3)], "votedId": -1, "data_version": 0}
    state.write_text(json.dumps(json.loads(state.read_text()) | voters))
    assert "has the voters 1, 2, 3" in fails_like_the_start(check, {})
    os.rename(state.parent, "elsewhere")
    assert "has no __cluster_metadata-0" in fails_like_the_start(check, {})


def test_key_store_that_was_set_at_run_time_is_read(check: Check, start_secured: StartSecured, pki: Pki) -> None:
    broker, store = start_secured(), pki.issue("broker")
    with connect(broker, "PLAINTEXT") as client:
        assert not alter_broker(client, 1, {"listener.name.ssl.ssl.keystore.location": store})
    broker.stop()
    store.unlink()
    assert "set at run time" in check(secured_config(pki, dict.fromkeys(PROTOCOLS, 0)))


def test_keys_of_a_provider_are_read_only_from_a_file(check: Check, kstore_issuer: TokenIssuer) -> None:
    kstore_issuer.is_down = True
    assert check(kstore_issuer.broker_config()) == ""
    in_file = {"sasl.oauthbearer.jwks.endpoint.url": "file:/missing.json"}
    assert "No such file" in fails_like_the_start(check, kstore_issuer.broker_config() | in_file)


def test_unusable_directory_fails_unless_the_broker_can_start_without_it(check: Check) -> None:
    Path("file").touch()
    assert "all log directories are offline" in check({"log.dirs": "file/data"})
    assert "Not a directory" in check({"metadata.log.dir": "file"})
    assert check({"log.dirs": "data,file"}) == ""
    assert os.listdir() == ["file"]


def test_partition_in_two_directories_and_too_many_replicas_fail(check: Check) -> None:
    assert "cannot hold 3 replicas" in check({}, "--create-topic", "orders:1:3")
    for name in ("a", "b"):
        os.makedirs(f"{name}/orders-0")
        Path(f"{name}/orders-0/{0:020}.log").write_bytes(b"the same records")
    with open(f"b/orders-0/{0:020}.log", "ab") as longer:
        longer.write(b", and more")
    assert check(ZOOKEEPER | {"log.dirs": "a,b"}) == ""
    Path(f"a/orders-0/{0:020}.log").write_bytes(b"other records")
    assert "orders-0 lies in two directories" in check(ZOOKEEPER | {"log.dirs": "a,b"})
