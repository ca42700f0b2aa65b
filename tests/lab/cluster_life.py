"""`make lab-test`: the life of one cluster. Each test continues where the previous one has ended.

The name of the file keeps pytest from collecting it with the other tests. CONTINUE=1 uses the lab that a failure left.
"""

import json
import os
import re
import subprocess
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from deploy.lab.bundles import current_bundle, earlier_bundle, version_of
from deploy.lab.cgroups import TOP, memory_top
from deploy.lab.host import ROOT, STATE, check_host, run, wait_until
from deploy.lab.lab import BOOTSTRAP, BROKERS, PLAYBOOKS, SEVEN, ZOOKEEPERS
from tests.lab.alerts import promtool_test
from tests.lab.cluster import JAVA, Cluster

pytestmark = pytest.mark.timeout(1800)

# The last release. It runs on Debian's Python.
OLD_COMMIT, OLD_VERSION = "8d1d89d8", "0.9.0"
UPGRADE_SEGMENTS = "kafka-logs/upgrade-*[0-9]/*.log"  # not those of moved replicas, which end with -delete
MONITORING = ROOT / "deploy/monitoring"
RULES = yaml.safe_load((MONITORING / "alerts.yml").read_text())["groups"][0]["rules"]


@pytest.fixture(scope="module")
def bundle() -> Path:
    check_host()
    return current_bundle()


@pytest.fixture(scope="module")
def lab(bundle: Path) -> Cluster:
    lab = Cluster()
    if os.environ.get("CONTINUE"):
        lab.prepare_ansible(bundle)  # the playbooks may have been corrected
        return lab
    if STATE.exists():
        pytest.fail("a lab exists, and these tests need empty machines: make lab-down", pytrace=False)
    old = [earlier_bundle(OLD_COMMIT, release.python) for release in lab.releases]
    lab.start(*SEVEN, "client")
    with ThreadPoolExecutor() as pool:
        client = pool.submit(lab.prepare_client, bundle)
        lab.prepare_ansible(*old, bundle)
        client.result()
    return lab


def checksums(directory: Path, pattern: str) -> dict[Path, int]:
    return {path: zlib.crc32(path.read_bytes()) for path in directory.glob(pattern)}


def count_changes(output: str) -> int:
    counts = re.findall(r"ok=\d+ changed=(\d+)", output)
    assert counts, output
    return sum(map(int, counts))


def test_machines_are_booted_systems_apart_from_the_host(lab: Cluster) -> None:
    for machine in (lab[name] for name in SEVEN):
        found = machine.run("hostname; systemctl is-system-running --wait; cut -d. -f1 /etc/debian_version")
        assert found.split() == [machine.name, "running", machine.release.number]
        assert machine.run("ip route show default") == ""
        assert int(machine.cgroup.memory_limit_file.read_text()) == 4 << 30
    assert str(STATE) not in Path("/proc/self/mounts").read_text()
    assert "vb-kafka" not in run("ip", "link")


def test_bad_machines_are_named_with_the_cause(lab: Cluster) -> None:
    lab["kafka1"].set_connected(False)
    python = lab["kafka2"].run("readlink /usr/bin/python3").strip()
    lab["kafka2"].run(r"printf '#!/bin/sh\necho Python 3.9.2' > old; chmod +x old; sudo ln -sf ~/old /usr/bin/python3")
    lab["kafka3"].run("sudo mount -t tmpfs -o size=1m full /data && sudo fallocate -l 1m /data/filler")
    lab["kafka3"].run("sudo systemd-run --unit other python3 -m http.server --directory /srv 9092")
    wait_until(lambda: lab["kafka3"].run("ss -Hltn 'sport = :9092'"), "the port is taken")
    output = lab.play("site.yml", fails=True)
    assert re.search(r"\[kafka1\]: UNREACHABLE.*172.16.0.21 port 22: (No route|Connection timed out)", output)
    assert "kafka2: /usr/bin/python3 is Python 3.9.2, but 3.11 or newer is needed" in output
    assert "kafka3: the disk of /data/kafka-logs is full: 0 MB are free" in output
    assert re.search(r"kafka3: port 9092 is in use by process \d+ \(python3\)", output)
    assert count_changes(output) == 0
    lab["kafka2"].run(f"sudo ln -sf {python} /usr/bin/python3")
    lab["kafka3"].run("sudo umount /data && sudo systemctl stop other")
    assert count_changes(lab.play("site.yml", fails=True)) == 0  # the unreachable machine alone stops the run
    lab["kafka1"].set_connected(True)


def test_missing_bundle_is_named(lab: Cluster) -> None:
    output = lab.play("site.yml -e kstore_bundles=/srv", fails=True)
    assert re.search(r"kafka3: /srv has no bundle kstore-\*-\*-\w+ that brings a Python", output)
    assert count_changes(output) == 0


def test_unusable_python_of_the_inventory_is_named(lab: Cluster) -> None:
    paths = {"kafka1": "/usr/bin/python3", "kafka2": "/opt/missing/python3", "kafka3": "python3"}
    script = "; ".join(f"s|{name}: {{|&kstore_python: {path}, |" for name, path in paths.items())
    lab["ansible"].run(f"sed '{script}' {PLAYBOOKS}/inventory.yml > other.yml")
    output = lab.play("site.yml -i ~/other.yml", fails=True)
    assert re.search(r"kafka1: kstore_python /usr/bin/python3 is Python 3\.1[13]\.\d+, but 3.14 or newer", output)
    assert "kafka2: kstore_python /opt/missing/python3 does not start" in output
    assert "kafka3: kstore_python must be an absolute path" in output
    assert count_changes(output) == 0


def test_site_continues_after_interruptions(lab: Cluster) -> None:
    site = f"site.yml -e kstore_version={OLD_VERSION}"
    lab.interrupt_play(site, lab.written_file("zookeeper1", "/usr/lib/jvm").exists, "zookeeper1")
    lab.interrupt_play(site, lab.written_file("kafka1", "/opt/kstore/releases").exists, "kafka1")
    output = lab.play(site)
    assert re.search(r"kafka1: skipped, [^:]+: [^:]*vm\.dirty_background_bytes", output)
    assert [each["broker"] for each in lab.status()["brokers"] if each["alive"]] == [1, 2, 3]
    for name in ("zookeeper1", "zookeeper3"):
        assert "[1, 2, 3]" in lab[name].run("zkCli.sh ls /kafka/brokers/ids")
    for name in BROKERS:
        assert lab[name].run("sudo stat -c %U /data/kafka-logs/meta.properties") == "kstore\n"
        assert lab[name].run("cat /proc/sys/net/ipv4/tcp_slow_start_after_idle") == "0\n"
        assert not lab[name].succeeds("command -v cc || command -v gcc")
        assert lab.running_python(name) == f"/usr/bin/python{lab[name].release.python}"


def test_second_site_changes_nothing_although_a_newer_bundle_exists(lab: Cluster) -> None:
    before = lab.start_times("kstore", BROKERS), lab.start_times("zookeeper", ZOOKEEPERS)
    assert count_changes(lab.play("site.yml")) == 0
    assert (lab.start_times("kstore", BROKERS), lab.start_times("zookeeper", ZOOKEEPERS)) == before


def test_upgrade_stops_at_the_first_failure_and_can_go_back(lab: Cluster) -> None:
    first = "kafka2" if lab.status()["controller"] == 1 else "kafka1"
    others = tuple(name for name in BROKERS if name != first)
    before = lab.start_times("kstore", others)
    drop_ins, reload = "/run/systemd/system/kstore.service.d", "sudo systemctl daemon-reload"
    with lab.load("failed-upgrade"):
        # Only the service meets this fault. The check before the restart would find wrong permissions of the file.
        hidden = r"printf '[Service]\nInaccessiblePaths=/data/kafka-logs/.lock\n'"
        lab[first].run(f"sudo mkdir -p {drop_ins} && {hidden} | sudo tee {drop_ins}/fault.conf && {reload}")
        output = lab.play("upgrade.yml", fails=True)
        assert re.search(rf"{first}: kstore does not become ready.*Permission denied", output)
        lab[first].run(f"sudo rm {drop_ins}/fault.conf && {reload}")
        lab.play(f"upgrade.yml -e kstore_version={OLD_VERSION}")
    assert lab.start_times("kstore", others) == before
    assert {lab.running_version(name) for name in BROKERS} == {OLD_VERSION}


def test_upgrade_under_load(lab: Cluster, bundle: Path) -> None:
    controller = f"kafka{lab.status()['controller']}"
    with lab.load("upgrade") as load:
        output = lab.play("upgrade.yml")
    assert re.findall(r"Start kstore\] \*+ changed: \[(\w+)", output)[2:] == [controller]
    assert {lab.running_version(name) for name in BROKERS} == {version_of(bundle)}
    for name in BROKERS:
        lab.check_bundled_python(name)
    assert load.result["ack_gap_s"] <= 1


def test_broker_changes_to_the_python_of_the_inventory_and_back(lab: Cluster, bundle: Path) -> None:
    lab["kafka1"].upload(bundle, ".")
    lab["kafka1"].run(f"sudo rm -rf /opt/own && sudo sh {bundle.name}/python/install /opt/own")
    site = "site.yml --limit kafka1"
    with lab.load("own-python"):
        lab.play(f"{site} -e kstore_python=/opt/own/bin/python3")
        assert lab.running_python("kafka1").startswith("/opt/own/bin/")
        assert not lab["kafka1"].succeeds("test -e /opt/kstore/current/python")
        assert count_changes(lab.play(f"{site} -e kstore_python=/opt/own/bin/python3")) == 0
        lab.play(site)
    lab.check_bundled_python("kafka1")


def test_java_programs_send_and_consume_in_three_ways(lab: Cluster) -> None:
    client, senders = lab["client"], ["SendAndForget", "SendSync", "SendAsync"]
    lab.kstore("topics create basic01 --partitions 1")
    for sender in senders:
        client.run(f"{JAVA} {sender} {BOOTSTRAP} {sender}")
    for reader in ("AutoCommit", "CommitSync", "CommitAsync"):
        process_id = client.run(f"{JAVA} {reader} {BOOTSTRAP} {reader} auto.offset.reset=earliest &> read & echo $!")
        describe = f"groups describe {reader} || true"
        wait_until(lambda ask=describe: re.search(r"basic01 +0 +3 +3 +0", lab.kstore(ask)), f"{reader} commits")
        client.run(f"kill {process_id}")
        lines = client.run("grep ^basic01 read && rm read").splitlines()
        assert lines == [f"basic01, 0, {offset}, key, {sender}" for offset, sender in enumerate(senders)]


def test_wrong_settings_stop_no_broker(lab: Cluster) -> None:
    before = lab.start_times("kstore", BROKERS)
    output = lab.play("""upgrade.yml -e '{"kstore_properties": {"log.retention.hour": 1}}'""", fails=True)
    assert re.search(r"\[kafka\d\]: FAILED.*did you mean log.retention.hours", output)
    assert not any(lab[name].succeeds("sudo grep retention.hour /etc/kstore/server.properties") for name in BROKERS)
    output = lab.play("""upgrade.yml -e '{"kstore_log_dirs": ["/data/other"]}'""", fails=True)
    assert "kafka2: /data/kafka-logs has partitions, but is not in kstore_log_dirs" in output
    lab["ansible"].run(f"cd {PLAYBOOKS} && sed 's/broker_id: 3/broker_id: 9/' inventory.yml > ~/other.yml")
    lab["ansible"].run(f"mkdir -p older/kstore-{OLD_VERSION}-cp311-x86_64")
    output = lab.play("upgrade.yml -i ~/other.yml -e kstore_bundles=$HOME/older", fails=True)
    assert "its logs belong to broker 3, but kstore_broker_id is 9" in output
    assert "the newest bundle is older than its version" in output
    assert lab.start_times("kstore", BROKERS) == before


def test_alerts_and_dashboard_find_their_metrics(lab: Cluster) -> None:
    lab.uncomment_in_inventory("ansible")
    lab.set_in_inventory("prometheus_interval_s", 5)
    lab.play("monitoring.yml")
    for name, port in (("ansible", 9090), ("kafka1", 9100)):
        assert lab[name].run(f"ss -Hltn sport = :{port}").split()[3::5] == [f"{lab[name].address}:{port}"]
    panels = json.loads((MONITORING / "grafana-dashboard.json").read_text())["panels"]
    queries = [name for rule in RULES for name in re.findall(r"(?:up|\w+_\w+)(?:\{.*?\})?", rule["expr"])]
    # A function is no metric, and this cluster has neither TLS nor KRaft controllers. It gets its store later.
    absent = ("max_over_time", "kstore_remote_", "kstore_certificate_expiry_days", "kafka-controller.service")
    queries = [name for name in queries if not any(word in name for word in absent)]
    queries += [panel["targets"][0]["expr"].replace("$__rate_interval", "1m") for panel in panels]
    with lab.load("monitored"):
        for query in queries:
            wait_until(lambda query=query: lab.query(query), f"Prometheus has {query}")
    assert lab.query('ALERTS{alertstate="firing",alertname!="DiskAlmostFull"}') == []  # that is the host's disk


def test_each_alert_fires_for_its_fault_alone(lab: Cluster, tmp_path: Path) -> None:
    tests = [promtool_test(rule["alert"]) for rule in RULES]
    file = tmp_path / "alert-tests.json"
    file.write_text(json.dumps({"rule_files": ["/etc/prometheus/kstore-alerts.yml"], "tests": tests}))
    lab["ansible"].upload(file, ".")
    lab["ansible"].run(f"promtool test rules {file.name}")


def test_controller_is_cut_off_and_returns(lab: Cluster) -> None:
    machine = lab[f"kafka{lab.status()['controller']}"]
    with lab.load("cut-off") as load:
        machine.set_connected(False)
        lab.wait_for_alert("BrokerDown", machine.name)
        lab.wait_for_alert("PartitionsUnderReplicated", state="pending")
        load.wait_for_progress()
        machine.set_connected(True)
        lab.wait_in_sync()
    assert load.result["ack_gap_s"] <= 45


@pytest.mark.parametrize("stop", ["shut_down", "cut_power"])
def test_broker_returns_with_its_machine(lab: Cluster, stop: str) -> None:
    with lab.load(stop) as load:
        getattr(lab["kafka3"], stop)()
        load.wait_for_progress()
        assert lab.status()["under_replicated"] > 0
        lab["kafka3"].start()
        lab.wait_in_sync()


def test_no_broker_restarts_while_another_is_down_and_an_interrupted_change_is_completed(lab: Cluster) -> None:
    before = lab.start_times("kstore", ("kafka1",))
    change = """upgrade.yml --limit kafka1 -e '{"kstore_properties": {"log.retention.hours": 24}}'"""
    lab["kafka2"].run("sudo systemctl stop kstore")
    assert "kafka2: the broker is not in the cluster" in lab.play(f"{change} -e kstore_wait_s=3", fails=True)
    assert lab.start_times("kstore", ("kafka1",)) == before
    lab["kafka2"].run("sudo systemctl start kstore")
    configuration = lab.written_file("kafka1", "/etc/kstore/server.properties")
    lab.interrupt_play(change, lambda: "log.retention.hours" in configuration.read_text())
    lab.play(change)
    assert lab.start_times("kstore", ("kafka1",)) > before


def test_clients_do_not_notice_the_loss_of_the_zookeeper_leader(lab: Cluster) -> None:
    ask = "exec 3<> /dev/tcp/$HOSTNAME/2181 && echo srvr >&3 && cat <&3"
    (leader,) = (lab[name] for name in ZOOKEEPERS if "Mode: leader" in lab[name].run(ask))
    expirations = "sum(kafka_server_sessionexpirelistener_zookeeperexpires_total)"
    with lab.load("zookeeper-lost") as load:
        leader.set_connected(False)
        leader.destroy()
        before = lab.query(expirations)[0]["value"][1]
        lab.wait_for_alert("MachineDown", leader.name)  # takes longer than a session
        assert lab.kstore("topics create with-two-members") == "created with-two-members\n"
        assert lab.query(expirations)[0]["value"][1] == before
    assert max(load.result["ack_gap_s"], load.result["read_gap_s"]) <= 1
    leader.start()
    lab["ansible"].run(f"ssh-keygen -R {leader.address}")


def test_empty_members_of_zookeeper_do_not_outvote_the_last_one(lab: Cluster) -> None:
    """One member is empty after the previous test, and the client machine takes the place of a second one."""
    second = next(lab[name] for name in ZOOKEEPERS if (lab[name].data / "zookeeper").exists())
    lab["ansible"].run(f"sed s/{second.address}/{lab['client'].address}/ {PLAYBOOKS}/inventory.yml > other.yml")
    output = lab.play("site.yml -i ~/other.yml", fails=True)
    assert f"{second.name}: most members of ZooKeeper are empty" in output
    assert count_changes(output) == 0


def test_site_rebuilds_a_member_and_applies_changes_under_load(lab: Cluster) -> None:
    lab.set_in_inventory("zookeeper_heap_mb", 400)
    with lab.load("repair"):
        lab.play("site.yml")
    for name in ZOOKEEPERS:
        assert "-Xmx400m" in lab[name].run("ps -o args= -C java")


def test_add_broker_under_load(lab: Cluster) -> None:
    lab.start("kafka4")
    lab["kafka4"].run("sudo mount -t tmpfs -o size=1500m small /data")  # a later test fills it
    lab.set_in_inventory("machine_min_free_mb", 100)
    assert "give -e broker=NAME" in lab.play("add-broker.yml -e broker=kafka4", fails=True)
    lab.uncomment_in_inventory("kafka4")
    has_replica = "sudo ls /data/kafka-logs | grep -q '[0-9]$'"
    with lab.load("add") as load:
        lab.interrupt_play("add-broker.yml -e broker=kafka4", lambda: lab["kafka4"].succeeds(has_replica))
        lab.play("add-broker.yml -e broker=kafka4")
    partitions = lab.partitions(load.topic)
    assert {len(each["replicas"]) for each in partitions} == {3}
    assert sum(4 in each["isr"] for each in partitions) == 9
    assert any(each["leader"] == 4 for each in partitions)
    wait_until(lambda: lab.query('up{job="kstore",instance="kafka4"} == 1'), "Prometheus scrapes kafka4")


def test_replace_broker_under_load(lab: Cluster) -> None:
    lost = checksums(lab["kafka2"].data, UPGRADE_SEGMENTS)
    assert lost
    lab.kstore("topics create single --partitions 1")
    lab.kstore("topics reassign single --replicas 2 --execute --wait 60")
    with lab.load("replace"):
        lab["kafka2"].destroy()
        lab.start("kafka2")
        output = lab.play("replace-broker.yml -e broker=kafka2", fails=True)
        assert "kafka2: its disk is empty, but it had the only in-sync replica of single-0." in output
        lab.wait_for_alert("PartitionsOffline")
        lab.play("replace-broker.yml -e broker=kafka2 -e kstore_accept_data_loss=true")
        assert lab.status()["partitions"] == []
    assert checksums(lab["kafka2"].data, UPGRADE_SEGMENTS) == lost


def test_broker_continues_after_a_full_disk(lab: Cluster) -> None:
    before = lab.start_times("kstore", ("kafka4",))
    with lab.load("full"):
        assert not lab["kafka4"].succeeds("sudo dd if=/dev/zero of=/data/filler bs=1M count=1600")
        assert "kafka4: the disk of /data/kafka-logs is full" in lab.play("upgrade.yml", fails=True)
        lab.wait_for_alert("DiskAlmostFull", "kafka4")
        wait_until(lambda: lab.status()["under_replicated"], "kafka4 leaves an ISR")
        lab["kafka4"].run("sudo rm /data/filler")
        lab.wait_in_sync()
    assert lab.start_times("kstore", ("kafka4",)) == before


def test_site_turns_on_tiered_storage(lab: Cluster) -> None:
    """The machines share no file system, so only kafka1 has the directory, and it holds the only replica."""
    lab["kafka1"].run("sudo install -d -o kstore /srv/archive")
    lab.set_in_inventory("kstore_remote_url", "file:///srv/archive")
    lab.play("site.yml")
    lab.kstore("topics create history --partitions 1 -c min.insync.replicas=1 -c segment.ms=1s")
    lab.kstore("topics reassign history --replicas 1 --execute --wait 60")
    lab.kstore("topics alter history -c remote.storage.enable=true -c local.retention.bytes=0")
    lab.kstore("produce history <<< archived")
    first_segment = lab["kafka1"].data / f"kafka-logs/history-0/{0:020d}.log"
    assert first_segment.parent.exists()
    wait_until(lambda: not first_segment.exists(), "the record leaves the broker's disk")
    assert lab.kstore("consume history --exit-at-end") == "archived\n"
    for name in re.findall(r"kstore_remote_\w+", " ".join(rule["expr"] for rule in RULES)):
        wait_until(lambda name=name: lab.query(name), f"Prometheus has {name}")


def test_site_corrects_the_address_of_a_store_that_fails(lab: Cluster) -> None:
    lab["kafka1"].run("sudo mv /srv/archive /srv/moved")
    lab.kstore("produce history <<< later")
    wait_until(lambda: "Remote storage fails" in lab.kstore("cluster status || true"), "the status shows the outage")
    lab.set_in_inventory("kstore_remote_url", "file:///srv/moved")
    lab.play("site.yml")
    assert lab.kstore("consume history --exit-at-end") == "archived\nlater\n"


def test_site_runs_the_backup(lab: Cluster) -> None:
    lab["kafka1"].run("sudo install -d -o kstore /srv/backups")
    lab.set_in_inventory("kstore_backup_url", "file:///srv/backups/shop")
    assert "not current yet" not in lab.play("site.yml")
    assert "current as of" in lab["kafka1"].run("sudo kstore log points file:///srv/backups/shop --max-age 1m")
    assert not lab["kafka2"].succeeds("systemctl is-active kstore-backup")


def test_site_changes_nothing_at_the_end(lab: Cluster) -> None:
    assert count_changes(lab.play("site.yml")) == 0


def check_lab_down() -> None:
    paths = [STATE, TOP, memory_top()]
    assert all(path.exists() for path in paths)
    run("make", "lab-down")
    assert not any(path.exists() for path in paths)


def test_lab_down_leaves_nothing(lab: Cluster) -> None:
    check_lab_down()


def test_lab_down_leaves_nothing_of_an_interrupted_start() -> None:
    machine = Cluster()["kafka1"]
    with subprocess.Popen([sys.executable, "-m", "deploy.lab", "start", *BROKERS], cwd=ROOT) as process:
        wait_until((machine.directory / "console.log").exists, "kafka1 boots")
        process.kill()
    check_lab_down()
