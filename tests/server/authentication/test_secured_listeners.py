"""Configurations that stop the start, and changes at run time."""

import logging
import shutil
import ssl
from datetime import timedelta
from pathlib import Path

import pytest

from kstore._native.system_clock import SystemClock
from kstore.cluster.image import ClusterImage
from kstore.errors import ConfigError
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.server_config import ServerConfig
from kstore.server.config.stored_passwords import to_stored
from tests.fix_broker import Broker
from tests.fix_metrics import collect
from tests.fix_tls import StartSecured, connect, is_served, log_in
from tests.judge.java import wait_until
from tests.judge.secured_listeners import PASSWORD, PROTOCOLS, Pki, alter_broker, jaas, secured_config

PLAIN_JAAS = "listener.name.sasl_plaintext.plain.sasl.jaas.config"
LOCATION = "listener.name.ssl.ssl.keystore.location"


def serves(broker: Broker, pki: Pki, store: Path) -> bool:
    with connect(broker, "SSL", pki.context(pki.alice)) as client:
        assert isinstance(client.socket, ssl.SSLSocket)
        return ssl.DER_cert_to_PEM_cert(client.socket.getpeercert(True) or b"") in store.read_text()


def cluster_config(pki: Pki, *lines: str) -> ServerConfig:
    common = [f"{key}={value}" for key, value in secured_config(pki, dict.fromkeys(PROTOCOLS, 0)).items()]
    return ServerConfig.from_arguments("data", 0, [*common, "zookeeper.connect=127.0.0.1:2181", *lines])


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("sasl.enabled.mechanisms", None, "is not set, which means GSSAPI"),
        ("sasl.enabled.mechanisms", "", "has no name"),
        ("sasl.enabled.mechanisms", "PLAIN,GSSAPI", "has GSSAPI; kstore supports only PLAIN"),
        ("listener.name.sasl_ssl.sasl.enabled.mechanisms", "OAUTHBEARER", "OAUTHBEARER needs listener.name"),
        ("listener.name.sasl_ssl.plain.connections.max.reauth.ms", "1h", "reauth.ms"),
        ("delegation.token.secret.key", PASSWORD, "no delegation tokens"),
        ("principal.builder.class", "com.example.Builder", "cannot load Java classes"),
        ("listener.name.sasl_ssl.plain.sasl.server.callback.handler.class", "a.Ldap", "cannot load Java classes"),
        (PLAIN_JAAS, None, f"PLAIN needs {PLAIN_JAAS}"),
        (PLAIN_JAAS, "com.example.Ldap required;", "cannot load the Java class com.example.Ldap"),
        (PLAIN_JAAS, jaas("PLAIN")[:-1], "expected an option or ';'"),
        ("ssl.keystore.location", None, "listener SSL: TLS needs a key"),
        ("ssl.keystore.location", "/missing.pem", "/missing.pem: cannot be read: No such file"),
        ("ssl.truststore.location", "", "no trust store is named"),
        ("ssl.client.auth", "yes", "not one of required"),
        ("ssl.principal.mapping.rules", "RULE:x", "neither DEFAULT nor RULE"),
    ],
)
def test_start_fails_with_reason(start_secured: StartSecured, key: str, value: str | None, reason: str) -> None:
    with pytest.raises(ConfigError, match=reason) as raised:
        start_secured({key: value})
    assert PASSWORD not in str(raised.value)


def test_kafkas_defaults_are_not_refused(pki: Pki) -> None:
    builder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"
    assert cluster_config(pki, "connections.max.reauth.ms=0", f"principal.builder.class={builder}").has_secured_listener


@pytest.mark.parametrize(
    "key", ["sasl.jaas.config", "listener.name.SSL.ssl.client.auth", "listener.name.x.ssl.client.auth"]
)
def test_key_that_no_listener_uses_gets_warning(pki: Pki, key: str) -> None:
    assert any(each.startswith(f"{key} has no effect") for each in cluster_config(pki, f"{key}=none").warnings)


def test_key_without_continued_lines_is_not_printed(pki: Pki, tmp_path: Path) -> None:
    file = tmp_path / "server.properties"
    file.write_text(f"ssl.keystore.key={pki.broker.read_text()}")
    with pytest.raises(ConfigError, match="end the line before it") as raised:
        ServerConfig.from_file(str(file))
    assert not any(line[:20] in str(raised.value) for line in pki.broker.read_text().splitlines()[1:4])


def test_new_certificate_needs_no_restart_and_outlives_one(
    start_secured: StartSecured, pki: Pki, tmp_path: Path
) -> None:
    broker, store = start_secured(), tmp_path / "store.pem"
    with connect(broker, "SSL", pki.context(pki.alice)) as earlier:
        for days in (50, 60):  # another location, then the same one with another content
            shutil.copy(pki.issue("broker", days=days), store)
            assert not alter_broker(earlier, 1, {LOCATION: store}, validate_only=True)
            assert not serves(broker, pki, store)
            assert not alter_broker(earlier, 1, {LOCATION: store})
            assert serves(broker, pki, store)
    metrics = broker.call(lambda app: list(collect(app.context, app.listeners)))
    (expiry,) = (each for each in metrics if each.name == "kstore_certificate_expiry_days")
    left = {(each.labels["listener"], each.labels["store"]): round(each.value) for each in expiry.samples}
    assert (left["SSL", "keystore"], left["SSL", "truststore"], left["EXPIRED", "keystore"]) == (60, 100, -1)
    broker.stop()
    assert serves(start_secured(), pki, store)


def test_bad_change_is_refused_and_changes_nothing(start_secured: StartSecured, pki: Pki) -> None:
    broker = start_secured()
    client = broker.connect()
    assert "has no private key" in alter_broker(client, 1, {LOCATION: pki.trust})
    assert "ssl.allow.dn.changes" in alter_broker(client, 1, {LOCATION: pki.alice})
    assert "ssl.allow.san.changes" in alter_broker(client, 1, {LOCATION: pki.elsewhere})
    assert "for each broker" in alter_broker(client, "", {LOCATION: pki.broker})
    assert "for one listener" in alter_broker(client, 1, {"ssl.keystore.location": pki.broker})
    assert "GSSAPI" in alter_broker(client, 1, {"sasl.enabled.mechanisms": "GSSAPI"})
    assert serves(broker, pki, pki.broker)


def test_changed_password_applies_and_stays_secret(
    start_secured: StartSecured, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    caplog.set_level(logging.DEBUG)
    monkeypatch.setenv("PART", "new")
    broker = start_secured({"config.providers": "env", "config.providers.env.class": "EnvVarConfigProvider"})
    assert not alter_broker(broker.connect(), 1, {PLAIN_JAAS: jaas("PLAIN", "${env:PART}-secret")})
    with connect(broker, "SASL_PLAINTEXT") as client:
        log_in(client, password="new-secret")
        assert is_served(client)
        resource = DescribeConfigsRequest.DescribeConfigsResource(resource_type=4, resource_name="1")
        client.send(DescribeConfigsRequest(resources=[resource], include_synonyms=True), 4)
        described = client.receive_frame().decode("latin-1")
    assert PLAIN_JAAS in described
    assert broker.app.context.secured_listeners is not None
    reprs = repr(
        [broker.config.properties, *(each.source for each in broker.app.context.secured_listeners.by_name.values())]
    )
    assert "-secret" not in described + caplog.text + reprs


def test_reload_of_the_only_key_store_brings_no_warning(pki: Pki) -> None:
    lines = [f"{key}={value}" for key, value in pki.stores(pki.broker).items()]
    config = ServerConfig.from_arguments("data", 0, [*lines, "listeners=SSL://127.0.0.1:0"])
    assert config.with_dynamic({}, {LOCATION: str(pki.broker)}).warnings == config.warnings


def test_brokers_must_be_able_to_connect_to_each_other(pki: Pki, other_pki: Pki) -> None:
    with pytest.raises(ConfigError, match=r"sasl\.mechanism\.inter\.broker\.protocol is not set"):
        SecuredListeners(cluster_config(pki, "inter.broker.listener.name=SASL_SSL"), SystemClock(), {})
    with pytest.raises(ConfigError, match="certificate has expired"):
        SecuredListeners(cluster_config(pki, "inter.broker.listener.name=EXPIRED"), SystemClock(), {})
    config = cluster_config(pki, "inter.broker.listener.name=SSL")
    foreign = {f"listener.name.ssl.{key}": value for key, value in other_pki.stores(other_pki.broker).items()}
    with pytest.raises(ConfigError, match="a broker with the old stores cannot connect"):
        SecuredListeners(config, SystemClock(), {}).check(config.with_dynamic({}, foreign), foreign)


@pytest.mark.extended
@pytest.mark.parametrize("expiring", ["certificate", "authority"])
def test_expired_stores_of_brokers_can_be_replaced(other_pki: Pki, tmp_path: Path, expiring: str) -> None:
    """OpenSSL has no other clock than the system's."""
    pki = Pki(tmp_path, lifetime=timedelta(seconds=5) if expiring == "authority" else timedelta(days=1))
    if expiring == "certificate":
        pki.broker = pki.issue("broker", days=0, seconds=5)
    config = cluster_config(pki, "inter.broker.listener.name=SSL")
    listeners = SecuredListeners(config, SystemClock(), {})
    earlier = listeners.by_name["SSL"].tls
    wait_until(lambda: not earlier.accepts_itself(), timeout=60, what="the expiry")
    foreign = {f"listener.name.ssl.{key}": value for key, value in other_pki.stores(other_pki.broker).items()}
    listeners.reload(config.with_dynamic({}, foreign))
    assert listeners.by_name["SSL"].tls.accepts_itself()


def test_trust_store_of_jvm_and_its_replacement(
    start_secured: StartSecured, pki: Pki, other_pki: Pki, monkeypatch: pytest.MonkeyPatch
) -> None:
    with pytest.raises(ConfigError, match="no trust store is named"):
        start_secured({"ssl.truststore.location": None, "ssl.truststore.password": "x"})
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={pki.trust}")
    broker = start_secured({"ssl.truststore.location": None})
    with connect(broker, "SSL", pki.context(pki.alice)) as client:
        assert not alter_broker(client, 1, {"listener.name.ssl.ssl.truststore.location": other_pki.trust})
    for own in (pki.alice, other_pki.alice):
        with connect(broker, "SSL", pki.context(own)) as client:
            assert is_served(client) == (own == other_pki.alice)


def test_lost_store_blocks_only_its_own_keys(start_secured: StartSecured, pki: Pki) -> None:
    broker, store = start_secured({"ssl.allow.dn.changes": "true"}), pki.issue("renamed")
    client = broker.connect()
    assert not alter_broker(client, 1, {LOCATION: store})
    store.unlink()
    assert not alter_broker(client, 1, {"leader.replication.throttled.rate": 1000})
    assert "No such file" in alter_broker(client, 1, {LOCATION: store})
    broker.stop()
    with pytest.raises(ConfigError, match=f"set at run time, which overrides the file: {LOCATION}"):
        start_secured()


def test_key_of_clients_is_accepted_only_by_secured_broker(pki: Pki) -> None:
    assert "security.protocol has no effect" in str(cluster_config(pki, "security.protocol=SSL").notes)
    with pytest.raises(ConfigError, match="kstore would be open"):
        ServerConfig.from_arguments("data", 0, ["security.protocol=SSL"])


def test_stored_security_never_falls_back_to_file(pki: Pki) -> None:
    def effective(stored: dict[str, str]) -> ServerConfig:
        return effective_config(cluster_config(pki), ClusterImage(configs={(4, "1"): stored}), 1)

    assert effective({"ssl.client.auth": "requested", "log.retention.ms": "0"}).value("ssl.client.auth") == "requested"
    with pytest.raises(ConfigError, match="cannot load Java classes"):
        effective({"listener.name.sasl_ssl.plain.sasl.server.callback.handler.class": "a.Ldap"})
    with pytest.raises(ConfigError, match="the listeners were changed at run time"):
        effective({"listeners": "SSL://127.0.0.1:9093"})
    encrypted = to_stored(PLAIN_JAAS, jaas("PLAIN"), cluster_config(pki, "password.encoder.secret=s"))
    with pytest.raises(ConfigError, match=r"cannot be decrypted: password\.encoder\.secret is not set"):
        effective({PLAIN_JAAS: encrypted})
