"""A broker's authentication to ZooKeeper: the `zookeeper.*` keys, and the JAAS file of Kafka's brokers."""

from pathlib import Path

import pytest

from kstore.cluster.zk.connection.connection_diagnosis import explain_failure
from kstore.cluster.zk.security import NO_SECURITY, Login, Security, Tls, is_open_to_all, is_sensitive
from kstore.errors import ConfigError
from kstore.server.config.cluster.zookeeper_security import login_from
from kstore.server.config.server_config import ServerConfig
from tests.judge.certificates import Authority
from tests.judge.java import free_port

CLIENT = """
/* all of
   them */
KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b{}"; };
Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required
    username="kafka"   // not admin
    password="se\\"cret; }";
};
"""


@pytest.fixture(autouse=True)
def no_options(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("KAFKA_OPTS", raising=False)


def member(tmp_path: Path, *lines: str) -> ServerConfig:
    file = tmp_path / "server.properties"
    file.write_text("\n".join(("zookeeper.connect=127.0.0.1:1/kafka", *lines, "log.dirs=data")) + "\n")
    return ServerConfig.from_file(str(file))


def faults(tmp_path: Path, *lines: str) -> list[str]:
    with pytest.raises(ConfigError) as refusal:
        member(tmp_path, *lines)
    return [line.replace(str(tmp_path) + "/", "") for line in str(refusal.value).splitlines()]


def test_zookeeper_without_security_keys_has_no_security(tmp_path: Path) -> None:
    assert member(tmp_path).zookeeper_security == NO_SECURITY


# --- broker ids ---


def test_a_member_needs_no_id_of_its_own(tmp_path: Path) -> None:
    assert member(tmp_path).node_id == -1
    assert member(tmp_path, "broker.id=-1").with_node_id(1001).node_id == 1001


def test_broker_id_in_the_range_of_generated_ids_is_refused(tmp_path: Path) -> None:
    said = "1001 is above reserved.broker.max.id, 1000: such ids are reserved for generated ones"
    assert faults(tmp_path, "broker.id=1001") == [f"server.properties:2: broker.id: {said}"]
    assert member(tmp_path, "broker.id=1001", "broker.id.generation.enable=false").node_id == 1001
    assert member(tmp_path, "broker.id=1001", "reserved.broker.max.id=2000").node_id == 1001
    assert ServerConfig.from_arguments("/data", 1, ["node.id=5000"]).node_id == 5000


# --- TLS ---


def test_zookeeper_tls_is_configured_with_pem_files(tmp_path: Path) -> None:
    authority = Authority(tmp_path / "tls")
    keystore = authority.sign("broker")
    lines = [
        "zookeeper.ssl.client.enable=true",
        "zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
        f"zookeeper.ssl.keystore.location={keystore}",
        f"zookeeper.ssl.truststore.location={authority.trust}",
        "zookeeper.ssl.truststore.type=PEM",
        "zookeeper.set.acl=true",
    ]
    wanted = Tls(str(keystore), None, str(authority.trust), check_hostname=True)
    assert member(tmp_path, *lines).zookeeper_security == Security(wanted, None, set_acl=True)
    careless = member(tmp_path, *lines, "zookeeper.ssl.endpoint.identification.algorithm=").zookeeper_security
    assert careless.tls == wanted._replace(check_hostname=False)
    assert "has no TLS without zookeeper.ssl.client.enable=true" in faults(tmp_path, *lines[2:5])[0]
    assert "is empty" in faults(tmp_path, *lines, "zookeeper.ssl.truststore.location=")[0]


def test_system_properties_stand_in_for_keys_that_are_not_set(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    authority = Authority(tmp_path / "tls")
    keystore = authority.sign("broker")
    monkeypatch.setenv(
        "KAFKA_OPTS",
        f"-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location={keystore}"
        f" -Dzookeeper.ssl.trustStore.location={authority.trust} -Dzookeeper.ssl.hostnameVerification=false",
    )
    wanted = Tls(str(keystore), None, str(authority.trust), check_hostname=False)
    assert member(tmp_path, "zookeeper.set.acl=true").zookeeper_security == Security(wanted, None, set_acl=True)
    careful = member(tmp_path, "zookeeper.ssl.endpoint.identification.algorithm=HTTPS")
    assert careful.zookeeper_security.tls == wanted._replace(check_hostname=True)
    disabled = member(tmp_path, "zookeeper.ssl.client.enable=false")
    assert disabled.zookeeper_security == NO_SECURITY
    assert any("no effect: -Dzookeeper.client.secure" in each for each in disabled.warnings)


@pytest.mark.parametrize(
    ("option", "said"),
    [
        ("-Dzookeeper.ssl.keyStore.location=/k.jks", "from -Dzookeeper.ssl.keyStore.location in KAFKA_OPTS: /k.jks"),
        ("-Dzookeeper.ssl.crl=true", "from -Dzookeeper.ssl.crl in KAFKA_OPTS: kstore does not check"),
        ("-Dzookeeper.ssl.keyStore.passwordPath=/p", "does not support -Dzookeeper.ssl.keyStore.passwordPath"),
        ("-Dzookeeper.ssl.hostnameVerification=yes", "'yes' is neither true nor false"),
        ("-Dzookeeper.client.secure=on", "'on' is neither true nor false"),
    ],
)
def test_unsupported_system_property_is_refused_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, option: str, said: str
) -> None:
    monkeypatch.setenv("KAFKA_OPTS", f"-Dzookeeper.client.secure=true {option}")
    (fault,) = faults(tmp_path)
    assert said in fault


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("zookeeper.ssl.keystore.location=/k.jks", "/k.jks does not end in .pem; kstore reads PEM files"),
        ("zookeeper.ssl.keystore.location=/no.pem", "/no.pem: No such file or directory"),
        ("zookeeper.ssl.truststore.location=/no.pem", "/no.pem: No such file or directory"),
        ("zookeeper.ssl.truststore.password=x", "certificates in a PEM file have no password"),
        ("zookeeper.ssl.crl.enable=true", "kstore does not check whether a certificate was revoked"),
        ("zookeeper.ssl.ocsp.enable=true", "kstore does not check whether a certificate was revoked"),
        ("zookeeper.ssl.enabled.protocols=TLSv1.1", "kstore always offers both TLSv1.2 and TLSv1.3"),
        ("zookeeper.ssl.cipher.suites=TLS_AES_128_GCM_SHA256", "the cipher suites of Python's ssl module"),
        ("zookeeper.ssl.endpoint.identification.algorithm=LDAPS", "'LDAPS' is neither HTTPS nor empty"),
        ("zookeeper.set.acl=true", "znodes with ACLs need an owner"),
        ("zookeeper.metadata.migration.enable=true", "kstore does not do this yet"),
    ],
)
def test_unsupported_zookeeper_security_is_refused_by_key(tmp_path: Path, line: str, said: str) -> None:
    (fault,) = faults(tmp_path, "zookeeper.ssl.client.enable=true", line)
    assert said in fault


def test_two_authorities_with_one_name_cause_a_warning(tmp_path: Path) -> None:
    trust = tmp_path / "trust.pem"
    trust.write_text("".join(Authority(tmp_path / name, "twin").trust.read_text() for name in ("old", "new")))
    config = member(tmp_path, "zookeeper.ssl.client.enable=true", f"zookeeper.ssl.truststore.location={trust}")
    assert "zookeeper.ssl.truststore.location: 2 authorities have the subject 'CN=twin'" in " ".join(config.warnings)


def test_a_file_that_holds_no_key_is_named(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    lines = ["zookeeper.ssl.client.enable=true", f"zookeeper.ssl.keystore.location={authority.trust}"]
    (fault,) = faults(tmp_path, *lines)
    assert fault.startswith(f"server.properties:2: zookeeper.ssl.client.enable: {authority.trust.name}: ")


# --- the login ---


def test_the_login_is_that_of_kafkas_jaas_file(tmp_path: Path) -> None:
    file = tmp_path / "jaas.conf"
    file.write_text(CLIENT)
    options = f"-Xmx1g -Djava.security.auth.login.config={file}"
    assert login_from({"KAFKA_OPTS": options}) == Login("kafka", 'se"cret; }')
    assert login_from({"KAFKA_OPTS": f"{options} -Dzookeeper.sasl.client=false"}) is None
    assert login_from({"KAFKA_OPTS": f"{options} -Dzookeeper.sasl.clientconfig=Other"}) is None
    assert login_from({"KAFKA_OPTS": "-Xmx1g"}) is None
    assert login_from({}) is None
    file.write_text(CLIENT.replace("\n", "\r\n"), encoding="utf-8-sig", newline="")
    assert login_from({"KAFKA_OPTS": options}) == Login("kafka", 'se"cret; }')


def test_a_login_that_kstore_cannot_make_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"KAFKA_OPTS names the JAAS file /no: No such file"):
        login_from({"KAFKA_OPTS": "-Djava.security.auth.login.config=/no"})
    with pytest.raises(ConfigError, match="KAFKA_OPTS: No closing quotation"):
        login_from({"KAFKA_OPTS": "-Dname='value"})
    file = tmp_path / "f"
    environment = {"KAFKA_OPTS": f"-Djava.security.auth.login.config={file}"}
    file.write_text('Client { com.sun.Krb5LoginModule required keyTab="k"; };')
    with pytest.raises(ConfigError, match=r"f: Client logs in with com\.sun\.Krb5LoginModule"):
        login_from(environment)
    file.write_text('Client { DigestLoginModule required username="k"; };')
    with pytest.raises(ConfigError, match="f: Client has no password"):
        login_from(environment)


def test_a_login_is_enough_for_acls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "jaas.conf"
    file.write_text(CLIENT)
    monkeypatch.setenv("KAFKA_OPTS", f"-Djava.security.auth.login.config={file}")
    security = member(tmp_path, "zookeeper.set.acl=true").zookeeper_security
    assert security == Security(None, Login("kafka", 'se"cret; }'), set_acl=True)


# --- znodes and members ---


def test_znodes_of_user_and_broker_configurations_are_sensitive() -> None:
    assert is_sensitive("/config/users/alice")
    assert is_sensitive("/config/brokers")
    assert not is_sensitive("/config/topics/users")
    assert is_open_to_all("/consumers")
    assert not is_open_to_all("/brokers")


def test_failed_zookeeper_connection_is_explained_for_each_server() -> None:
    port = free_port()
    assert explain_failure(f"127.0.0.1:{port}/x", None) == f"127.0.0.1:{port} Connection refused"
