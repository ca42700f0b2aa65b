"""`make lab-test-kraft`: a new cluster with `kstore_kraft`. Each test continues where the previous one ended.

The name of the file keeps pytest from collecting it with the other tests. CONTINUE=1 uses the lab that a failure left,
and SECURED=1 also sets `kstore_secured`.
"""

import json
import os
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from deploy.lab.bundles import current_bundle, version_of
from deploy.lab.host import STATE, check_host
from deploy.lab.lab import BROKERS, SEVEN, ZOOKEEPERS
from tests.judge import home
from tests.lab.cluster import Cluster
from tests.lab.cluster_life import count_changes

pytestmark = pytest.mark.timeout(1800)

RELEASE = "kafka_2.13-4.3.0"
# The present bundle under an older name.
OLD_VERSION = "0.1.1"
IS_SECURED = bool(os.environ.get("SECURED"))
only_open = pytest.mark.skipif(IS_SECURED, reason="the load has no login")


@pytest.fixture(scope="module")
def bundle() -> Path:
    check_host()
    return current_bundle()


@pytest.fixture(scope="module")
def lab(bundle: Path) -> Cluster:
    lab = Cluster()
    if os.environ.get("CONTINUE"):
        lab.prepare_ansible(bundle)
        return lab
    if STATE.exists():
        pytest.fail("a lab exists, and these tests need empty machines: make lab-down", pytrace=False)
    lab.start(*SEVEN, "client")
    with ThreadPoolExecutor() as pool:
        client = pool.submit(lab.prepare_client, bundle)
        lab.prepare_ansible(bundle)
        client.result()
    old = bundle.name.replace(version_of(bundle), OLD_VERSION)
    lab["ansible"].run(f"cp -r kstore/dist/{bundle.name} kstore/dist/{old}")
    lab.uncomment_in_inventory("kstore_kraft")
    lab.set_in_inventory("kstore_secured", str(IS_SECURED).lower())
    return lab


def status(lab: Cluster) -> dict[str, Any]:
    return json.loads(lab["kafka1"].run("sudo kstore cluster status --wait 120 --json"))


def read(lab: Cluster, topic: str) -> list[str]:
    return lab["kafka3"].run(f"sudo kstore consume {topic} --exit-at-end").split()


def test_missing_archive_is_named(lab: Cluster) -> None:
    output = lab.play("site.yml", fails=True)
    assert f"{RELEASE}.tgz is missing: download it" in output
    assert count_changes(output) == 0


def test_one_variable_builds_the_cluster(lab: Cluster, tmp_path: Path) -> None:
    """The archive has Kafka's jars from Maven, in the layout of Kafka's download."""
    with tarfile.open(tmp_path / f"{RELEASE}.tgz", "w:gz", compresslevel=1, dereference=True) as archive:
        archive.add(home.jar_directory("4.3.0"), f"{RELEASE}/libs")
    lab["ansible"].upload(tmp_path / f"{RELEASE}.tgz", "kstore/dist")
    output = lab.play(f"site.yml --diff -v -e kstore_version={OLD_VERSION}")
    print("\n" + lab["kafka1"].run("sudo kstore cluster status --wait 120"))
    assert [each["controller"] for each in status(lab)["quorum"]] == [1001, 1002, 1003]
    lab["kafka1"].run("sudo kstore topics create orders && echo hello | sudo kstore produce orders")
    assert read(lab, "orders") == ["hello"]
    listed = json.loads(lab["kafka2"].run("sudo kstore topics list --json"))
    assert (listed["partitions"], listed["replicas"]) == (6, 3)
    defaults = lab["zookeeper1"].run("sudo kafka-configs.sh --describe --entity-type brokers --entity-default")
    assert "min.insync.replicas=2" in defaults
    if IS_SECURED:
        for password in lab["ansible"].run("cat kstore/deploy/ansible/secrets/*.password").split():
            assert password not in output + lab["zookeeper1"].run("sudo journalctl")
        assert not lab["kafka1"].succeeds("/opt/kstore/current/bin/kstore topics list -b 172.16.0.21 --timeout 3")


def test_second_site_changes_nothing(lab: Cluster) -> None:
    assert count_changes(lab.play("site.yml")) == 0


def test_a_changed_variable_stops_the_run(lab: Cluster) -> None:
    for playbook in ("site.yml", "upgrade.yml"):
        output = lab.play(f"{playbook} -e kstore_kraft=false", fails=True)
        assert "its cluster was built with kstore_kraft: true" in output
        assert count_changes(output) == 0


@only_open
def test_upgrade_loses_nothing(lab: Cluster, bundle: Path) -> None:
    with lab.load("upgrade"):
        lab.play("upgrade.yml")
    for name in BROKERS:
        assert version_of(bundle) in lab[name].run("readlink /opt/kstore/current")


@only_open
def test_a_lost_controller_is_replaced_and_the_others_restart_in_turn(lab: Cluster) -> None:
    lost = ZOOKEEPERS[status(lab)["controller"] - 1001]
    others = tuple(name for name in ZOOKEEPERS if name != lost)
    brokers, controllers = lab.start_times("kstore", BROKERS), lab.start_times("kafka-controller", others)
    with lab.load("controllers"):
        lab[lost].destroy()
        lab.start(lost)
        lab["ansible"].run(f"ssh-keygen -R {lab[lost].address}")
        lab.set_in_inventory("controller_heap_mb", 200)
        lab.play("site.yml")
    assert lab.start_times("kstore", BROKERS) == brokers
    assert not set(lab.start_times("kafka-controller", others)) & set(controllers)
    assert all(each["silent_ms"] < 2000 for each in status(lab)["quorum"])


def test_a_lost_broker_is_replaced_only_if_its_records_are_given_up(lab: Cluster) -> None:
    machine = lab["kafka1"]
    machine.run("sudo kstore topics create alone --partitions 1 --replicas 1")
    machine.run("sudo kstore topics reassign alone --replicas 2 --execute --wait 60")
    lab["kafka2"].destroy()
    lab.start("kafka2")
    assert "it had the only in-sync replica of alone-0" in lab.play("replace-broker.yml -e broker=kafka2", fails=True)
    lab.play("replace-broker.yml -e broker=kafka2 -e kstore_accept_data_loss=true")
    assert status(lab)["offline"] == 0
    assert (read(lab, "orders"), read(lab, "alone")) == (["hello"], [])
