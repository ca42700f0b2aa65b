"""Real brokers whose disk calls do not return. `make bench NAME=hung-disk` lets a block device hang instead."""

from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.chaos.cluster import Cluster, eventually
from tests.chaos.faults import DiskHangs, broker, happening
from tests.chaos.kraft_cluster import SESSION_KEY, KraftCluster
from tests.chaos.story import Story
from tests.chaos.test_short import load
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.judge.java import free_port

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

# No timeout takes the broker out in place of its watchdog.
PATIENT = {"replica.lag.time.max.ms": "300000", SESSION_KEY: "300000", "log.flush.interval.messages": "1"}


@pytest.mark.parametrize("only_syncs", [False, True], ids=["the loop is stuck", "requests wait"])
@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster])
def test_others_go_on_and_the_broker_returns(tmp_path: Path, kind: type[Cluster], only_syncs: bool) -> None:
    cluster, port = kind(tmp_path, failing_disks=True, overrides=PATIENT), free_port()
    server = cluster.brokers[1].server
    server.arguments = [*server.command()[3:], "--metrics-port", str(port)]

    def wait_for_metrics(*, stalled: int, left: int) -> None:
        lines = {f"kstore_stalled_log_directories {stalled:.1f}", f"kstore_left_cluster {left:.1f}"}

        def scrape() -> list[str]:
            with urlopen(f"http://localhost:{port}/metrics", timeout=30) as page:
                return [line for line in page.read().decode().splitlines() if line.startswith("kstore_")]

        eventually(scrape, wanted=lines.issubset)

    with cluster:
        cluster.create_groups_topic()
        with Story(cluster, "orders", load=load) as story:
            with happening(DiskHangs(broker(1), only_syncs=only_syncs), cluster):
                eventually(lambda: cluster.state("orders").isr, wanted=lambda isr: isr == {2, 3})
                story.wait_for_progress()
                wait_for_metrics(stalled=1, left=not only_syncs)
                assert cluster.registered() == ({1, 2, 3} if only_syncs else {2, 3})
            cluster.wait_until_in_sync()
            wait_for_metrics(stalled=0, left=0)
