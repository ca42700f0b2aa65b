"""Paging from new to old, in a real browser."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.testing import EphemeralBroker, TopicRecord
from tests.judge.browser import Browser, Console, running_console
from tests.judge.java import wait_until

pytestmark = [pytest.mark.extended, pytest.mark.browser]

START_MS = int(time.time()) * 1000 - 3_600_000
HOLD_NEXT_STEP = """
    const usual = fetch;
    window.fetch = async (path, options) => {
      if (path === "api/older") await new Promise((release) => Object.assign(window, { release, fetch: usual }));
      return usual(path, options);
    };
"""


@pytest.fixture(scope="module")
def broker() -> Iterator[EphemeralBroker]:
    with EphemeralBroker(config={"log.cleaner.backoff.ms": "100"}) as started:
        yield started


@pytest.fixture(scope="module")
def console(broker: EphemeralBroker) -> Iterator[Console]:
    with running_console(broker.bootstrap_servers) as started:
        yield started


def record(number: int, partition: int = 0, key: str | None = None) -> TopicRecord:
    return TopicRecord(str(number), key, timestamp_ms=START_MS + number, partition=partition)


def listed(browser: Browser, progress: str) -> list[int]:
    """The oldest first."""
    browser.find("#progress", progress)
    return browser.execute_script('return [...document.querySelectorAll("summary .value")].map((e) => +e.textContent)')[
        ::-1
    ]


def test_late_record_holds_nothing_back(browser: Browser, console: Console, broker: EphemeralBroker) -> None:
    broker.create_topic("late", partitions=2)
    broker.fill("late", [record(n, n % 2) for n in (*range(2, 290), 0)])
    browser.get(f"{console.url}#/topics/late")
    for count in (100, 200):
        assert listed(browser, f"Paused: {count} records") == list(range(290 - count, 290))
        browser.find("button", "Older records").click()
    assert listed(browser, "Complete") == [0, *range(2, 290)]


def test_gaps_of_compaction_are_passed(browser: Browser, console: Console, broker: EphemeralBroker) -> None:
    broker.create_topic("gaps", cleanup_policy="compact", segment_ms=60_000)
    broker.fill("gaps", [record(n, key=str(n) if n % 400 == 7 else "same") for n in range(1000)])
    broker.fill("gaps", [record(100_000, key="next segment")])
    wait_until(lambda: len(broker.read("gaps")) == 5, timeout=60, what="compaction")
    browser.get(f"{console.url}#/topics/gaps")
    assert listed(browser, "Complete") == [7, 407, 807, 999, 100_000]


def test_address_keeps_the_place_in_a_growing_topic(
    browser: Browser, console: Console, broker: EphemeralBroker
) -> None:
    broker.fill("live", [record(0)])
    browser.get(f"{console.url}#/topics/live")
    assert listed(browser, "Complete") == [0]
    broker.fill("live", [record(1)])
    browser.refresh()
    assert listed(browser, "Complete") == [0]
    browser.find("a", "Show the latest records").click()
    assert listed(browser, "Complete: 2") == [0, 1]
    browser.back()
    assert listed(browser, "Complete: 1") == [0]


def test_stopped_step_loses_and_doubles_nothing(browser: Browser, console: Console, broker: EphemeralBroker) -> None:
    broker.fill("stopped", [record(n) for n in range(250)])
    browser.get(f"{console.url}#/topics/stopped")
    browser.find("#progress", "Paused: 100")
    browser.execute_script(HOLD_NEXT_STEP)
    for title in ("Continue", "Stop", "Continue"):
        browser.find("button", title).click()
    browser.execute_script("release()")
    assert listed(browser, "Complete") == list(range(250))


def test_download_spans_partitions_and_steps(
    browser: Browser, console: Console, broker: EphemeralBroker, tmp_path: Path
) -> None:
    broker.create_topic("large", partitions=2)
    for number in range(14):
        broker.fill("large", [record(number, number % 2, "k" * 900_000)])
    browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    browser.get(f"{console.url}#/topics/large")
    browser.find("button", "Download 14 records").click()
    file = tmp_path / "large.jsonl"
    wait_until(lambda: file.exists() and file.stat().st_size > 0, timeout=60, what=file.name)
    values = [int(json.loads(each)["value"]) for each in file.read_text().splitlines()]
    assert values == [*range(0, 14, 2), *range(1, 14, 2)]
