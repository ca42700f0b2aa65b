"""One dead machine or name server stops no broker (rule each-address), and a whole cluster starts and stops."""

import signal
import time

import pytest

from tests.chaos.machines.site import SILENT, produce
from tests.marks import slow

pytestmark = [pytest.mark.kafka, pytest.mark.namespaces]

DOCKER_GRACE_S = 10


@pytest.mark.parametrize("has_one_name", [False, slow(True)])
def test_brokers_start_with_silent_zookeeper_machines(site, has_one_name):
    """Each broker tries the machines in a random order."""
    zookeeper = site.zookeeper()
    site.names["zookeeper"] += SILENT if has_one_name else ()
    hosts = ("zookeeper", *(() if has_one_name else SILENT))
    brokers = [
        site.broker(number, zookeeper, zookeeper_connect=",".join(f"{each}:{zookeeper.port}" for each in hosts))
        for number in (1, 2, 3, 4)
    ]
    for each in brokers:
        each.spawn_only()
    for each in brokers:
        each.wait_for("/readyz")


@pytest.mark.extended
@pytest.mark.parametrize("delay_s", [None, slow(5)])
def test_zookeeper_session_outlives_a_restart_while_the_name_server_is_slow_or_down(site, delay_s):
    zookeeper = site.zookeeper()
    site.names |= dict.fromkeys("abc", site.names["zookeeper"])
    [broker] = site.start(1, zookeeper, zookeeper_connect=",".join(f"{each}:{zookeeper.port}" for each in "abc"))
    site.name_server.delay_s = delay_s and 2 * delay_s - 1
    zookeeper.kill()
    zookeeper.start()
    site.wait(lambda: broker.log_text().count("ZooKeeper session: connected") > 1, "the next connection")
    assert not broker.has_logged("session: lost")


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["silent first address", slow("slow name server")])
def test_broker_reaches_its_controller(site, fault):
    quorum = site.quorum()
    if fault == "silent first address":
        site.names["controllers"][:0] = SILENT
    else:
        site.name_server.delay_s = 5
    [broker] = site.start(1, quorum)
    quorum.kill()
    quorum.start()
    site.create(broker, "orders", [[1]])


@pytest.mark.extended
@pytest.mark.parametrize("voters", ["stay", slow("stop too"), slow("are a dead controller")])
def test_whole_cluster_stops_within_the_grace_of_docker(site, voters):
    server = site.quorum() if voters == "are a dead controller" else site.zookeeper()
    brokers = site.start(3, server, broker_heartbeat_interval_ms=2000, broker_session_timeout_ms=9000)
    site.create(brokers[0], "orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    produce(brokers[0], "orders", count=10)
    if voters != "stay":
        server.kill()
    began_s = time.monotonic()
    for each in brokers:
        each.signal(signal.SIGTERM)
    # Once a broker has logged this, a kill does no harm. Python's own exit can take seconds on a busy machine.
    site.wait(lambda: all(each.has_logged("kstore.server.app stopped") for each in brokers), "all have stopped")
    assert time.monotonic() - began_s < DOCKER_GRACE_S
    assert [each.wait_for_end(DOCKER_GRACE_S) for each in brokers] == [0, 0, 0]


@pytest.mark.extended
@pytest.mark.parametrize("kind", ["zookeeper", slow("quorum")])
def test_syncedz_waits_for_the_isr_but_for_no_other_broker(site, kind):
    one, two = site.start(2, getattr(site, kind)())
    site.create(one, "orders", [[1, 2], [2, 1]])
    two.stop()
    # Removing the name would not do, because a broker then keeps using its last address.
    name = "broker1" if kind == "quorum" else "broker2"
    address, site.names[name] = site.names[name], ["127.0.0.250"]
    two.start()
    assert two.get("/syncedz")[0] == 503
    site.names[name] = address
    two.wait_for("/syncedz")
    site.wait_in_sync(one, "orders")

    # The broker that has stopped first starts alone, and its partitions have no leader.
    two.stop()
    one.wait_for("/syncedz")
    one.stop()
    two.start()
    two.wait_for("/syncedz")
