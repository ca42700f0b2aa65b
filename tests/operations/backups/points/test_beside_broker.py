"""`kstore-server --backup`, with real processes."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import urllib.request
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from confluent_kafka import KafkaError, Producer

import kstore
from kstore.errors import ConfigError
from kstore.operations.backups.points.history import History
from kstore.server.config.environment.loading import config_from_environment
from kstore.server.config.server_config import ServerConfig
from tests.cli.run import Kstore
from tests.embedded.logs import first_segment, flip
from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer

extended = pytest.mark.extended


class Machines:
    def __init__(self, directory, stack, address):
        self._directory, self._stack, self.address = directory, stack, address

    def new(self, name, *options):
        server = KstoreServer(self._directory / name, options=["--backup", self.address, *options])
        self._stack.callback(server.kill)
        return server

    def started(self, name, *options):
        (server := self.new(name, *options)).start(timeout=120)
        return server

    def refusal(self, name, *options):
        (server := self.new(name, *options)).spawn_only()
        assert server.wait_for_end(120) == 1
        assert not (server.log_directory / "__cluster_metadata-0").exists()
        return server.log_tail(1)

    def is_incomplete(self):
        history = History(self.address, endpoint=None, region=None)
        return bool(history.read_state(history.sequences()[-1])[1].lagging)

    def values(self, **options):
        """Those of the newest point."""
        path = self._directory / f"restored-{os.urandom(4).hex()}"
        with suppress(kstore.BackupError):
            kstore.restore(self.address, path, **options)
            with kstore.LogStore.open(path, readonly=True) as store:
                return [each.value.decode() for each in store.log("t")] if "t" in store else []
        return None


@pytest.fixture
def machines(tmp_path):
    with ExitStack() as stack:
        yield Machines(tmp_path, stack, f"file://{tmp_path}/bucket")


def write(server, value):
    """Returns the error."""
    producer, errors = Producer({"bootstrap.servers": server.bootstrap}), []
    producer.produce("t", value, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return errors[0] and errors[0].code()


def status_of(server, capfd):
    ran = Kstore(capfd)("cluster", "status", "--json", "-b", server.bootstrap)
    return json.loads(ran.out) | {"exit": ran.status}


def problems_of(server, capfd):
    return [each["kind"] for each in status_of(server, capfd)["problems"]]


def metrics_at(port):
    with urllib.request.urlopen(f"http://localhost:{port}/metrics", timeout=30) as page:
        lines = [each.split() for each in page.read().decode().splitlines() if each.startswith("kstore_backup_")]
    return {name: float(value) for name, value in lines}


def backup_process_of(server):
    (pid,) = (
        each for task in Path(f"/proc/{server.pid}/task").iterdir() for each in (task / "children").read_text().split()
    )
    return int(pid)


def test_clean_stop_adds_a_last_point_and_an_empty_directory_needs_a_choice(machines):
    server = machines.started("old", "--restore-if-empty")
    assert write(server, "last") is None
    os.kill(backup_process_of(server), signal.SIGTERM)  # A service manager signals all processes.
    os.kill(server.pid, signal.SIGTERM)
    assert (server.wait_for_end(60), machines.values()) == (0, ["last"])
    assert "add --restore-if-empty" in (refusal := machines.refusal("new"))
    assert "an unused prefix" in refusal


@extended
@pytest.mark.minio
def test_same_command_brings_a_lost_machine_back(machines, minio, capfd):
    machines.address = minio.new_bucket()
    old = machines.started("old", "--restore-if-empty", "--metrics-port", str(port := free_port()))
    write(old, "saved")
    wait_until(lambda: machines.values() == ["saved"], timeout=60, what="a point", interval=0.5)
    assert "in use by a running backup" in machines.refusal("staging", "--restore-if-empty")
    assert metrics_at(port)["kstore_backup_age_seconds"] < 30
    assert status_of(old, capfd)["backup"]["address"] == machines.address
    assert re.search(
        rf"backup in {machines.address}: \d+ s old", Kstore(capfd)("cluster", "status", "-b", old.bootstrap).out
    )
    os.kill(backup := backup_process_of(old), signal.SIGSTOP)
    write(old, "lost")
    old.kill()
    os.kill(backup, signal.SIGKILL)

    new = machines.started("new", "--restore-if-empty")
    assert write(new, "later") is None
    old.start()
    assert write(old, "refused") == KafkaError.POLICY_VIOLATION
    assert Kstore(capfd)("consume", "t", "-e", "-b", old.bootstrap).out.split() == ["saved", "lost"]
    assert (problems_of(old, capfd), metrics_at(port)["kstore_backup_replaced"]) == (["replaced-broker"], 1)
    assert status_of(old, capfd)["exit"] == 4
    assert "give --backup an unused prefix" in old.log_text()
    for server in (old, new):
        server.stop()
    assert machines.values() == ["saved", "later"]
    assert machines.values(point=1) in ([], ["saved"])  # The old broker's points are kept.


@extended
def test_running_broker_learns_of_its_replacement(machines, tmp_path, monkeypatch):
    monkeypatch.setattr("kstore.operations.backups.points.lease.WATCH_S", 0)
    old = machines.started("old")
    write(old, "saved")
    wait_until(lambda: machines.values() == ["saved"], timeout=60, what="a point", interval=0.5)
    os.kill(backup := backup_process_of(old), signal.SIGSTOP)
    kstore.restore(machines.address, tmp_path / "new", take_over=True)
    machines.started("new")
    os.kill(backup, signal.SIGCONT)
    wait_until(lambda: write(old, "x") == KafkaError.POLICY_VIOLATION, timeout=60, what="the refusal", interval=0.5)


@extended
def test_only_a_broker_with_its_data_starts_without_the_store(machines, tmp_path, capfd):
    machines.address = f"file://{tmp_path}/disk/bucket"
    assert "mount its disk" in machines.refusal("old", "--restore-if-empty")
    (tmp_path / "disk").mkdir()
    (server := machines.started("old")).stop()
    (tmp_path / "disk").rename(tmp_path / "away")
    server.start()
    assert write(server, "kept") is None
    wait_until(lambda: problems_of(server, capfd) == ["late-backup"], timeout=60, what="the problem")
    assert status_of(server, capfd)["exit"] == 3
    os.kill(server.pid, signal.SIGTERM)
    assert server.wait_for_end(120) == 1
    assert "may lack their last records" in server.log_tail(1)


@extended
@pytest.mark.minio
def test_unreachable_store_is_not_an_empty_one(machines, minio, monkeypatch):
    machines.address = "s3://missing-bucket/shop"
    assert "missing-bucket" in machines.refusal("new", "--restore-if-empty")
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_port()}")
    assert "does not start" in machines.refusal("new", "--restore-if-empty")


@extended
def test_offline_partition_stays_behind_in_the_last_point(machines):
    server = machines.started("old", "--create-topic", "t")
    write(server, "saved")
    server.stop()
    shutil.rmtree(server.log_directory / "t-0")
    server.start()
    wait_until(machines.is_incomplete, timeout=60, what="an incomplete point", interval=0.5)
    os.kill(server.pid, signal.SIGTERM)
    assert server.wait_for_end(120) == 1
    assert (machines.is_incomplete(), machines.values(incomplete=True)) == (True, ["saved"])


@extended
def test_parent_of_a_backup_is_no_empty_address(machines, tmp_path):
    (tmp_path / "bucket" / "shop").mkdir(parents=True)
    (tmp_path / "bucket" / "shop" / "current").touch()
    assert "contains shop, and is not a backup" in machines.refusal("new", "--restore-if-empty")


@extended
def test_killed_backup_is_started_again(machines):
    server = machines.started("old")
    os.kill(backup_process_of(server), signal.SIGKILL)
    write(server, "saved")
    wait_until(lambda: machines.values() == ["saved"], timeout=60, what="a point", interval=0.5)


@extended
def test_incomplete_point_is_not_restored_at_the_start(machines, tmp_path):
    with kstore.LogStore.open(tmp_path / "old") as store:
        store.create("t")
        store.log("t").extend([bytes(1000)])
        store.log("t").append("later")
        flip(first_segment(store.log("t")), 500)
        with pytest.raises(kstore.BackupError, match="incomplete"):
            kstore.backup(tmp_path / "old", machines.address)
    assert "--incomplete" in (refusal := machines.refusal("new", "--restore-if-empty"))
    assert "--take-over" in refusal


def test_broker_refuses_the_backup_of_another_one(machines, tmp_path):
    for name in ("one", "other"):
        kstore.LogStore.open(tmp_path / name).close()
    kstore.backup(tmp_path / "one", machines.address)
    (server := machines.new("other")).spawn_only()
    assert server.wait_for_end(60) == 1
    assert "name a new prefix" in server.log_tail(1)


@extended
def test_command_adds_a_last_point_after_sigterm(machines, tmp_path):
    command = [sys.executable, "-m", "kstore.cli.main", "log", "backup", tmp_path / "old", machines.address]
    with kstore.LogStore.open(tmp_path / "old") as store:
        store.create("t")
        with subprocess.Popen([*command, "--every", "10m"]) as backup:
            wait_until(
                lambda: b'"sequence": 1' in b"".join(map(Path.read_bytes, tmp_path.glob("bucket/current"))),
                timeout=60,
                what="a point",
            )
            store.log("t").append("last")
            backup.terminate()
    assert (backup.returncode, machines.values()) == (143, ["last"])


@pytest.mark.parametrize(
    ("overrides", "error"),
    [
        (["kstore.restore.if.empty=true"], "needs the address"),
        (["kstore.backup=bucket/shop"], "'bucket/shop' is not the address of a store"),
        (["kstore.backup=file:///b", "zookeeper.connect=localhost:2181"], "kstore cluster backup"),
        (["kstore.backup=file:///b", "kstore.restore.if.empty=true", "metadata.log.dir=other"], "must be in log.dirs"),
    ],
)
def test_bad_settings_are_refused(overrides, error):
    with pytest.raises(ConfigError, match=error):
        ServerConfig.from_arguments("data", 9092, overrides)


def test_container_has_the_keys_and_a_program_refuses_them(tmp_path):
    variables = {"KAFKA_KSTORE_BACKUP": "file:///b", "KAFKA_KSTORE_RESTORE_IF_EMPTY": "true"}
    config = config_from_environment(variables | {"KAFKA_LOG_DIRS": str(tmp_path)})
    assert (config.backup_address, config.restores_if_empty) == ("file:///b", True)
    with pytest.raises(ConfigError, match="only in kstore-server"):
        kstore.Broker(tmp_path, config={"kstore.backup": "file:///b"})
