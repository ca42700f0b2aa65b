"""References in a configuration resolve to the same values as with Kafka's own config providers."""

from pathlib import Path

import pytest

from kstore.errors import ConfigError
from kstore.server.config.config_providers import resolved
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig

CLASSES = "org.apache.kafka.common.config.provider"
PROVIDERS = {
    "config.providers": "env, file,dir,own",
    "config.providers.env.class": f"{CLASSES}.EnvVarConfigProvider",
    "config.providers.file.class": f"{CLASSES}.FileConfigProvider",
    "config.providers.dir.class": f"{CLASSES}.DirectoryConfigProvider",
    "config.providers.own.class": "org.example.Own",
}
ENVIRONMENT = {"DATA": "/data", "RACK": "r1"}


@pytest.fixture
def secrets(tmp_path: Path) -> Path:
    (tmp_path / "kafka.properties").write_text("count=3\nname = värde\n", encoding="utf-8")
    (tmp_path / "rack").write_text("r2\n")
    return tmp_path


def value_of(text: str, **more: str) -> str:
    given = PROVIDERS | {f"config.providers.{name.replace('_', '.')}": value for name, value in more.items()}
    properties = [Property(name, value, "file:1") for name, value in {**given, "broker.rack": text}.items()]
    return resolved(properties, ENVIRONMENT)[-1].value


def test_references_are_replaced_where_they_stand(secrets: Path) -> None:
    assert value_of("${env:DATA}/a,${env:DATA}/b") == "/data/a,/data/b"
    assert value_of(f"${{file:{secrets}/kafka.properties:name}}") == "värde"
    assert value_of(f"${{dir:{secrets}:rack}}") == "r2\n"
    assert value_of("${other:DATA} ${plain} $") == "${other:DATA} ${plain} $"


@pytest.mark.parametrize(
    ("text", "more", "message"),
    [
        ("${env:NONE}", {}, "the environment has no variable NONE"),
        ("${env:DATA}", {"env_param_allowlist_pattern": "KAFKA_.*"}, "DATA is not in allowlist.pattern, KAFKA_"),
        ("${env:DATA}", {"env_param_allowlist_pattern": "("}, "allowlist.pattern '\\('"),
        ("${env:path:DATA}", {}, "an environment variable has no path"),
        ("${file:count}", {}, "the path between the provider and the key is missing"),
        ("${file:SECRETS/none:count}", {}, "none: cannot be read: No such file"),
        ("${file:SECRETS/kafka.properties:none}", {}, "kafka.properties has no key none"),
        ("${file:SECRETS/kafka.properties:count}", {"file_param_allowed_paths": "/run"}, "not in allowed.paths, /run"),
        ("${dir:SECRETS/../x:rack}", {"dir_param_allowed_paths": "SECRETS"}, "not in allowed.paths"),
        ("${dir:SECRETS:none}", {}, "none: cannot be read: No such file"),
        ("${dir:SECRETS:../rack}", {}, "is not the name of a file"),
        (
            "${own:DATA}",
            {},
            "config.providers.own.class is org.example.Own; kstore supports Kafka's EnvVarConfigProvider",
        ),
    ],
)
def test_invalid_reference_in_a_value_is_reported(secrets: Path, text: str, more: dict[str, str], message: str) -> None:
    more = {name: value.replace("SECRETS", str(secrets)) for name, value in more.items()}
    with pytest.raises(ConfigError, match=f"file:1: broker.rack: .*{message}"):
        value_of(text.replace("SECRETS", str(secrets)), **more)


def test_broker_is_configured_by_its_environment(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PARTITIONS", "5")
    file = tmp_path / "server.properties"
    file.write_text(
        f"config.providers=env\nconfig.providers.env.class={CLASSES}.EnvVarConfigProvider\n"
        "log.dirs=/d\nnum.partitions=${env:PARTITIONS}\n"
    )
    config = ServerConfig.from_file(str(file), ["default.replication.factor=${env:PARTITIONS}"])
    assert (config.num_partitions, config.default_replication_factor) == (5, 5)
    assert config.notes == []
