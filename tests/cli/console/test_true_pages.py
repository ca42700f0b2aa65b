"""The console does what it has asked, and says what a list or a group lacks. In a real browser."""

import json
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer
from selenium.webdriver import Keys

from kstore.testing import EphemeralBroker, TopicRecord
from tests.cli.console.test_finding import enter
from tests.cli.console.test_no_surprises import confirm
from tests.cli.run import commit
from tests.judge.browser import PRINTED, Console, running_console
from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer

pytestmark = [pytest.mark.extended, pytest.mark.browser]

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def broker() -> Iterator[EphemeralBroker]:
    with EphemeralBroker(config={"kstore.defaults": "safe"}) as started:
        yield started


@pytest.fixture(scope="module")
def console(broker: EphemeralBroker) -> Iterator[Console]:
    with running_console(broker.bootstrap_servers, "--write") as started:
        yield started


@pytest.fixture
def run(kstore, broker, topic):
    """Runs a command, in which @ stands for the test's topic and group."""

    def run(line):
        ran = kstore(*line.replace("@", topic).split(), "-b", broker.bootstrap_servers)
        assert ran.status == 0, ran
        return ran

    return run


def committed(run):
    return [each["committed"] for each in run("groups describe @ --json").rows[0]["offsets"]]


def recreate(run, broker, topic, values):
    run("topics delete @")
    broker.fill(topic, values)


def ask_reset(browser, to, partitions=""):
    browser.find("button", "Reset offsets").click()
    browser.find("[name=partitions]").send_keys(Keys.CONTROL, "a", Keys.NULL, partitions)
    enter(browser, "to", to)


# --- groups ---


def test_group_shows_the_age_of_its_lag_and_no_old_trend(browser, broker, console, topic):
    now_ms = round(1000 * time.time())
    broker.fill(topic, [TopicRecord("v", timestamp_ms=now_ms - (5 if n < 900 else 3) * HOUR_MS) for n in range(930)])
    commit(broker.bootstrap_servers, topic, topic, {0: 0})
    browser.get(f"{console.url}#/groups/{topic}")
    browser.find(".tile", "Age of the lag 5 h")
    commit(broker.bootstrap_servers, topic, topic, {0: 900})
    console.page(f"group?name={topic}", lambda data: data["lag"] == 30)
    began_s = console.request("pages/groups")[1]["time_s"]
    wait_until(lambda: console.request("pages/groups")[1]["time_s"] > began_s, timeout=60, what="new figures")
    assert console.page(f"group?name={topic}")["trend"] == 0
    browser.refresh()
    browser.find(".tile", "Lag 30 steady")
    browser.find("tr", topic, "3 h 30")


def test_failing_record_is_marked_and_can_be_skipped_alone(browser, broker, console, run, topic):
    broker.create_topic(topic, partitions=2)
    broker.fill(topic, ["fine", "fine"], partition=0)
    broker.fill(topic, ["fine", "poison", "fine", "fine"], partition=1)
    run("groups reset-offsets @ --topic @ --to beginning --share --execute")
    config = {"bootstrap.servers": broker.bootstrap_servers, "group.id": topic}
    worker = ShareConsumer(config | {"share.acknowledgement.mode": "explicit"})
    worker.subscribe([topic])

    def is_reported():
        for message in worker.poll(0.2):
            is_fine = message.value() == b"fine"
            worker.acknowledge(message, AcknowledgeType.ACCEPT if is_fine else AcknowledgeType.RELEASE)
        return (console.request(f"pages/group?name={topic}")[1].get("data") or {}).get("failing")

    try:
        wait_until(is_reported, timeout=100, what="the failing record")
        browser.get(f"{console.url}#/groups")
        browser.find("tr", topic, "Record keeps failing")
        browser.find("td a", topic).click()
        browser.find("#failing", f"{topic}-1, offset 1", "dead-letter")
        browser.find("td .badge a", "offset 1").click()
        browser.find(".whole pre", "poison")
    finally:
        worker.close()
    console.page(f"group?name={topic}", lambda data: data["members"] == 0)
    browser.back()
    browser.find(".tile", "Lag 1")
    browser.find("#failing", f"{topic}-1, offset 1")
    ask_reset(browser, "2", "1")
    browser.find("dialog", "in 1 partition", "from 1 to 2. It forgets", "Partition 1: from 1 to 2")
    confirm(browser)
    browser.find("dialog", "Reset 1 offset")
    assert committed(run) == [2, 2]


# --- questions ---


def test_confirm_deletes_only_the_offsets_of_the_question(browser, broker, console, run, topic):
    broker.fill(topic, ["old"] * 10)
    browser.get(f"{console.url}#/topics/{topic}")
    browser.find("button", "Empty the topic").click()
    browser.find("dialog", "(10 offsets)")
    broker.fill(topic, ["new"] * 50)
    confirm(browser)
    browser.find("dialog", "10 offsets deleted. It keeps 50 offsets")
    assert [each.value for each in broker.read(topic)] == [b"new"] * 50
    browser.find("dialog button", "Close").click()
    browser.find("button", "Empty the topic").click()
    browser.find("dialog", "(50 offsets)")
    recreate(run, broker, topic, ["other"] * 70)
    confirm(browser)
    browser.find("dialog .banner", "created again since the question")
    assert len(broker.read(topic)) == 70


def test_confirm_resets_to_the_offsets_of_the_question(browser, broker, console, run, topic):
    broker.fill(topic, ["old"] * 10)
    commit(broker.bootstrap_servers, topic, topic, {0: 1})
    browser.get(f"{console.url}#/groups/{topic}")
    ask_reset(browser, "end", "5")
    browser.find("dialog .banner", "has no partition 5")
    enter(browser, "partitions", "0")
    browser.find("dialog", "from 1 to 10")
    commit(broker.bootstrap_servers, topic, topic, {0: 2})
    confirm(browser)
    browser.find("dialog .banner", "has moved since the question")
    browser.find("dialog button", "Continue").click()
    browser.find("dialog", "from 2 to 10")
    broker.fill(topic, ["new"] * 7)
    confirm(browser)
    browser.find("dialog", "Reset 1 offset")
    assert committed(run) == [10]


def test_reset_commits_no_offset_that_was_deleted_after_the_question(broker, console, run, topic):
    broker.fill(topic, ["old"] * 10)
    commit(broker.bootstrap_servers, topic, topic, {0: 9})
    plan = console.ask("write", action="reset", group=topic, topic=topic, to="beginning")["plan"]
    run("topics empty @ --until 5")
    assert "have been deleted since the question" in str(console.request("write", {"confirmed": plan})[1])
    assert committed(run) == [9]


def test_question_is_confirmed_only_once(broker, console, topic):
    broker.create_topic(topic)
    plan = console.ask("write", action="produce", topic=topic, value="v")["plan"]
    assert [console.request("write", {"confirmed": plan})[0] for _ in range(2)] == [200, 409]
    assert len(broker.read(topic)) == 1


def test_typed_record_outlasts_back_and_cancel(browser, broker, console, topic):
    broker.create_topic(topic)
    browser.get(f"{console.url}#/topics/{topic}")
    browser.find("button", "Produce a record").click()
    browser.find("[name=value]").send_keys("te")
    for way_back, letter in (("Cancel", "a"), ("Back", "s")):
        browser.find("dialog button", "Continue").click()
        browser.find("dialog button", "Confirm")
        browser.find("dialog button", way_back).click()
        if way_back == "Cancel":
            browser.find("button", "Produce a record").click()
        browser.find("[name=value]:enabled").send_keys(letter)
    browser.find("dialog button", "Continue").click()
    confirm(browser)
    broker.assert_topic(topic, ["teas"], timeout_s=60)


def test_impossible_changes_are_refused_before_the_question(browser, broker, console, topic):
    browser.get(f"{console.url}#/topics")
    browser.find("button", "Create a topic").click()
    enter(browser, "topic", "bad name")
    assert "Confirm" not in browser.find("dialog:has(.banner.bad)", "bad name").text
    broker.create_topic(topic, cleanup_policy="compact")
    commit(broker.bootstrap_servers, topic, topic, {0: 0})
    browser.get(f"{console.url}#/topics/__consumer_offsets")
    browser.find("h1", "__consumer_offsets")
    assert "Empty the topic" not in browser.find("main").text
    for name, words in (("__consumer_offsets", "internal"), (topic, "only compact")):
        assert words in console.request("write", {"action": "empty", "topic": name})[1]["error"]


# --- lists of records ---


def reopen(browser):
    address = browser.current_url
    browser.get("about:blank")
    browser.get(address)


@pytest.mark.parametrize("start", ["latest", "offset&place=-3"])
def test_shared_address_names_its_deleted_records(browser, broker, console, run, topic, start):
    broker.fill(topic, ["a", "b", "c"])
    browser.get(f"{console.url}#/topics/{topic}/records?start={start}")
    browser.find("#progress", "Complete: 3 records")
    run("topics empty @ --until 1")
    browser.find(".banner", "1 offset of this list are missing")
    reopen(browser)
    browser.find("#progress", "Incomplete: 2 records")
    run("topics empty @")
    broker.fill(topic, ["new"])
    reopen(browser)
    browser.find("#progress", "Incomplete: 0 records")
    browser.find(".banner", "3 offsets of this list are missing")
    recreate(run, broker, topic, ["x", "y", "z"])
    reopen(browser)
    browser.find(".banner", "deleted and created again")
    assert browser.all("summary") == []
    browser.find("a", "Show the present records").click()
    browser.find("#progress", "Complete: 3 records")


def test_download_has_no_other_or_fewer_records(browser, broker, console, run, topic, tmp_path):
    broker.fill(topic, ["old"] * 150)
    browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    browser.get(f"{console.url}#/topics/{topic}")
    browser.find("#progress", "Paused: 100 records")
    run("topics empty @ --until 20")
    browser.find("button", "Download all").click()
    browser.find(".banner", "The oldest 20 offsets", "The listed records are newer")
    if browser.all(".toolbar .banner"):  # The download has noticed the deletion before the page did.
        browser.find("button", "Download all").click()
    file = tmp_path / f"{topic}-part.jsonl"
    wait_until(lambda: file.exists() and file.stat().st_size > 0, timeout=60, what=file.name)
    assert [json.loads(line)["offset"] for line in file.read_text().splitlines()] == list(range(20, 150))
    recreate(run, broker, topic, ["other"] * 150)
    browser.find("button", "only the 100 listed").click()
    browser.find(".banner", "Nothing was saved", "deleted and created again")


def test_follow_reads_new_partitions_and_notices_a_new_topic(browser, broker, console, run, topic):
    broker.fill(topic, ["first"])
    browser.get(f"{console.url}#/topics/{topic}/records?follow=true")
    browser.find("summary", "first")
    run("topics alter @ --partitions 3")
    broker.fill(topic, ["added"], partition=2)
    browser.find("summary", "added")
    recreate(run, broker, topic, ["other"] * 3)
    browser.find(".banner", "deleted and created again")


def test_search_by_time_has_only_records_between_its_times(browser, broker, console, topic):
    hours = {"before": 1, "start": 2, "late": 0, "after": 4, "within": 3}
    broker.create_topic(topic, retention_ms=-1)
    broker.fill(topic, [TopicRecord(value, timestamp_ms=1 + hour * HOUR_MS) for value, hour in hours.items()])
    browser.get(f"{console.url}#/topics/{topic}/records?start=time&place=1970-01-01 02:00")
    browser.find("#progress", "Complete: 3 records")
    enter(browser, "until", "1970-01-01 04:00")
    browser.find("#progress", "Complete: 2 records")
    reopen(browser)
    browser.find("#progress", "Complete: 2 records")
    assert [each.text for each in browser.all("summary .value")] == ["start", "within"]
    enter(browser, "until", "1970-01-01 01:00")
    browser.find(".banner", "must be a time after the start")


def test_search_marks_the_letters_that_it_has_found(browser, broker, console, topic):
    broker.fill(topic, ["İİİ in Izmir (west)"])
    browser.get(f"{console.url}#/topics/{topic}/records?search=izmir (W")
    assert browser.find("mark").text == "Izmir (w"


# --- the frame ---


def test_phone_shows_names_and_states(browser, broker, console):
    broker.fill(name := "customer-orders.payments-confirmed.v2", ["v"])
    with browser.screen(390, 800):
        for page, text, state in (("topics", name, "in sync"), ("overview", "Broker 1", "up")):
            browser.get(f"{console.url}#/{page}")
            cell, badge = browser.find("td", text).rect, browser.find("td .badge", state).rect
            assert (cell["width"] >= 100, badge["x"] + badge["width"] <= 390) == (True, True)
            tables = browser.all(".scroll")
            assert [each.get_property("scrollWidth") - each.get_property("clientWidth") for each in tables] == [0]


def test_overview_shows_the_age_of_the_backup(browser, tmp_path):
    server = KstoreServer(tmp_path / "broker", options=["--backup", f"file://{tmp_path}/bucket"])
    server.start(timeout=120)
    try:
        with running_console(server.bootstrap) as console:
            browser.get(console.url)
            browser.find(".tile", "Age of the backup", " s", f"{tmp_path}/bucket")
    finally:
        server.stop()


def test_all_tabs_work_after_a_restart(browser, broker):
    def open_tab(address):
        browser.switch_to.new_window("tab")
        browser.get(address)

    listen, first = ("--listen", str(free_port())), browser.current_window_handle
    try:
        with running_console(broker.bootstrap_servers, *listen) as old:
            browser.get(old.url)
            browser.find("h1", "Overview")
        with running_console(broker.bootstrap_servers, *listen) as new:
            del PRINTED[new.url]
            browser.find("h1", "needs its token")
            open_tab(new.url)
            enter(browser, "token", new.printed)
            browser.find(".badge", "up")
            open_tab(new.url)
            browser.find(".badge", "up")
            browser.switch_to.window(first)
            browser.find(".badge", "up")
    finally:
        for handle in set(browser.window_handles) - {first}:
            browser.switch_to.window(handle)
            browser.close()
        browser.switch_to.window(first)
