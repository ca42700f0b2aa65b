"""Finding a record and passing it on, in a real browser. The tests share one broker and one console."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.serialization import IntegerSerializer
from selenium.webdriver import Keys
from selenium.webdriver.support.select import Select

from kstore.testing import EphemeralBroker, TopicRecord
from tests.cli.run import Kstore, commit
from tests.judge.browser import Browser, Console, running_console
from tests.judge.java import wait_until
from tests.judge.schemas import FakeRegistry, avro_of, orders_in_all_formats, running_registry

pytestmark = [pytest.mark.extended, pytest.mark.browser]

NAME = "Müller <img src=x>"
START_MS = int(time.time()) * 1000 - 3_600_000
LONG_VALUE = bytes(range(255, -1, -1)) * 1000


@pytest.fixture(scope="module")
def registry() -> Iterator[FakeRegistry]:
    with running_registry() as started:
        yield started


@pytest.fixture(scope="module")
def broker(registry: FakeRegistry) -> Iterator[EphemeralBroker]:
    """Partition 0 of `events` has only old records, and partition 1 has few."""
    with EphemeralBroker() as started:
        orders = orders_in_all_formats(registry.url, NAME)
        values = [*orders, orders[0][:-3], json.dumps({"name": NAME}), LONG_VALUE]
        keys = [avro_of(registry.url, '"string"', "k" * (number + 1)) for number in range(len(values))]
        started.fill(
            "orders", [TopicRecord(value, key, {"h": b"\xff"}) for value, key in zip(values, keys, strict=True)]
        )
        started.fill("numbers", [TopicRecord((2**53 + 1).to_bytes(8), IntegerSerializer()(-7)), '{"a":1}'])
        started.create_topic("events", partitions=3)
        started.fill(
            "events",
            [
                TopicRecord(
                    {"n": n, "rest": n % 7}, timestamp_ms=START_MS + n, partition=0 if n < 900 else 2 if n % 10 else 1
                )
                for n in range(1500)
            ],
        )
        started.fill("held", ["before"])
        for number in range(5):
            commit(started.bootstrap_servers, f"group-{number}", "orders", {0: number})
        commit(started.bootstrap_servers, "group-4", "events", {0: 0})
        yield started


@pytest.fixture(scope="module")
def console(broker: EphemeralBroker, registry: FakeRegistry) -> Iterator[Console]:
    with running_console(broker.bootstrap_servers, "--schema-registry", registry.url) as started:
        yield started


def enter(browser: Browser, name: str, text: str) -> None:
    browser.find(f"[name={name}]").send_keys(Keys.CONTROL, "a", Keys.NULL, Keys.DELETE, text, Keys.ENTER)


def listed_numbers(browser: Browser) -> list[int]:
    return browser.execute_script(
        'return [...document.querySelectorAll("summary .value")].map((e) => JSON.parse(e.textContent).n)'
    )


@contextmanager
def setting(browser: Browser, command: str, own: dict[str, object], usual: dict[str, object]) -> Iterator[None]:
    browser.execute_cdp_cmd(command, own)
    try:
        yield
    finally:
        browser.execute_cdp_cmd(command, usual)


def test_all_formats_are_decoded_searched_and_filtered(browser: Browser, console: Console) -> None:
    browser.get(f"{console.url}#/topics/orders")
    browser.find("summary", "schema 2, not decoded").click()
    browser.find(".whole .banner", "do not fit schema 2")
    for number, form in enumerate(("avro, schema 2", "protobuf, schema 4", "json, schema 6")):
        browser.find("summary", f'"{"k" * (number + 1)}"', NAME).click()
        browser.find(".whole", form, f'"id": {number}, "customer": {{ "name": "{NAME}"')
    assert browser.all("main img") == []
    enter(browser, "search", 'müller <img src=x>"')
    browser.find("#progress", "Complete: 4 matching")
    assert [each.text for each in browser.all("mark")] == [f'{NAME}"'] * 4
    browser.find(".banner", "Matches may be missing")
    enter(browser, "field", f"customer.name={NAME}")
    browser.find("#progress", "Complete: 3 matching")
    enter(browser, "key", "kk")
    browser.find("#progress", "Complete: 1 matching")
    browser.find("summary", '"id":1')
    enter(browser, "field", "id>1")
    browser.find(".banner", "'id>1' is not PATH=VALUE")


def test_schema_id_and_json_are_shown_without_a_registry(browser: Browser, broker: EphemeralBroker) -> None:
    with running_console(broker.bootstrap_servers) as console:
        browser.get(f"{console.url}#/topics/orders")
        browser.find("summary .value", "schema 6", NAME)
        browser.find("summary", "schema 4, not decoded").click()
        browser.find(".banner", "schema 4 is unknown without --schema-registry")


@pytest.mark.slow
def test_registry_that_is_down_costs_only_its_records(browser: Browser, broker: EphemeralBroker) -> None:
    with (
        running_registry() as down,
        running_console(broker.bootstrap_servers, "--schema-registry", down.url) as console,
    ):
        down.is_down = True
        browser.get(f"{console.url}#/topics/orders")
        browser.find("summary", "schema 4, not decoded").click()
        browser.find(".banner", f"{down.url} sends no schemas")
        browser.find("summary", f'{{"name": "{NAME}"}}')


@pytest.mark.slow
def test_reader_chooses_the_forms(browser: Browser, console: Console) -> None:
    browser.get(f"{console.url}#/topics/numbers")
    for part, form, text in (
        ("key", "int32", "-7"),
        ("value", "int64", "9007199254740993"),
        ("value", "hex", "7b 22 61"),
    ):
        Select(browser.find(f"[name={part}_format]")).select_by_value(form)
        browser.find(f"summary .{part}", text)
    for form, text in (("text", '{"a":1}'), ("json", '{ "a": 1 }')):
        browser.get(f"{console.url}#/topics/numbers/records?start=record&place=1&value_format={form}")
        browser.find("pre", text)
    browser.get(f"{console.url}#/topics/__consumer_offsets/records?field=offset%3D3")
    browser.find("summary", '"group":"group-3"', "OffsetCommit", '"offset":3')


@pytest.mark.slow
def test_latest_records_and_their_search_go_from_new_to_old(browser: Browser, console: Console) -> None:
    browser.get(f"{console.url}#/topics/events")
    browser.find("#progress", "Paused: 100 records")
    assert listed_numbers(browser) == list(range(1499, 1399, -1))
    enter(browser, "search", '"rest": 0')
    matches = list(range(0, 1500, 7))[::-1]
    for count in (100, 200):
        browser.find("#progress", f"Paused: {count} matching")
        assert listed_numbers(browser) == matches[:count]
        browser.find("button", "Older records").click()
    browser.find("#progress", "Complete: 215 matching records, 1,500 of 1,500")
    assert listed_numbers(browser) == matches


@pytest.mark.slow
def test_back_and_links_restore_the_records(browser: Browser, console: Console) -> None:
    browser.get(f"{console.url}#/topics/events/records?start=offset&place=10&partition=0")
    enter(browser, "field", "rest=3")
    browser.find("#progress", "Paused: 100 matching")
    browser.find("button", "Newer records").click()
    browser.find("summary", '"n": 899').click()
    browser.find("a", "Link to this record").click()
    browser.refresh()
    browser.find("pre", '"n": 899')
    assert listed_numbers(browser) == [899]
    browser.back()
    browser.find("#progress", "Complete: 128 matching")
    assert browser.find("[name=field]").get_property("value") == "rest=3"
    browser.back()
    browser.find("#progress", "Paused: 100 records")
    assert browser.find("[name=field]").get_property("value") == ""
    browser.get(f"{console.url}#/topics/events/records?start=record&place=900&partition=0")
    browser.find(".empty", "No record at offset 900")


def test_downloads_are_whole_and_can_be_produced(
    browser: Browser, console: Console, broker: EphemeralBroker, kstore: Kstore, tmp_path: Path
) -> None:
    def download(title: str, name: str) -> Path:
        browser.find("button", title).click()
        wait_until(lambda: (tmp_path / name).exists() and (tmp_path / name).stat().st_size > 0, timeout=60, what=name)
        return tmp_path / name

    browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    browser.get(f"{console.url}#/topics/orders")
    browser.find("summary", "ff fe fd").click()
    assert download("Download value", "orders-0-5.bin").read_bytes() == LONG_VALUE
    result = download("Download 6 records", "orders.jsonl")
    assert download("Download record", "orders-0-5.jsonl").read_text() == result.read_text().splitlines(True)[-1]
    assert kstore("produce", "copy", "--json", "-f", result, "-b", broker.bootstrap_servers).status == 0
    assert broker.read("copy") == broker.read("orders")


def test_open_transaction_is_named_and_a_switch_shows_its_records(
    browser: Browser, console: Console, broker: EphemeralBroker
) -> None:
    producer = Producer({"bootstrap.servers": broker.bootstrap_servers, "transactional.id": NAME})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("held", "within")
    producer.flush(60)
    browser.get(f"{console.url}#/topics/held")
    browser.find(".banner", f"The open transaction {NAME} hides 1 offset of partition 0, from 1 on.")
    browser.find("#progress", "Complete: 1 record,")
    browser.find("[name=uncommitted]").click()
    browser.find("summary", "within")
    assert browser.all(".banner.warn") == []
    producer.abort_transaction(60)


def test_plots_and_records_are_in_utc(browser: Browser, console: Console) -> None:
    with setting(browser, "Emulation.setTimezoneOverride", {"timezoneId": "Asia/Seoul"}, {"timezoneId": ""}):
        browser.get(f"{console.url}#/topics/events/records?start=beginning")
        browser.find(".records", "Time, UTC", time.strftime("%F %T.000", time.gmtime(START_MS // 1000)))
        browser.find("a", "Partitions").click()
        browser.find("h2", "times in UTC")
        assert browser.execute_script('return import("./format.js").then(({ clock }) => clock(0))') == "00:00:00"


def test_phone_shows_the_value(browser: Browser, console: Console) -> None:
    with browser.screen(375, 800, mobile=True):
        browser.get(f"{console.url}#/topics/orders")
        box = browser.find("summary .value", NAME).rect
        assert 300 < box["width"] <= 375 - box["x"]
        assert browser.execute_script("return document.documentElement.scrollWidth") == 375


@pytest.mark.slow
def test_topic_lists_its_groups_and_a_broker_its_configuration(browser: Browser, console: Console) -> None:
    browser.get(f"{console.url}#/topics/orders/groups")
    for number in range(5):
        browser.find("tr", f"group-{number} Empty Classic 0 {6 - number} 0")
    browser.find("a", "Overview").click()
    browser.find("a", "Broker 1").click()
    browser.find("h1", "Broker 1")
    browser.keys("/", "retention.h")
    browser.find("tr", "log.retention.hours 7 days 168 default")


@pytest.mark.slow
def test_text_that_is_no_json_keeps_its_backslashes(
    browser: Browser, console: Console, broker: EphemeralBroker
) -> None:
    texts = [r"[INFO] sent \U0001F600", r"[INFO] C:\u0041"]
    broker.fill("lines", texts)
    browser.get(f"{console.url}#/topics/lines")
    for text in texts:
        browser.find("summary", text)
