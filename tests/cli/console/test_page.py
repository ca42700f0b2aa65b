"""The console in a real browser, on a cluster of three brokers."""

from collections.abc import Iterator

import pytest
from confluent_kafka import Producer, ShareConsumer
from selenium.webdriver import Keys
from selenium.webdriver.support.select import Select

from kstore.testing import EphemeralCluster, TopicRecord
from tests.cli.run import commit
from tests.judge.browser import Browser, Console, running_console
from tests.judge.java import wait_until
from tests.testing.helpers import member, poll_until

pytestmark = [pytest.mark.extended, pytest.mark.browser]

MARKUP = "<img src=x onerror=alert(1)>"


@pytest.fixture
def console(kstore_cluster: EphemeralCluster) -> Iterator[Console]:
    kstore_cluster.create_topic("orders", partitions=2)
    kstore_cluster.fill("orders", [{"id": number} for number in range(1000)])
    commit(kstore_cluster.bootstrap_servers, "billing", "orders", {0: 400})
    with running_console(kstore_cluster.bootstrap_servers, "--write") as started:
        yield started


@pytest.mark.slow
def test_overview_shows_a_broker_that_is_down_and_a_cluster_that_is_gone(browser, console, kstore_cluster):
    browser.get(console.url)
    browser.find(".tile", "Healthy")
    browser.find(".tile", "Lag 600")
    browser.find("tr", kstore_cluster.brokers[2], "up", "free")
    assert len(browser.all(".plot canvas")) == 2
    kstore_cluster.faults.stop_broker(2)
    browser.find("tr", kstore_cluster.brokers[2], "down")
    browser.find("tr", "orders under-replicated", "broker 2 is down")
    for broker in (1, 3):
        kstore_cluster.faults.stop_broker(broker)
    browser.find(".banner", "no broker answers", "These figures are from")
    browser.find(".tile", "Unreachable")


def test_keyboard_leads_to_a_record_whose_text_stays_text(browser, console, kstore_cluster):
    value = f'{{"big":12345678901234567890,"html":"{MARKUP}","list":[]}}'
    kstore_cluster.fill("odd", [TopicRecord(b"\x00\xffAB", key=MARKUP), TopicRecord(value, headers={MARKUP: "7"})])
    browser.get(console.url)
    browser.find("h1", "Overview")
    browser.keys(Keys.TAB, Keys.TAB, Keys.ENTER)
    browser.find("tr", "orders 2 3 1,000")
    browser.keys("/", "odd")
    browser.find("h1", "Topics 1")
    browser.find("a", "odd").send_keys(Keys.ENTER)
    browser.find("summary", "big").send_keys(Keys.ENTER)
    formatted = browser.find("pre", "big").text
    assert formatted == f'{{\n  "big": 12345678901234567890,\n  "html": "{MARKUP}",\n  "list": []\n}}'
    browser.find("h3", f"Header {MARKUP}")
    browser.find("summary", MARKUP, "hex 00 ff 41 42").click()
    browser.find("pre", "0000 00 ff 41 42 ..AB")
    assert browser.all("main img") == []
    browser.find("a", "Partitions").click()
    browser.find("tr", "leads", "0 2")
    browser.find("a", "Configuration").click()
    browser.find("tr", "min.insync.replicas 2")


def test_records_are_browsed_searched_and_followed(browser, console, kstore_cluster):
    browser.get(f"{console.url}#/topics/orders")
    browser.find("#progress", "Paused: 100 records")
    browser.find("summary", '{"id": 999}')
    Select(browser.find("select")).select_by_value("offset")
    browser.find("[name=place]").send_keys("380", Keys.ENTER)
    browser.find("#progress", "Paused: 100 records", "of 240 offsets")
    browser.find("button", "Continue").click()
    browser.find("#progress", "Paused: 200 records")

    Select(browser.find("select")).select_by_value("latest")
    browser.find("[name=search]").send_keys('ID": 77', Keys.ENTER)
    browser.find("#progress", "Complete: 11 matching records, 1,000 of 1,000 offsets")
    browser.find("mark", 'id": 77')

    browser.find("button", "Follow").click()
    browser.find("#progress", "Following")
    kstore_cluster.fill("orders", [{"id": 77_000}, "other"])
    browser.find("summary", "77000")
    browser.find("button", "Stop").click()
    browser.find("#progress", "Paused: 1 matching record")

    browser.find("[name=search]").clear()
    browser.find("button", "Follow").click()
    browser.find("#progress", "Following: 100 records")
    browser.find("button", "Stop").click()
    kstore_cluster.fill("orders", range(5000))
    browser.find("button", "Continue").click()
    browser.find("#progress", "4,900 offsets skipped to keep up")


@pytest.mark.slow
def test_groups_show_lag_members_and_open_transactions(browser, console, kstore_cluster):
    producer = Producer({"bootstrap.servers": kstore_cluster.bootstrap_servers, "transactional.id": MARKUP})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", "open", partition=1)
    producer.flush(60)
    with member(kstore_cluster, "orders", group_id=f"a/b {MARKUP} 100%", client_id="reader") as consumer:
        poll_until(consumer, consumer.assignment)
        browser.get(f"{console.url}#/groups")
        browser.find("tr", "billing Empty Classic 0 601")
        browser.find("tr", f"orders 1 {MARKUP}", "500 1")
        browser.find("a", "a/b").click()
        browser.find("h1", f"a/b {MARKUP} 100%")
        browser.find("tr", "reader", "orders-0, orders-1")
        browser.find("tr", "orders 0 no commit 500 500")
        browser.find(".tile", "Lag 1,001 steady")
    assert browser.all("main img") == []
    producer.abort_transaction(60)


def carry_out(browser: Browser, question: str, result: str) -> None:
    browser.find("dialog p", question)
    browser.find("dialog button", "Confirm").click()
    browser.find("dialog p", result)
    browser.keys(Keys.ESCAPE)


def test_each_change_needs_a_confirmation(browser, console, kstore_cluster):
    browser.get(f"{console.url}#/topics")
    browser.find("button", "Create a topic").click()
    browser.keys("audit", Keys.TAB, "4", Keys.ENTER)
    browser.find("dialog p", "Create audit with 4 partitions")
    assert "audit" not in kstore_cluster.topics
    carry_out(browser, "Create audit", "Created audit.")

    browser.find("a", "audit").click()
    browser.find("button", "Produce a record").click()
    browser.keys("ann", Keys.TAB, Keys.TAB, "서울", Keys.TAB, "trace=7")
    browser.find("dialog button", "Continue").click()
    carry_out(browser, "with the key ann to audit?", "at offset 0.")
    kstore_cluster.assert_topic("audit", [TopicRecord("서울", "ann", {"trace": "7"})])

    browser.find("button", "Empty the topic").click()
    browser.find("dialog p", "Delete all records of audit (1 offset)?")
    browser.keys(Keys.ENTER)  # the focus is on Cancel
    assert len(kstore_cluster.read("audit")) == 1
    browser.find("button", "Empty the topic").click()
    carry_out(browser, "Delete all records", "Emptied audit")
    kstore_cluster.assert_topic("audit", [])

    browser.get(f"{console.url}#/groups/billing")
    browser.find("button", "Reset offsets").click()
    browser.find("[name=to]").send_keys(Keys.CONTROL, "a", Keys.NULL, "-10", Keys.ENTER)
    carry_out(browser, "from 600 to 20.", "Reset 2 offsets of billing.")
    assert kstore_cluster.committed_offsets("billing") == {("orders", 0): 490, ("orders", 1): 490}


@pytest.mark.slow
def test_share_group_has_a_lag_and_can_be_reset(browser, console, kstore_cluster):
    with ShareConsumer({"bootstrap.servers": kstore_cluster.bootstrap_servers, "group.id": "workers"}) as consumer:
        consumer.subscribe(["orders"])
        kstore_cluster.wait_for_group("workers")
        browser.get(f"{console.url}#/groups")
        browser.find("tr", "workers Stable Share 1")
        browser.find("a", "workers").click()
        # Only a fetch gives the group its start offsets.
        wait_until(
            lambda: not consumer.poll(0.1) and "orders 1 500" in " ".join(browser.find("main").text.split()),
            timeout=60,
            what="a start offset",
        )
    browser.find("button", "Reset offsets").click()
    browser.find("[name=to]").send_keys(Keys.CONTROL, "a", Keys.NULL, "-10", Keys.ENTER)
    carry_out(browser, "to 20.", "Reset 2 offsets of workers.")
    browser.find("th", "Start offset")
    browser.find("tr", "orders 1 490 500 10")


def test_page_asks_for_the_token_and_has_two_themes(browser, kstore_cluster, tmp_path):
    (tmp_path / "token").write_text("0123456789abcdef\r\n", "utf-8-sig")
    with running_console(kstore_cluster.bootstrap_servers, "--token-file", str(tmp_path / "token")) as console:
        browser.get(f"{console.url}#/topics")
        browser.find("[name=token]").send_keys("0123456789abcdef", Keys.ENTER)
        browser.find(".empty", "No topics")
        browser.find(".badge", "read-only")
        assert browser.all("dialog") == []
        light = browser.find("body").value_of_css_property("background-color")
        browser.find("#theme").click()
        assert browser.find("body").value_of_css_property("background-color") != light


@pytest.mark.slow
def test_offline_partitions_come_first(browser, console, kstore_cluster):
    kstore_cluster.create_topic("single", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.faults.stop_broker(kstore_cluster.leader("single", 2))
    for page, texts in (
        ("overview", ["single offline", "partition 2"]),
        ("topics", ["single", "1 partition offline"]),
        ("topics/single/partitions", ["2 offline"]),
    ):
        browser.get(f"{console.url}#/{page}")
        browser.find("tbody tr:first-child", *texts)
    browser.find(".tile", "1 partition offline")
