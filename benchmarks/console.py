"""`kstore console` on three brokers with 1,000 topics and 10,000 partitions: the time of each page, and its memory."""

import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.kraft import started, wait_until_idle
from benchmarks.side_by_side.machine import memory_mb, process_times
from tests.judge.browser import Browser, running_console

TOPICS, PARTITIONS, GROUPS, RECORDS = 1000, 10, 100, 500_000
ROUNDS = 5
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


def main() -> None:
    with ExitStack() as stack:
        cluster = started(stack, "kstore", Path(stack.enter_context(tempfile.TemporaryDirectory())))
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
            print(f"{page}: median {median(seconds):.2f} s, longest {max(seconds):.2f} s")
        seconds_of(browser, f"{console.url}#/topics/topic-0", PAGES["topics/topic-0"])
        searching = time.monotonic()
        browser.find("[name=search]").send_keys("in no record\n")
        browser.find("#progress", "Complete: 0 matching records")
        print(f"search: {RECORDS / (time.monotonic() - searching):,.0f} records of 200 bytes per second")
        pid = console.process.pid
        print(f"CPU: {process_times(pid).total / (time.monotonic() - began):.2f} cores")
        print(f"largest resident memory: {memory_mb(pid, 'VmHWM'):.0f} MB")


if __name__ == "__main__":
    main()
