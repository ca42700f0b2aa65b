"""The console during an outage. `KSTORE_PICTURES` names a directory for a picture of each state."""

import os

import pytest

from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from tests.cli.run import commit
from tests.judge.browser import running_console
from tests.judge.java import free_port

pytestmark = [pytest.mark.browser, pytest.mark.slow]


@pytest.fixture
def page(browser, kstore_cluster):
    """Opens a page, and waits for an element with the given texts."""
    kstore_cluster.create_topic("orders", partitions=50, replicas=3, retention_ms=86_400_000)
    kstore_cluster.create_topic("single", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.fill("single", [b"x" * 1000] * 300)
    commit(kstore_cluster.bootstrap_servers, "billing", "orders", {0: 0})
    with running_console(kstore_cluster.bootstrap_servers) as console:

        def show(name: str, selector: str, *texts: str) -> None:
            browser.get(f"{console.url}#/{name}")
            browser.find(selector, *texts)
            if directory := os.environ.get("KSTORE_PICTURES"):
                browser.save_screenshot(f"{directory}/{name.replace('/', '-')}-{selector.strip('.')}.png")

        yield show


def test_brokers_and_problems_are_on_the_first_screen_and_ids_have_their_nouns(page, browser, kstore_cluster):
    page("overview", ".tile", "One copy", "all partitions in sync")
    kstore_cluster.faults.stop_broker(down := kstore_cluster.leader("single", 0))
    page("overview", "tr", "orders under-replicated", f"broker {down} is down", "50 partitions: 0-49")
    assert browser.find(".problems").rect["y"] < min(650, browser.find(".plot").rect["y"])
    browser.find(".tile", "1 partition offline (single)")
    browser.find(".tile", "53 partitions, without internal ones")
    browser.find(".advice a", "docs/failures/disks.md")
    page("topics/orders/partitions", "tr", f"broker {down} out of sync")
    page("topics/single/records", ".banner", "The records of partition 0 are missing")


def test_configuration_has_units(page, browser):
    page("topics/orders/configuration", "tr", "retention.ms 1 day 86400000")
    browser.find("tr", "segment.bytes 1.0 GiB")
    browser.find("tr", "max.compaction.lag.ms no limit")


@pytest.mark.kstore(process=False)
def test_running_moves_show_their_progress(page, kstore, kstore_cluster, monkeypatch):
    monkeypatch.setattr(ClusterMember, "start_fetching", lambda *_: None)
    words = ("topics", "reassign", "single", "--replicas", "1,2", "--execute", "-b", kstore_cluster.bootstrap_servers)
    assert kstore(*words).status == 0
    page("overview", ".all-moves", "3 partitions: 0 B of", "KiB copied")
    page("overview", ".tile", "3 moves", "KiB left")
    page("topics/single/partitions", "tr", "being added")


def test_port_forward_does_not_show_the_brokers_as_down(browser, kstore_broker):
    bootstrap = kstore_broker.bootstrap_servers
    kstore_broker.advertise("127.0.0.1", free_port())
    with running_console(bootstrap) as console:
        browser.get(console.url)
        browser.find(".tile", "Addresses unreachable")
        browser.find(".tile", "1 of 1")
