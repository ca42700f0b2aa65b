"""`kstore console` in Chromium: its pages with 10,000 partitions, and a search through a million Avro records."""

import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient

from benchmarks.broker.kraft import wait_until_idle
from benchmarks.report import verdict
from benchmarks.side_by_side.cluster import started
from benchmarks.side_by_side.machine import memory_mb, process_times
from tests.judge.browser import Browser, running_console
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.schemas import avro_orders, running_registry

TOPICS, PARTITIONS, GROUPS, RECORDS = 1000, 10, 100, 500_000
ROUNDS = 5
AVRO_RECORDS, AVRO_PARTITIONS, DIFFERENT_ORDERS, SEARCH_ROUNDS = 1_000_000, 6, 10_000, 3
MAX_PAGE_S, MAX_MEMORY_MB = 2, 150
# The address of each page, and an element that it has when it is complete.
PAGES = {
    "overview": ("tr", "up"),
    "topics": ("tr", "topic-188 "),
    "topics/topic-0": ("#progress", "Paused: 100 records"),
    "topics/topic-0/partitions": ("tr", "leads"),
    "topics/topic-0/configuration": ("tr", "retention.ms"),
    "groups": ("tr", "group-99 "),
    "groups/group-0": ("tr", "topic-0"),
}


def fill(bootstrap: str) -> None:
    """One replica each. Every partition has a commit, and one topic has records."""
    admin, names = AdminClient({"bootstrap.servers": bootstrap}), [f"topic-{number}" for number in range(TOPICS)]
    for first in range(0, TOPICS, 100):
        batch = [NewTopic(name, PARTITIONS, 1) for name in names[first : first + 100]]
        for future in admin.create_topics(batch, operation_timeout=120, request_timeout=180).values():
            future.result()
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": RECORDS})
    for number in range(RECORDS):
        producer.produce(names[0], f'{{"id": {number}, "text": "{"x" * 170}"}}', str(number))
    producer.flush()
    for number in range(GROUPS):
        consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": f"group-{number}"})
        offsets = [TopicPartition(name, index, 0) for name in names[number::GROUPS] for index in range(PARTITIONS)]
        consumer.commit(offsets=offsets, asynchronous=False)
        consumer.close()


def seconds_of(browser: Browser, url: str, element: tuple[str, str]) -> float:
    browser.get("about:blank")
    began = time.monotonic()
    browser.get(url)
    browser.find(*element)
    return time.monotonic() - began


def print_memory(largest_mb: float) -> None:
    print(f"largest resident memory: {largest_mb:.0f} MB. Goal: {verdict(largest_mb, MAX_MEMORY_MB)}")


def measure_pages() -> None:
    with ExitStack() as stack:
        cluster = started(stack, "kstore", Path(stack.enter_context(tempfile.TemporaryDirectory())) / "cluster")
        fill(cluster.bootstrap)
        for pid in cluster.pids:
            wait_until_idle(pid)
        browser = stack.enter_context(Browser())
        with running_console(cluster.bootstrap) as console:  # a user's browser has been running for a while
            seconds_of(browser, console.url, PAGES["overview"])
        console = stack.enter_context(running_console(cluster.bootstrap))
        began = time.monotonic()
        print(f"the first page after the start: {seconds_of(browser, console.url, PAGES['overview']):.2f} s")
        for page, element in PAGES.items():
            seconds = [seconds_of(browser, f"{console.url}#/{page}", element) for _ in range(ROUNDS)]
            goal = verdict(median(seconds), MAX_PAGE_S)
            print(f"{page}: median {median(seconds):.2f} s, longest {max(seconds):.2f} s. Goal: {goal}")
        seconds_of(browser, f"{console.url}#/topics/topic-0", PAGES["topics/topic-0"])
        searching = time.monotonic()
        browser.find("[name=search]").send_keys("in no record\n")
        browser.find("#progress", "Complete: 0 matching records")
        print(f"search: {RECORDS / (time.monotonic() - searching):,.0f} records of 200 bytes per second")
        pid = console.process.pid
        print(f"CPU: {process_times(pid).total / (time.monotonic() - began):.2f} cores")
        print_memory(memory_mb(pid, "VmHWM"))


def fill_with_avro(bootstrap: str, registry_url: str) -> None:
    """Only the oldest record has the name Müller, so a search from new to old reads all of them."""
    serialize = avro_orders(SchemaRegistryClient({"url": registry_url}))
    orders = [serialize(number, f"customer {number} {'x' * 60}") for number in range(DIFFERENT_ORDERS)]
    producer = Producer({"bootstrap.servers": bootstrap, "queue.buffering.max.messages": AVRO_RECORDS})
    producer.produce("orders", serialize(0, "Müller"), "0")
    for number in range(1, AVRO_RECORDS):
        producer.produce("orders", orders[number % DIFFERENT_ORDERS], str(number))
    producer.flush()


def search_with_a_stop(browser: Browser, url: str, pid: int) -> dict[str, float]:
    progress: set[int] = set()

    def wait_for_offsets(count: int) -> None:
        def has_read() -> bool:
            progress.add(int(browser.find("#progress").text.partition(" of ")[0].split()[-1].replace(",", "")))
            return max(progress) >= count

        wait_until(has_read, timeout=600, what=f"{count} offsets are read", interval=0.25)

    browser.get("about:blank")
    began, cpu_s = time.monotonic(), process_times(pid).total
    browser.get(f"{url}#/topics/orders/records?search=müller")
    wait_for_offsets(AVRO_RECORDS // 3)
    stopping, cpu_at_stop_s = time.monotonic(), process_times(pid).total
    browser.find("button", "Stop").click()
    browser.find("#progress", "Paused: 0 matching")
    stop_s = time.monotonic() - stopping
    wait_until_idle(pid)
    cpu_after_stop_s, paused_s = process_times(pid).total - cpu_at_stop_s, time.monotonic() - stopping
    browser.find("button", "Continue").click()
    wait_for_offsets(AVRO_RECORDS)
    browser.find("#progress", "Complete: 1 matching record")
    return {
        "seconds without the pause": time.monotonic() - began - paused_s,
        "CPU seconds of the console": process_times(pid).total - cpu_s,
        "updates of the progress": len(progress),
        "seconds until the page has stopped": stop_s,
        "CPU seconds after the stop": cpu_after_stop_s,
    }


def measure_avro() -> None:
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "data"
        server = stack.enter_context(KstoreServer(directory, overrides={"num.partitions": str(AVRO_PARTITIONS)}))
        registry = stack.enter_context(running_registry())
        fill_with_avro(server.bootstrap, registry.url)
        browser = stack.enter_context(Browser())
        console = stack.enter_context(running_console(server.bootstrap, "--schema-registry", registry.url))
        rounds = []
        for number in range(1, SEARCH_ROUNDS + 1):
            rounds.append(search_with_a_stop(browser, console.url, console.process.pid))
            figures = ", ".join(f"{value:.1f} {name}" for name, value in rounds[-1].items())
            print(f"round {number}: {figures}, {memory_mb(console.process.pid, 'VmHWM'):.0f} MB", flush=True)
        largest_mb = memory_mb(console.process.pid, "VmHWM")
    for name in rounds[0]:
        print(
            f"search through {AVRO_RECORDS:,} Avro records, {name}: median {median(each[name] for each in rounds):.1f}"
        )
    print_memory(largest_mb)
    if largest_mb > MAX_MEMORY_MB:
        raise SystemExit(f"the console must stay below {MAX_MEMORY_MB} MB")


PARTS = {"pages": measure_pages, "avro": measure_avro}
CHOICES = {"only": tuple(PARTS)}


def main(only: Sequence[str] = CHOICES["only"]) -> None:
    for name in only:
        PARTS[name]()
