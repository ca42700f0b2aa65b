"""A broker never acts on the word of a node that it did not mean (rules known-zookeeper and known-peer)."""

import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from tests.chaos.machines.site import produce
from tests.judge.kafka import KafkaBroker
from tests.marks import slow

pytestmark = [pytest.mark.kafka, pytest.mark.namespaces]

QUICK_RETENTION = {"log_retention_check_interval_ms": 100, "log_initial_task_delay_ms": 0}
MONTH_AGO_MS = int(1000 * (time.time() - 30 * 86400))


def visit(zookeeper, change=lambda client: None):
    client = KazooClient(zookeeper.connect)
    client.start(30)
    try:
        change(client)
        return client.get_children("/")
    finally:
        client.stop()
        client.close()


def raise_transaction_counter(client):
    """A server refuses clients that have seen later transactions than its own."""
    for _ in range(300):
        client.set("/", b"")


def wait_for_retention(site, broker):
    checks = broker.log_text().count("canary-0: deleting")
    produce(broker, "canary", timestamp=MONTH_AGO_MS)
    site.wait(lambda: broker.log_text().count("canary-0: deleting") > checks, "a run of retention")


@pytest.mark.extended
def test_broker_keeps_its_records_beside_an_emptied_zookeeper_and_returns_to_its_own(site):
    zookeeper = site.zookeeper()
    [broker] = site.start(1, zookeeper, **QUICK_RETENTION)
    site.create(broker, "ledger", [[1]], retention_ms=-1)
    site.create(broker, "canary", [[1]], retention_ms=86_400_000)
    produce(broker, "ledger", b"precious", 10, timestamp=MONTH_AGO_MS)
    zookeeper.kill()
    (data := zookeeper.directory / "data").rename(saved := site.directory / "saved")
    zookeeper.start()
    visit(zookeeper, raise_transaction_counter)
    site.wait(lambda: broker.has_logged("ZooKeeper is not used") or not broker.stored(b"precious"), "a new session")
    assert (broker.stored(b"precious"), visit(zookeeper)) == (10, ["zookeeper"])
    status = [Path(sys.executable).with_name("kstore"), "cluster", "status", "-b", broker.bootstrap]
    assert "No ZooKeeper: broker 1" in subprocess.run(status, capture_output=True, text=True, check=False).stdout

    zookeeper.kill()
    shutil.rmtree(data)
    saved.rename(data)
    zookeeper.start()
    visit(zookeeper, raise_transaction_counter)
    site.wait(lambda: broker.log_text().count("registered, broker=1") == 2, "the next registration")
    wait_for_retention(site, broker)
    assert broker.stored(b"precious") == 10


@pytest.mark.slow
def test_start_keeps_the_records_of_a_topic_whose_settings_are_gone_and_writes_into_no_empty_zookeeper(site):
    zookeeper = site.zookeeper()
    [broker] = site.start(1, zookeeper, **QUICK_RETENTION)
    site.create(broker, "ledger", [[1]], retention_ms=-1)
    site.create(broker, "canary", [[1]], retention_ms=86_400_000)
    produce(broker, "ledger", b"precious", 10, timestamp=MONTH_AGO_MS)
    broker.stop()
    visit(zookeeper, lambda client: client.delete("/config/topics/ledger"))
    broker.start()
    wait_for_retention(site, broker)
    assert broker.stored(b"precious") == 10
    broker.stop()
    broker.overrides["zookeeper.connect"] = f"zookeeper:{(empty := site.zookeeper('empty')).port}"
    broker.spawn_only()
    assert (broker.wait_for_end() != 0, visit(empty)) == (True, ["zookeeper"])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("controller", "order"),
    [("kstore", (2, 3)), slow("kstore", (3, 2)), slow("kafka", (2, 3)), slow("kafka", (3, 2)), slow("kraft", (3, 2))],
)
def test_broker_at_the_old_address_of_another_takes_none_of_its_requests(site, controller, order):
    voters = site.quorum() if controller == "kraft" else site.zookeeper()
    if controller == "kafka":
        site.enter_context(KafkaBroker("3.9.1", site.directory / "kafka", zookeeper=voters, node_id=9))
    one, two, three = brokers = site.start(3, voters)
    site.create(one, "orders", [[1, 3], [3, 1]])
    site.create(one, "single", [[3]])
    produce(one, "orders", count=10)
    for each in (two, *([one] if controller == "kraft" else []), three):
        each.stop()
    two.move_to(three.address)
    three.move_to("127.0.1.4", is_published=False)
    for number in order:
        brokers[number - 1].start()
    if controller == "kraft":
        one.start()  # It follows broker 3.
    signs, deadline_s = ("leads to the wrong node", "is for another broker"), time.monotonic() + 20

    def has_noticed():
        return any(each.has_logged(sign) for each in (one, two) for sign in signs)

    site.wait(lambda: has_noticed() or time.monotonic() > deadline_s, "a misled connection")
    site.names["broker3"] = [three.address]
    site.wait_in_sync(one, "orders")
    produce(one, "single")
    assert has_noticed()
    assert not list(two.log_directory.glob("*-0"))


@pytest.mark.slow
def test_controller_of_another_cluster_at_the_same_name_does_not_end_the_broker(site):
    own = site.quorum()
    [broker] = site.start(1, own)
    site.create(broker, "orders", [[1]])
    other = site.quorum("others")
    other.kill()
    (stranger,), (controller,) = other.controllers, own.controllers
    stranger.port, stranger.overrides = controller.port, controller.overrides
    shutil.rmtree(stranger.log_directory)
    controller.kill()
    stranger.start()
    site.wait(lambda: broker.has_logged("not a controller of cluster") or not broker.is_running, "a misled connection")
    stranger.kill()
    controller.start()
    site.create(broker, "later", [[1]])
