"""The console shows nothing old or partial as current, and changes nothing unasked. In a real browser.

The tests with the fixture `bootstrap` also run with Kafka.
"""

import json
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from selenium.webdriver import ActionChains, Keys

from kstore.clock import ManualClock
from kstore.server.metadata.contact import LostContact
from tests.cli.console.test_finding import enter
from tests.cli.run import Ran, commit
from tests.cli.troubles import troubled_cluster
from tests.judge.browser import Browser, Console, running_console
from tests.judge.java import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.browser]

Run = Callable[..., Ran]
# Requests wait until the test calls `release`.
HOLD_CHANGES = """
    const usual = fetch;
    window.fetch = async (path, options) => {
      if (options.body?.includes("confirmed")) await new Promise((release) => Object.assign(window, { release }));
      return usual(path, options);
    };
"""


@pytest.fixture
def console(bootstrap: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Console]:
    monkeypatch.setenv("TZ", "JST-9")  # The page's times are in UTC wherever the console runs.
    with running_console(bootstrap, "--write") as started:
        yield started


@pytest.fixture
def run(kstore, bootstrap: str, topic: str, tmp_path: Path) -> Run:
    """Runs a command, in which @ stands for the test's topic and group. `values` are written as JSON records."""

    def run(line: str, values: list[dict] | None = None) -> Ran:
        (tmp_path / "input").write_text("\n".join(map(json.dumps, values or ())))
        source = ["--json", "-f", tmp_path / "input"] if values else []
        ran = kstore(*line.replace("@", topic).split(), *source, "-b", bootstrap)
        assert ran.status == 0, ran
        return ran

    return run


def numbered(count: int) -> list[dict]:
    return [{"key": f"k{n}", "value": f"{'hit' if n % 8 == 0 else 'other'} {n}"} for n in range(count)]


def committed(run: Run) -> list[int | None]:
    return [each["committed"] for each in run("groups describe @ --json").rows[0]["offsets"]]


def confirm(browser: Browser) -> None:
    browser.find("dialog button", "Confirm").click()


# --- settings ---


def test_topic_and_broker_say_how_safe_records_are(browser, console, run, topic):
    run("topics create @ -c cleanup.policy=compact -c retention.ms=7d -c flush.messages=1")
    browser.get(f"{console.url}#/topics/{topic}/configuration")
    browser.find(
        "#safety", "survive a power cut, rest on one copy, and may be deleted when a newer record has the same key"
    )
    browser.find("tr", "retention.ms does not apply")
    run("topics alter @ -c cleanup.policy=delete -c retention.bytes=1GiB -c flush.messages=9")
    browser.find("#safety", "can be lost in a power cut", "after 7 days or when their partition exceeds 1.0 GiB")
    browser.find("#safety", "whole segments, so records often stay longer, and a partition can exceed")
    browser.find("tr", "retention.ms 7 days")
    browser.find("a", "Overview").click()
    browser.find("td a", "Broker").click()
    browser.find("#safety", "Unless a topic has its own settings", "power cut, rest on one copy, and ")


def test_replicated_topic_names_the_copies_that_an_acknowledgement_needs(browser, kstore_cluster):
    kstore_cluster.create_topic("t", retention_ms=-1)
    with running_console(kstore_cluster.bootstrap_servers) as console:
        browser.get(f"{console.url}#/topics/t")
        browser.find("#safety", "rest on 3 copies (at least 2 with acks=all), and are kept until you delete them")


# --- changes ---


def test_second_click_on_continue_meets_the_question(browser, console, run, topic):
    run("topics create @")
    run("produce @", numbered(9))
    run("groups reset-offsets @ --topic @ --to 4 --execute")
    with browser.screen(1280, 800):
        browser.get(f"{console.url}#/groups/{topic}")
        browser.find("button", "Reset offsets").click()
        for mistake in ("1799031337000", "20270104"):
            enter(browser, "to", mistake)
            browser.find("dialog .banner", f"has no offset {mistake}")
        browser.find("[name=to]").send_keys(Keys.CONTROL, "a", Keys.NULL, "end")
        before = (button := browser.find("dialog button", "Continue")).rect
        button.click()
        browser.find("dialog", "to the end?", "Partition 0: from 4 to 9")
        assert browser.find("dialog button", "Confirm").rect["y"] > before["y"] + before["height"]
        ActionChains(browser, duration=0).click().perform()
        assert committed(run) == [4]
        confirm(browser)
        browser.find("dialog", "Reset 1 offset", "Partition 0: from 4 to 9")
    assert committed(run) == [9]


def test_cancel_is_disabled_once_the_change_is_sent(browser, console, run, topic):
    run("topics create @")
    run("produce @", numbered(3))
    browser.get(f"{console.url}#/topics/{topic}")
    browser.find("#progress", "Complete: 3 records")
    browser.execute_script(HOLD_CHANGES)
    browser.find("button", "Empty the topic").click()
    confirm(browser)
    browser.find("dialog button:disabled", "Cancel")
    browser.keys(Keys.ESCAPE, Keys.ESCAPE)
    browser.find("dialog button:disabled", "Cancel")
    browser.execute_script("release()")
    browser.find("dialog p", "3 offsets deleted")
    browser.find(".records", "No records.")


def test_list_shows_own_and_foreign_changes(browser, console, run, topic):
    run("topics create @")
    run("produce @", numbered(1))
    browser.get(f"{console.url}#/topics/{topic}")
    browser.find("summary", "hit 0")
    for is_tombstone, text in ((True, "null"), (False, "typed")):
        browser.find("button", "Produce a record").click()
        assert not browser.find("[name=tombstone]").is_selected()
        browser.find("dialog [name=key]").send_keys("own")
        browser.find("[name=value]").send_keys("typed")
        if is_tombstone:
            browser.find("[name=tombstone]").click()
            assert not browser.all("[name=value]")[0].is_displayed()
        browser.find("dialog button", "Continue").click()
        confirm(browser)
        browser.find("dialog button", "Close").click()
        browser.find("summary", "own", text)
    run("topics empty @")
    run("produce @", [{"value": "later"}])
    browser.find(".records", "No records.")
    browser.find(".banner", "1 newer offset")
    browser.find("a", "Show the latest records").click()
    browser.find("summary", "later")


@pytest.mark.parametrize("api", ["CreateTopics", "Produce"])
def test_change_that_times_out_is_shown_as_unconfirmed(browser, kstore_broker, api):
    kstore_broker.create_topic("t")
    with running_console(kstore_broker.bootstrap_servers, "--write") as console:
        browser.get(f"{console.url}#/topics{'/t' if api == 'Produce' else ''}")
        browser.find("button", "Produce a record" if api == "Produce" else "Create a topic").click()
        browser.keys("new", Keys.ENTER)
        browser.find("dialog button", "Confirm")
        kstore_broker.faults.error("REQUEST_TIMED_OUT", api=api, after_work=True)
        confirm(browser)
        assert "--timeout" not in browser.find("dialog", "It may still happen").text
        assert browser.all("dialog .bad") == []


# --- searches ---


def test_download_has_all_matches_or_says_that_it_has_not(browser, console, run, topic, tmp_path):
    run("topics create @ -p 2")
    run("produce @", numbered(2000))
    browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    browser.get(f"{console.url}#/topics/{topic}/records?search=hit")
    browser.find("#progress", "Paused: 100 matching records", "More may match")
    assert browser.find("progress").get_property("position") < 0.6
    for title, file, count in (("only the 100", f"{topic}-part.jsonl", 100), ("all matches", f"{topic}.jsonl", 250)):
        browser.find("button", f"Download {title}").click()
        path = tmp_path / file
        wait_until(lambda path=path: path.exists() and path.stat().st_size > 0, timeout=60, what=file)
        assert len({json.loads(line)["key"] for line in path.read_text().splitlines()}) == count


@pytest.mark.parametrize("start", ["time&place=-2h", "time&place=2020-01-01 02:55:37 UTC", "offset&place=-1"])
def test_shared_address_shows_the_same_records(browser, console, run, topic, start):
    run("topics create @")
    run("produce @", [{"value": "first", "timestamp": round(1000 * time.time()) - 3_600_000}])
    browser.get(f"{console.url}#/topics/{topic}/records?start={start}")
    browser.find("#progress", "Complete: 1 record,")
    run("produce @", [{"value": "second"}])
    address = browser.current_url
    assert "-2h" not in address
    browser.get("about:blank")
    browser.get(address)
    browser.find(".banner", "1 newer offset")
    browser.find("#progress", "Complete: 1 record,")
    browser.find("summary", "first")


@pytest.mark.parametrize("field", ["key", "search"])
def test_pasted_key_may_end_with_a_space(browser, console, run, topic, field):
    run("topics create @")
    run("produce @", numbered(3))
    browser.get(f"{console.url}#/topics/{topic}")
    enter(browser, field, "k1 ")
    browser.find("#progress", "Complete: 1 matching")


def test_phone_shows_the_lag(browser, console, run, topic):
    run("topics create @")
    run("produce @", numbered(77))
    group = f"{topic}{'x' * 40}"
    run(f"groups reset-offsets {group} --topic @ --to 0 --execute")
    with browser.screen(390, 800):
        for page, name in (("groups", group), (f"groups/{group}", topic)):
            browser.get(f"{console.url}#/{page}")
            row = browser.find("tbody tr", name, "77")
            last = [each for each in row.find_elements("css selector", "td") if each.is_displayed()][-1]
            assert (last.text, last.rect["x"] + last.rect["width"] <= 390) == ("77", True)


# --- failures ---


def test_page_needs_the_printed_token(browser, console):
    browser.get(console.url)
    browser.find("h1", "Overview")
    browser.execute_script("sessionStorage.clear()")
    browser.find("h1", "needs its token")
    browser.get(console.printed)
    browser.find("h1", "Overview")


def test_new_tab_gets_the_token_from_an_open_one_and_nothing_keeps_it(browser, console):
    browser.get(console.printed)
    browser.find("h1", "Overview")
    first = browser.current_window_handle
    browser.switch_to.new_window("tab")
    try:
        browser.get(console.printed.partition("#")[0])
        browser.find(".badge", "up")
        assert browser.execute_script("return localStorage.getItem('token')") is None
    finally:
        browser.close()
        browser.switch_to.window(first)


def test_frozen_console_shows_no_old_health(browser, console):
    browser.get(console.url)
    browser.find(".badge", "up")
    console.process.send_signal(signal.SIGSTOP)
    try:
        browser.find(".banner", "does not answer", "These figures are from")
        browser.find(".tile", "State Unknown")
        browser.find("tr .badge", "unknown")
    finally:
        console.process.send_signal(signal.SIGCONT)
    browser.find(".badge", "up")


@pytest.mark.parametrize(
    ("tab", "selector", "text"), [("records", "summary", "kept"), ("configuration", "tr", "retention.ms")]
)
def test_tab_recovers_when_the_broker_returns(browser, kstore_broker, tab, selector, text):
    kstore_broker.fill("t", ["kept"])
    with running_console(kstore_broker.bootstrap_servers) as console:
        browser.get(console.url)
        browser.find(".tile", "Healthy")
        kstore_broker.faults.stop_broker()
        assert "in sync" not in browser.find(".tile", "Unreachable").text
        browser.get(f"{console.url}#/topics/t/{tab}")
        browser.find("#safety", "unknown")
        kstore_broker.faults.start_broker()
        browser.find(selector, text)


def test_group_without_a_coordinator_has_a_dash_and_a_gap(browser, kstore_broker):
    kstore_broker.fill("t", ["a", "b"])
    commit(kstore_broker.bootstrap_servers, "g", "t", {0: 1})
    with running_console(kstore_broker.bootstrap_servers) as console:
        browser.get(f"{console.url}#/groups/g")
        browser.find(".tile", "Lag 1")
        kstore_broker.faults.error("COORDINATOR_LOAD_IN_PROGRESS", api="ListGroups", times=None)
        browser.find(".tile", "Lag \N{EN DASH}")
        browser.find("a", "Overview").click()
        browser.find(".plot[aria-label='Lag of all groups, now \N{EN DASH}']")


def test_user_who_may_not_list_groups_sees_no_lag_of_zero(browser, new_kstore_broker):
    config = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
    with running_console(new_kstore_broker(config=config).bootstrap_servers) as console:
        browser.get(console.url)
        browser.find(".tile", "Lag \N{EN DASH} the groups are unknown")
        browser.find("a", "Groups").click()
        browser.find(".empty", "some may be missing")


def test_overview_points_at_the_broker_that_is_cut_off(browser, tmp_path, monkeypatch):
    with troubled_cluster(tmp_path) as cluster, running_console(cluster.brokers.bootstrap_servers) as console:
        for node in cluster.all[1:]:
            lost = LostContact(1, "fetching from", 60, "timed out")
            monkeypatch.setattr(node.context.backend.member.fetchers, "lost_contacts", lambda lost=lost: [lost])
        browser.get(console.url)
        browser.find(".tile.bad", "Broker 1 cut off")
        assert "Cut off" in browser.find("tr:has(.badge.bad)", "Broker 1").text
        assert browser.find(".problems").rect["y"] < browser.find(".plot").rect["y"]


def test_certificate_turns_red_when_it_expires(browser, start_broker, pki):
    clock = ManualClock(int(1000 * time.time()))
    listeners = {"node.id": "1", "listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"}
    broker = start_broker(overrides=listeners | pki.stores(pki.issue("broker", days=1)), clock=clock)
    with running_console(f"127.0.0.1:{broker.port}") as console:
        browser.get(console.url)
        browser.find(".tile.warn", "Certificate expires")
        clock.advance(hours=25)
        browser.find(".tile.bad", "Certificate expired")
        browser.find("tr .badge.bad", "Certificate expired")
