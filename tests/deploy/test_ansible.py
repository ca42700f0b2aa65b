"""The playbooks, as far as they can be tested without machines. `make lab-test` runs them."""

import base64
import json
import os
import re
import shutil
import subprocess
import sys
from datetime import timedelta
from pathlib import Path

import javaproperties
import pytest

from kstore._native.system_clock import SystemClock
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.config.server_config import ServerConfig
from tests.fix_tls import StartSecured
from tests.judge.secured_listeners import Pki

ROOT = Path(__file__).parents[2]


@pytest.fixture
def playbooks(tmp_path: Path) -> Path:
    return shutil.copytree(ROOT / "deploy/ansible", tmp_path / "ansible")


def run(directory: Path, *command: str, status: int = 0) -> str:
    variables = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(directory.parent),
        "LC_ALL": "C.UTF-8",
        # The addresses of the inventory may belong to real machines.
        "ANSIBLE_SSH_EXECUTABLE": "false",
    }
    done = subprocess.run(command, cwd=directory, env=variables, input="", capture_output=True, text=True)
    assert done.returncode == status, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def render(playbooks: Path, mark: str = "RENDERED", **variables: object) -> list[bytes]:
    """The server.properties of each broker, or with the mark CONTROLLER that of a controller."""
    shutil.copy(Path(__file__).with_name("render.yml"), playbooks)
    data = {"kstore_log_dirs": [str(playbooks / "data")]}
    output = run(playbooks, "ansible-playbook", "render.yml", "-e", json.dumps(data | variables))
    return sorted(base64.b64decode(each) for each in re.findall(rf"{mark} (\S+)", output))


@pytest.mark.extended
def test_broker_accepts_the_rendered_configuration(playbooks: Path) -> None:
    own = {"auto.create.topics.enable": False, "log.cleanup.policy": ["compact", "delete"], "num.partitions": 2}
    rack = 'Zürich "서울" \\ \U0001f3e0 a'
    texts = render(playbooks, kstore_properties=own | {"broker.rack": rack})
    assert len(texts) == 3
    for number, text in enumerate(texts, 1):
        (playbooks / "server.properties").write_bytes(text)
        output = run(playbooks, "kstore-server", "--check", "server.properties")
        assert f"broker.rack={rack} " in output
        assert output.endswith("the configuration is valid")  # without warnings
        expected = {
            "broker.id": str(number),
            "listeners": f"PLAINTEXT://172.16.0.2{number}:9092",
            "log.dirs": str(playbooks / "data"),
            "group.coordinator.rebalance.protocols": "classic,consumer,share",
            "zookeeper.connect": "172.16.0.11:2181,172.16.0.12:2181,172.16.0.13:2181/kafka",
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
            "auto.create.topics.enable": "false",
            "log.cleanup.policy": "compact,delete",
            "num.partitions": "2",
        }
        assert expected.items() <= javaproperties.loads(text).items()
        assert not {"kstore.durable", "log.flush.interval.messages"} & javaproperties.loads(text).keys()


@pytest.mark.extended
def test_brokers_get_the_address_of_the_store_and_the_durable_setting(playbooks: Path) -> None:
    text = render(playbooks, kstore_remote_url="file:///mnt/archive", kstore_durable=False)[0]
    (playbooks / "server.properties").write_bytes(text)
    config = ServerConfig.from_file(str(playbooks / "server.properties"))
    assert not config.is_durable
    assert (config.remote_store.address, config.warnings, config.notes) == ("file:///mnt/archive", [], [])


@pytest.mark.extended
def test_brokers_get_the_controllers_in_place_of_zookeeper(playbooks: Path) -> None:
    text = render(playbooks, kstore_kraft=True)[0]
    (playbooks / "server.properties").write_bytes(text)
    assert run(playbooks, "kstore-server", "--check", "server.properties").endswith("the configuration is valid")
    found = javaproperties.loads(text)
    assert found["controller.quorum.voters"] == "1001@172.16.0.11:9093,1002@172.16.0.12:9093,1003@172.16.0.13:9093"
    assert "zookeeper.connect" not in found


@pytest.mark.extended
def test_secured_cluster_gets_certificates_and_a_valid_configuration(playbooks: Path) -> None:
    def make_secrets(address: str) -> str:
        return run(playbooks, "sh", "roles/secrets/files/make_secrets.sh", "secrets", "kafka1", "kstore", address)

    secrets = playbooks / "secrets"
    assert make_secrets("old.example") == "made kafka1.kstore.pem"
    password = (secrets / "broker.password").read_text().strip()
    assert [make_secrets("172.16.0.21") for _ in range(2)] == ["made kafka1.kstore.pem", ""]
    assert not any(path.stat().st_mode & 0o077 for path in (secrets, *secrets.iterdir()))

    text = render(playbooks, kstore_secured=True)[0].decode()
    for name, source in (("keystore.pem", "kafka1.kstore.pem"), ("cluster-ca.pem", "ca.pem")):
        text = text.replace(f"/etc/kstore/{name}", str(secrets / source))
    (playbooks / "server.properties").write_text(text)
    config = ServerConfig.from_file(str(playbooks / "server.properties"))
    assert config.warnings == []
    assert config.authorizer.super_users == {"User:broker", "User:admin"}
    assert config.zookeeper_security.set_acl
    assert config.zookeeper_security.tls.truststore == str(secrets / "ca.pem")
    client = SecuredListeners(config, SystemClock(), {}).client_security("SASL_SSL")  # makes a handshake with itself
    assert (client.mechanism, client.login.password) == ("SCRAM-SHA-512", password)


@pytest.mark.extended
def test_expired_authority_is_renewed_with_its_key(playbooks: Path) -> None:
    old, secrets = Pki(playbooks / "secrets", lifetime=timedelta(days=-1)), playbooks / "secrets"
    (secrets / "ca.key").write_bytes(old.authority.key_pem)
    (secrets / "ca.pem").write_bytes(old.authority.certificate_pem)
    command = ("sh", "roles/secrets/files/make_secrets.sh", "secrets", "kafka1", "kstore", "127.0.0.1")
    assert [run(playbooks, *command) for _ in range(2)] == ["renewed ca.pem made kafka1.kstore.pem", ""]
    run(playbooks, "openssl", "verify", "-x509_strict", "-CAfile", "secrets/ca.pem", str(old.broker))
    assert (secrets / "ca.previous.pem").read_bytes() == old.authority.certificate_pem


@pytest.mark.extended
def test_only_an_expired_certificate_permits_a_restart_without_waiting(
    playbooks: Path, start_secured: StartSecured, pki: Pki
) -> None:
    endpoints = start_secured().app.context.advertised
    for listener in ("EXPIRED", "SASL_SSL", "ELSEWHERE", "PLAINTEXT"):
        arguments = ("127.0.0.1", str(endpoints[listener].port), str(pki.trust))
        output = run(playbooks, sys.executable, "roles/kstore/files/has_expired.py", *arguments)
        assert (output == "expired") == (listener == "EXPIRED")


@pytest.mark.extended
@pytest.mark.parametrize("variables", [{}, {"kstore_secured": "ture"}])
def test_inventory_must_say_whether_the_cluster_is_secured(playbooks: Path, variables: dict[str, str]) -> None:
    output = run(playbooks, "ansible-playbook", "site.yml", "-e", json.dumps(variables), status=2)
    assert "set kstore_secured for all machines" in output
    assert "UNREACHABLE" not in output


@pytest.mark.extended
@pytest.mark.parametrize(("own", "expected"), [({}, ("3", "2")), ({"default.replication.factor": 2}, ("2", "1"))])
def test_controllers_get_the_replicas_and_the_min_isr(
    playbooks: Path, own: dict[str, int], expected: tuple[str, str]
) -> None:
    found = javaproperties.loads(render(playbooks, "CONTROLLER", kstore_kraft=True, kstore_properties=own)[0])
    assert (found["default.replication.factor"], found["min.insync.replicas"]) == expected


@pytest.mark.extended
def test_faults_of_the_inventory_are_named_before_any_connection(playbooks: Path) -> None:
    inventory = playbooks / "inventory.yml"
    text = inventory.read_text().replace("kstore_broker_id: 3", "kstore_broker_id: '1', kstore_secured: true")
    text = text.replace("# kstore_secured: true", "kstore_secured: false")
    inventory.write_text(text.replace(", zookeeper_id: 2", "").replace("172.16.0.13", "172.16.0.11"))
    output = run(playbooks, "ansible-playbook", "site.yml", status=2)
    assert "kafka1 and kafka3 have the same kstore_broker_id 1" in output
    assert "zookeeper2 needs a zookeeper_id from 1 to 255" in output
    assert "zookeeper1 and zookeeper3 have the same address 172.16.0.11" in output
    assert "kstore_secured must be the same for all machines" in output
    assert "UNREACHABLE" not in output
