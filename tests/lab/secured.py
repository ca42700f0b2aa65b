"""`make lab-test-secured`: a new cluster with `kstore_secured`. Each test continues where the previous one ended.

The name of the file keeps pytest from collecting it with the other tests. CONTINUE=1 uses the lab that a failure left.
"""

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from deploy.lab.bundles import current_bundle
from deploy.lab.host import ROOT, STATE, check_host, wait_until
from deploy.lab.lab import ADDRESSES, BOOTSTRAP, BROKERS, PLAYBOOKS, SEVEN, ZOOKEEPERS
from tests.lab.alerts import promtool_test
from tests.lab.cluster import Cluster
from tests.lab.cluster_life import RULES, count_changes

pytestmark = pytest.mark.timeout(1800)

SECRETS = f"{PLAYBOOKS}/secrets"
# Prints what a client of ZooKeeper gets. The arguments are the address, and the key store or nothing.
ASK_ZOOKEEPER = """
import sys
from kazoo.client import KazooClient
store = sys.argv[2] or None
client = KazooClient(sys.argv[1], use_ssl=True, ca="/etc/kstore/cluster-ca.pem", certfile=store, keyfile=store)
for step in (
    lambda: client.start(5),
    lambda: client.get("/kafka/config/users/admin"),
    lambda: client.create("/kafka/kafka-acl/Topic/other"),
):
    try:
        step()
        print("done")
    except Exception as error:
        print(type(error).__name__)
        if not client.connected:
            break
"""
BY_HAND = """
sudo sh -e <<'END'
sh {bundle}/python/install /opt/kstore-python
/opt/kstore-python/bin/python3 -m venv /opt/kstore
/opt/kstore/bin/pip install --quiet --no-index --find-links {bundle} 'kstore[cli]'
PATH=/opt/kstore/bin:$PATH
mkdir /etc/kstore
printf '%s\\n' log.dirs=/var/lib/kstore listeners=PLAINTEXT://127.0.0.1:9092 > /etc/kstore/server.properties
sed 's/^User=kstore/DynamicUser=yes/; /^StateDirectoryMode/d' kstore.service > /etc/systemd/system/kstore.service
systemctl start kstore
echo older | kstore produce orders
test -L /var/lib/kstore

systemctl stop kstore
useradd --system --user-group --shell /usr/sbin/nologin kstore
cp kstore.service /etc/systemd/system/
systemctl daemon-reload
kstore certs localhost --dir /etc/kstore
chown kstore /etc/kstore/localhost.pem
sed -i 's|^listeners=.*|&,SSL://localhost:9093|' /etc/kstore/server.properties
echo ssl.keystore.location=/etc/kstore/localhost.pem >> /etc/kstore/server.properties
systemctl start kstore
kstore consume orders --exit-at-end
END
"""


@pytest.fixture(scope="module")
def lab() -> Cluster:
    check_host()
    lab = Cluster()
    if STATE.exists() and not os.environ.get("CONTINUE"):
        pytest.fail("a lab exists, and these tests need empty machines: make lab-down", pytrace=False)
    bundle = current_bundle()
    lab.start(*SEVEN)
    lab.prepare_ansible(bundle)
    return lab


def test_one_variable_builds_the_cluster(lab: Cluster) -> None:
    lab.set_in_inventory("kstore_secured", "true")
    lab.uncomment_in_inventory("ansible")
    output = lab.play("site.yml --diff -v")
    for password in lab["ansible"].run(f"cat {SECRETS}/*.password").split():
        assert password not in output
        assert password not in lab["kafka1"].run("sudo journalctl")
    lab["kafka1"].run("sudo kstore topics create orders && echo hello | sudo kstore produce orders")
    assert lab["kafka3"].run("sudo kstore consume orders --exit-at-end") == "hello\n"
    for name in BROKERS:
        assert "zookeeper.set.acl" not in lab[name].run("sudo journalctl --unit kstore")
        assert not lab[name].succeeds("cat /etc/kstore/keystore.pem || cat /etc/kstore/admin.properties")


def test_tls_takes_the_fast_path_under_the_bundled_python(lab: Cluster) -> None:
    for name in BROKERS:
        lab.check_bundled_python(name)


def test_second_site_changes_nothing(lab: Cluster) -> None:
    assert count_changes(lab.play("site.yml")) == 0


def test_clients_need_a_login_and_an_acl(lab: Cluster) -> None:
    machine = lab["kafka1"]
    assert not machine.succeeds(f"/opt/kstore/current/bin/kstore topics list -b {BOOTSTRAP} --timeout 3")
    machine.run("echo secret | sudo kstore users add alice")
    login = 's/username=.*/username="alice" password="secret";/'
    machine.run(f"sudo sed '{login}' /etc/kstore/admin.properties > alice.properties")
    produce = "echo mine | kstore produce orders --config alice.properties"
    assert "Topic authorization failed" in machine.run(f"{produce} 2>&1 || true")
    machine.run("sudo kstore acls add --user alice --operation Write --topic orders")
    wait_until(lambda: machine.succeeds(produce), "the ACL reaches all brokers")


def test_zookeeper_is_closed(lab: Cluster) -> None:
    machine = lab["kafka1"]
    # A certificate of the same authority, but not of a broker.
    lab["ansible"].run(f"cd {PLAYBOOKS} && sh roles/secrets/files/make_secrets.sh secrets any application 127.0.0.1")
    key_store = lab["ansible"].run(f"cat {SECRETS}/any.application.pem")
    machine.run(f"cat > application.pem <<'END'\n{key_store}END\ncat > ask.py <<'END'\n{ASK_ZOOKEEPER}END")
    for name in ("zookeeper1", "zookeeper3"):
        ask = f"/opt/kstore/current/bin/python ask.py {ADDRESSES[name]}"
        assert machine.run(f"{ask} ''").split() == ["KazooTimeoutError"]
        assert machine.run(f"{ask} application.pem").split() == ["done", "NoAuthError", "NoAuthError"]
        assert not machine.succeeds(
            f"timeout 5 bash -c 'exec 3<> /dev/tcp/{ADDRESSES[name]}/2181; echo srvr >&3; grep Mode <&3'"
        )
        assert "stored_key" in lab[name].run("sudo zkCli.sh get /kafka/config/users/admin")
    closed = machine.run("sudo kstore cluster close-zookeeper --server-config /etc/kstore/server.properties")
    assert closed.startswith("closed 0 open znodes")


def test_lost_secrets_and_a_changed_variable_stop_the_run(lab: Cluster) -> None:
    for variable, message in (
        ("kstore_secrets_dir=/tmp/none", "/tmp/none does not have the secrets of this cluster"),
        ("kstore_secured=false", "its cluster was built with kstore_secured: true"),
    ):
        output = lab.play(f"site.yml -e {variable}", fails=True)
        assert message in output
        assert count_changes(output) == 0


def test_new_certificates_restart_only_their_machines(lab: Cluster) -> None:
    def start_times() -> list[int]:
        return lab.start_times("zookeeper", ZOOKEEPERS) + lab.start_times("kstore", BROKERS)

    before = start_times()
    lab["ansible"].run(f"rm {SECRETS}/zookeeper2.*.pem {SECRETS}/kafka2.*.pem")
    lab.play("site.yml")
    assert [old != new for old, new in zip(before, start_times(), strict=True)] == [False, True, False] * 2


def test_lost_broker_is_replaced(lab: Cluster) -> None:
    lab["kafka2"].destroy()
    lab.start("kafka2")
    lab.play("replace-broker.yml -e broker=kafka2")
    assert sorted(lab["kafka2"].run("sudo kstore consume orders --exit-at-end").split()) == ["hello", "mine"]


def test_prometheus_has_the_metrics_of_the_alerts(lab: Cluster, tmp_path: Path) -> None:
    for query in ("kstore_ready == 1", 'kstore_certificate_expiry_days{store="keystore"} > 700'):
        wait_until(lambda query=query: len(lab.query(query)) == len(BROKERS), f"Prometheus has {query}")
    wait_until(lambda: len(lab.query('node_scrape_collector_success{collector="systemd"} == 1')) == 6, "dbus answers")
    file = tmp_path / "alert-tests.json"
    tests = [promtool_test(rule["alert"]) for rule in RULES]
    file.write_text(json.dumps({"rule_files": ["/etc/prometheus/kstore-alerts.yml"], "tests": tests}))
    lab["ansible"].upload(file, ".")
    lab["ansible"].run(f"promtool test rules {file.name}")


@pytest.mark.parametrize("name", ["client", "kafka4"])
def test_unit_for_a_set_up_by_hand_reads_a_private_key_and_older_data(lab: Cluster, name: str) -> None:
    """deploy/kstore.service, on an empty machine where an earlier unit with DynamicUser has written records."""
    machine = replace(lab[name], release=lab.releases[0 if name == "client" else -1])
    bundle = current_bundle()
    machine.destroy()
    machine.start()
    machine.upload(bundle, ".")
    machine.upload(ROOT / "deploy/kstore.service", ".")
    assert machine.run(BY_HAND.format(bundle=bundle.name)).splitlines()[-1] == "older"
    machine.destroy()
