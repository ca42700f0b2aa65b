"""`--from-environment`. `make image-test` starts the same compose files in the image."""

import subprocess
from pathlib import Path

import pytest

from kstore.cli.server import main
from kstore.errors import ConfigError
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties, write_meta_properties
from kstore.server.config.cluster import own_quorum
from kstore.server.config.environment.loading import config_from_environment
from kstore.server.config.environment.variables import key_of
from kstore.server.config.environment.volume import DEFAULT_CLUSTER_ID, START_SCRIPT, VOLUME
from kstore.server.config.server_config import ServerConfig
from tests.fix_kstore import StartKstore
from tests.image.cases import ACCEPTED, REFUSED, Case
from tests.judge.java import free_port
from tests.judge.records import values_in, write
from tests.judge.secured_listeners import PASSWORD, Pki

TLS = {"KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9093"}


class Image:
    """The files of a container, below one directory."""

    def __init__(self, root: Path) -> None:
        self.root = str(root)
        self.write(START_SCRIPT, "")
        self.mount(VOLUME)

    def write(self, path: str, text: str) -> None:
        Path(self.root + path).parent.mkdir(parents=True, exist_ok=True)
        Path(self.root + path).write_text(text)

    def mount(self, *paths: str) -> None:
        self.write("/proc/self/mounts", "".join(f"disk {path} ext4 rw 0 0\n" for path in ("/", *paths)))

    def format(self, path: str, cluster_id: str = "old") -> None:
        Path(self.root + path).mkdir(parents=True)
        write_meta_properties(self.root + path, MetaProperties(cluster_id, 1, None))

    def load(self, *overrides: str, **environment: str) -> ServerConfig:
        return config_from_environment(environment, None, overrides, root=self.root)

    def refusal(self, **environment: str) -> str:
        with pytest.raises(ConfigError) as caught:
            self.load(**environment)
        return str(caught.value)


@pytest.fixture
def image(tmp_path: Path) -> Image:
    return Image(tmp_path)


@pytest.mark.parametrize("prefix", ["KAFKA_", "KAFKA_CFG_"])
def test_underscores_become_dots_underscores_and_hyphens(prefix: str) -> None:
    assert key_of(f"{prefix}A_B__C___D-E") == "a.b_c-d-e"


@pytest.mark.parametrize("empty", [{}, {"KAFKA_LISTENERS": "", "CLUSTER_ID": ""}])
def test_defaults_are_one_broker_for_localhost_in_the_volume(image: Image, empty: dict[str, str]) -> None:
    config = image.load(**empty)
    assert [*map(str, config.listeners + config.advertised_listeners)] == [
        "PLAINTEXT://:9092",
        "PLAINTEXT://localhost:9092",
    ]
    assert (config.log_dirs, config.cluster_id) == ((image.root + VOLUME,), DEFAULT_CLUSTER_ID)
    assert (config.offsets_topic_replication_factor, config.warnings) == (1, [])


def test_member_of_a_cluster_keeps_kafkas_replication_and_takes_the_id_of_zookeeper(image: Image) -> None:
    config = image.load(
        KAFKA_ZOOKEEPER_CONNECT="localhost:2181", KAFKA_ADVERTISED_LISTENERS="PLAINTEXT://[::1]:1", CLUSTER_ID="x"
    )
    assert (config.offsets_topic_replication_factor, config.cluster_id) == (3, None)
    assert str(config.listeners[0]) == "PLAINTEXT://0.0.0.0:1"
    assert config.warnings == ["these variables have no effect: CLUSTER_ID"]


def test_variables_change_the_mounted_file_and_overrides_change_both(image: Image) -> None:
    image.write("/mnt/shared/config/server.properties", "node.id=1\nnum.partitions=1\ngroup.max.size=1\n")
    config = image.load("group.max.size=3", KAFKA_NUM_PARTITIONS="2", KAFKA_GROUP_MAX_SIZE="2")
    assert (config.node_id, config.num_partitions, config.group_max_size) == (1, 2, 3)


def test_mounted_file_stays_strict(image: Image) -> None:
    image.write("/mnt/shared/config/server.properties", "confluent.support=1\n")
    assert "server.properties:1: confluent.support: no Kafka knows" in image.refusal()


def test_backslashes_have_their_meaning_of_a_file(image: Image) -> None:
    assert image.load(KAFKA_BROKER_RACK="a \\\n  b\\\\c\\u0041\n").broker_rack == "a b\\cA"
    assert image.refusal(KAFKA_BROKER_RACK="\\user").startswith("KAFKA_BROKER_RACK: has \\u without")


def test_one_warning_lists_foreign_variables_without_their_values(image: Image) -> None:
    names = """ADVERTISED_HOST_NAME CLUSTER_ID CONFLUENT_METRICS_REPORTER_SASL_JAAS_CONFIG CREATE_TOPICS HEAP_OPTS
    INTER_BROKER_PROTOCOL_VERSION JMX_PORT LOG4J_LOGGERS PORT PORT_9092_TCP_ADDR SECURITY_PROTOCOL SSL_SERVICE_HOST
    SSL_TRUSTSTORE_FILENAME ZOOKEEPER_CONNECT ZOOKEEPER_SASL_ENABLED"""
    foreign = {f"KAFKA_{name}": "secret" for name in names.split()}
    config = image.load(KAFKA_PROCESS_ROLES="broker,controller", KAFKA_OPTS="-Da=b", HOME="/", **foreign)
    assert config.warnings == [f"these variables have no effect: {', '.join(foreign)}"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("LOG_RETENTION_HOUR", "did you mean KAFKA_LOG_RETENTION_HOURS?"),
        ("CFG_RETENTION_MS", "did you mean KAFKA_CFG_LOG_RETENTION_MS?"),
        ("LOG_RETENTION_DAYS", "did you mean KAFKA_LOG_RETENTION_"),
        ("LOG_RETENTION_MB", "did you mean KAFKA_LOG_RETENTION_BYTES?"),
        ("CLEANUP_POLICY", "did you mean KAFKA_LOG_CLEANUP_POLICY?"),
        ("LOGS_DIRS", "did you mean KAFKA_LOG_DIRS?"),
        ("LOG_DIRECTORY", "did you mean KAFKA_LOG_DIRS?"),
        ("AUTHORIZER", "did you mean KAFKA_AUTHORIZER_CLASS_NAME?"),
        ("SUPER_USER", "did you mean KAFKA_SUPER_USERS?"),
        ("SSL_CLIENT_AUTHENTICATION", "did you mean KAFKA_SSL_CLIENT_AUTH?"),
        ("LISTENER_NAME_OUT_SSL_CLIENTAUTH", "did you mean KAFKA_LISTENER_NAME_OUT_SSL_CLIENT_AUTH?"),
        ("LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "write _ as __"),
        ("CLIENT_PASSWORDS", "Bitnami"),
        ("INTER_BROKER_USER", "Bitnami"),
        ("TLS_CLIENT_AUTH", "Bitnami"),
        ("SSL_KEYSTORE_FILENAME", "no listener has TLS"),
        ("SSL_KEYSTORE_PASSWORD", "kstore would be open"),
    ],
)
def test_variable_that_could_open_the_broker_or_lose_records_is_refused(image: Image, name: str, text: str) -> None:
    refusal = image.refusal(**{f"KAFKA_{name}": "hunter2"})
    assert refusal.startswith(f"KAFKA_{name}: ")
    assert text in refusal
    assert "hunter2" not in refusal


def test_invalid_and_contradicting_values_are_refused(image: Image) -> None:
    assert image.refusal(KAFKA_NUM_PARTITIONS="many").startswith("KAFKA_NUM_PARTITIONS: ")
    assert "another value" in image.refusal(KAFKA_LOG_DIRS="/a", KAFKA_CFG_LOG_DIRS="/b")
    assert "printable ASCII" in image.refusal(CLUSTER_ID="a\nnode.id=2")


def test_password_in_place_of_its_file_is_not_shown(image: Image) -> None:
    refusal = image.refusal(KAFKA_SSL_KEY_CREDENTIALS="hunter2", **TLS)
    assert "must name a file" in refusal
    assert "hunter2" not in refusal


@pytest.mark.parametrize(
    "listeners",
    [
        TLS,
        {"KAFKA_LISTENERS": "SSL://localhost:9093"},
        {
            "KAFKA_ADVERTISED_LISTENERS": "EXTERNAL://localhost:9093",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "EXTERNAL:SSL",
        },
    ],
)
def test_client_certificates_need_a_trust_store(image: Image, listeners: dict[str, str]) -> None:
    given = listeners | {"KAFKA_SSL_CLIENT_AUTH": "required"}
    assert "needs KAFKA_SSL_TRUSTSTORE_FILENAME" in image.refusal(**given)
    config = image.load(KAFKA_SSL_TRUSTSTORE_FILENAME="ca.pem", **given)
    assert config.value("ssl.truststore.location") == f"{image.root}/etc/kafka/secrets/ca.pem"


def test_default_directory_is_the_one_with_data_or_else_the_mounted_one(image: Image) -> None:
    image.mount("/bitnami", "/tmp")
    assert image.load().log_dirs == (f"{image.root}/bitnami/kafka/data",)
    image.format("/tmp/kafka-logs")
    assert image.load().log_dirs == (f"{image.root}/tmp/kafka-logs",)
    image.format(VOLUME)
    assert "choose one with KAFKA_LOG_DIRS" in image.refusal()


def test_broker_does_not_start_empty_above_its_data(image: Image) -> None:
    image.format(f"{VOLUME}/logs")
    assert f"{VOLUME}/logs has the data of a broker" in image.refusal()


def test_directory_of_another_broker_is_not_taken_outside_a_container(image: Image) -> None:
    Path(image.root + START_SCRIPT).unlink()
    image.format("/tmp/kafka-logs")
    assert image.load().log_dirs == (image.root + VOLUME,)


def test_directory_beside_the_volume_gets_warnings(image: Image) -> None:
    image.format(VOLUME)
    outside, unused = image.load(KAFKA_LOG_DIRS=f"{image.root}{VOLUME}2").warnings
    assert f"{VOLUME}2 is not in a volume" in outside
    assert f"{VOLUME} has the data of a broker, but is not used" in unused


@pytest.mark.parametrize("mount_point", ["/var/lib/kafka", "/tmp", "/tmp/kafka-logs"])
def test_volume_that_gets_no_records_is_refused(image: Image, mount_point: str) -> None:
    image.format(VOLUME)
    image.mount(VOLUME, mount_point)
    assert f"{mount_point} does not get the records" in image.refusal()


def test_only_a_volume_of_the_user_must_be_used(image: Image) -> None:
    def name_volume(name: str) -> None:
        image.write("/proc/self/mountinfo", f"2 1 8:1 /docker/volumes/{name}/_data {VOLUME} rw - ext4 disk rw\n")

    elsewhere = {"KAFKA_LOG_DIRS": f"{image.root}/tmp/kraft-combined-logs"}
    name_volume("0f" * 32)
    assert "is not in a volume" in image.load(**elsewhere).warnings[0]
    name_volume("data")
    assert f"{VOLUME} does not get the records" in image.refusal(**elsewhere)
    image.mount(VOLUME, "/tmp", "/var/lib/kafka")
    assert image.load().warnings == image.load(KAFKA_LOG_DIRS=f"{image.root}{VOLUME}/logs").warnings == []


@pytest.mark.parametrize("variable", ["KAFKA_LOG_DIRS", "KAFKA_LOG_DIR", "KAFKA_CFG_LOG_DIRS"])
def test_empty_directory_is_refused(image: Image, variable: str) -> None:
    assert image.refusal(**{variable: ""}).startswith(f"{variable}: ")


def test_protection_without_the_prefix_is_refused(image: Image) -> None:
    assert "write KAFKA_AUTHORIZER_CLASS_NAME" in image.refusal(AUTHORIZER_CLASS_NAME="a.B")


def test_directory_keeps_its_cluster_id(image: Image) -> None:
    assert image.load(KAFKA_KRAFT_CLUSTER_ID="new", KAFKA_CFG_NODE_ID="1").cluster_id == "new"
    image.format(VOLUME, "old")
    assert image.load().cluster_id == image.load(KAFKA_CLUSTER_ID="new").cluster_id == "old"
    assert "belongs to cluster old" in image.refusal(CLUSTER_ID="new")


@pytest.mark.parametrize("case", ACCEPTED, ids=lambda case: case.name)
def test_compose_file_is_accepted_with_all_its_listeners(image: Image, case: Case, pki: Pki) -> None:
    case.write_secrets(Path(image.root, "etc/kafka/secrets"), pki)
    config = image.load(f"log.dirs={image.root}{VOLUME}", **case.environment)
    assert len(config.listeners) == case.setting("ADVERTISED_LISTENERS").count("://")
    assert config.value("ssl.key.password") == (PASSWORD if case.setting("SSL_KEY_CREDENTIALS") else None)


@pytest.mark.parametrize("case", REFUSED, ids=lambda case: case.name)
def test_compose_file_is_refused_for_its_variable(image: Image, case: Case) -> None:
    assert f"{case.refused}: " in image.refusal(**case.environment)


@pytest.mark.parametrize("option", ["--data-dir=data", "--port=1", "--ephemeral"])
def test_options_without_effect_are_refused(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["--from-environment", option])
    assert "--from-environment" in capsys.readouterr().err.splitlines()[-1]


def test_variables_are_read_only_with_the_option(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KAFKA_NUM_PARTITIONS", "many")
    assert main(["--check", "--data-dir", str(tmp_path)]) == 0
    assert main(["--check", "--from-environment"]) == 2


def test_broker_serves_with_its_variables(start_kstore: StartKstore, tmp_path: Path) -> None:
    port, data = free_port(), str(tmp_path / "logs")
    environment = {"KAFKA_LISTENERS": f"PLAINTEXT://127.0.0.1:{port}", "KAFKA_LOG_DIRS": data, "CLUSTER_ID": "a=b"}
    server = start_kstore(port=port, arguments=["--from-environment"], environment=environment | {"KAFKA_PORT": "1"})
    write(server.bootstrap, "orders", [b"tea"])
    assert values_in(server.bootstrap, "orders") == [b"tea"]
    assert read_meta_properties(data).cluster_id == "a=b"
    assert server.log_text().count("KAFKA_PORT") == 1


def test_start_script_passes_a_variable_with_a_hyphen() -> None:
    script = (Path(__file__).parents[3] / "deploy/image/files/run").read_text()
    script = script.replace("/opt/kstore/bin/kstore-server --from-environment", "printenv")
    script = script.replace("/etc/kafka/docker/announce", "")
    assert subprocess.check_output(["bash", "-c", script, "run", "SHA-256=a b", "SHA-256"]) == b"a b\n"


@pytest.mark.parametrize("path", ["/tmp", "/tmp/kafka-logs"])
def test_tmpfs_does_not_win_over_the_volume(image: Image, path: str) -> None:
    image.write("/proc/self/mounts", f"disk {VOLUME} ext4 rw 0 0\ntmpfs {path} tmpfs rw 0 0\n")
    config = image.load()
    assert (config.log_dirs, config.warnings) == ((image.root + VOLUME,), [])


@pytest.mark.parametrize("directory", ["/opt/bitnami/kafka/config", "/etc/kafka/docker", "/opt/kafka/config"])
def test_unread_file_is_refused_in_the_image(image: Image, directory: str) -> None:
    image.write(f"{directory}/server.properties", "num.partitions=2\n")
    assert f"{directory}/server.properties is not read" in image.refusal()
    Path(image.root + START_SCRIPT).unlink()
    assert image.load().num_partitions == 1


@pytest.mark.parametrize("unit", ["DAYS", "SECONDS", "M", "MB", "HOUR"])
def test_near_miss_with_another_unit_asks_for_conversion(image: Image, unit: str) -> None:
    assert ("must be converted" in image.refusal(**{f"KAFKA_LOG_RETENTION_{unit}": "9"})) == (unit != "HOUR")


def test_setting_without_the_prefix_gets_a_warning(image: Image) -> None:
    config = image.load(
        ZOOKEEPER_CONNECT="zookeeper:2181", NODE_ROLE="broker", NODE_ID="1", KAFKA_NODE_ID="1", HOME="/"
    )
    assert [each.split()[0] for each in config.warnings] == ["NODE_ROLE", "ZOOKEEPER_CONNECT"]
    assert "write KAFKA_ZOOKEEPER_CONNECT" in config.warnings[1]


@pytest.mark.parametrize(
    ("bound", "advertised", "server", "verdict"),
    [
        ("", "kafka-2", "kafka-2:9093", None),
        ("", "kafka-2", "localhost:9093", None),
        ("127.0.0.1", "kafka-2", "localhost:9093", None),
        ("", "kafka-2", "localhost:9094", "is another"),
        ("", "kafka-2", "kafka-1:9093", "is another"),
        ("", "kafka-2.pods", "kafka-0.pods.example:9093", "is another"),
        ("127.0.0.2", "localhost", "127.0.0.1:9093", "is another"),
        ("192.0.2.2", "192.0.2.2", "192.0.2.1:9093", "is another"),
        ("", "192.0.2.2", "192.0.2.1:9093", "may be another"),
        ("", "kafka-0", "kafka:9093", "may be another"),
        ("", "kafka-0", "kafka-0.pods:9093", "may be another"),
        ("", "kafka-0", "no address", "may be another"),
    ],
)
def test_combined_node_does_not_split_from_its_bootstrap_server_silently(
    image: Image, monkeypatch: pytest.MonkeyPatch, bound: str, advertised: str, server: str, verdict: str | None
) -> None:
    known = {"localhost": {"127.0.0.1"}, "127.0.0.1": {"127.0.0.1"}, "127.0.0.2": {"127.0.0.2"}}
    monkeypatch.setattr(own_quorum, "_addresses", lambda host: known.get(host, set()))
    variables = {
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_NODE_ID": "2",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENERS": f"PLAINTEXT://:9092,CONTROLLER://{bound}:9093",
        "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://{advertised}:9092",
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": server,
    }
    said = [image.refusal(**variables)] if verdict == "is another" else image.load(**variables).warnings
    assert [f"{server} {verdict} node" in each for each in said] == [True] * bool(verdict)
