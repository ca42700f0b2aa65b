"""Kafka Streams applications get exact results, even if they or the broker are killed or restarted."""

import subprocess
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.fix_kstore import StartKstore
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.java import java_command, wait_until
from tests.judge.shop import CUSTOMERS, Outcome, Shop
from tests.marks import slow

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(240)]

LINES = 1000
WORDS = 20
PARTITIONS = 3


class WordCount:
    """WordCount.java. It keeps no files, so each start restores the counts from their changelog."""

    def __init__(self, version: str, bootstrap: str, state: Path) -> None:
        self._command = [*java_command(version, heap="256m", log_level="ERROR"), "WordCount", bootstrap, str(state)]
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(self._command)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()


@pytest.fixture
def start_word_count(tmp_path: Path) -> Iterator[Callable[[str, str], WordCount]]:
    started = []

    def start(version: str, bootstrap: str) -> WordCount:
        application = WordCount(version, bootstrap, tmp_path / "state")
        started.append(application)
        application.start()
        return application

    yield start
    for application in started:
        application.kill()


def send_lines(producer: Producer) -> Counter[str]:
    """Returns how often each word was sent."""
    sent: Counter[str] = Counter()
    for number in range(LINES):
        words = [f"word-{(number * 7 + place) % WORDS}" for place in range(5)]
        sent.update(words)
        producer.produce("lines", " ".join(words), partition=number % PARTITIONS)
    assert producer.flush(60) == 0
    return sent


@pytest.mark.extended
@pytest.mark.parametrize(("version", "level"), [slow("3.9.1", 0), (KAFKA_4, 2)])
def test_words_are_counted_exactly_once(
    start_kstore: StartKstore, start_word_count: Callable[[str, str], WordCount], version: str, level: int
) -> None:
    server = start_kstore()
    set_transaction_version(server.port, level)
    admin = AdminClient({"bootstrap.servers": server.bootstrap})
    for created in admin.create_topics([NewTopic(name, PARTITIONS, 1) for name in ("lines", "counts")]).values():
        created.result()
    producer = Producer({"bootstrap.servers": server.bootstrap})
    consumer = Consumer({"bootstrap.servers": server.bootstrap, "group.id": "check", "auto.offset.reset": "earliest"})
    consumer.subscribe(["counts"])
    application = start_word_count(version, server.bootstrap)

    def restart_application() -> None:
        application.kill()
        application.start()

    def restart_server() -> None:
        server.kill()
        server.start()

    expected: Counter[str] = Counter()
    counts: defaultdict[str, list[int]] = defaultdict(list)

    def has_read(total: int) -> bool:
        for message in consumer.consume(1000, 0.2):
            if message.error() is None:
                counts[message.key().decode()].append(int(message.value()))
        return sum(map(len, counts.values())) >= total

    for disturb in (restart_server, restart_application, restart_server, lambda: None):
        before = expected.total()
        expected += send_lines(producer)
        # The server or the application is killed in the middle of its work.
        wait_until(lambda before=before: has_read(before + 1), timeout=60, what="the first new counts")
        disturb()
    wait_until(lambda: has_read(expected.total()), timeout=60, what=f"{expected.total()} counts")
    consumer.close()
    assert dict(counts) == {word: list(range(1, count + 1)) for word, count in expected.items()}


@pytest.mark.slow
@pytest.mark.parametrize("guarantee", ["at_least_once", "exactly_once_v2"])
def test_joins_counts_and_windows_are_exact_across_a_restore(
    start_kstore: StartKstore, tmp_path: Path, guarantee: str
) -> None:
    with Shop(KAFKA_4, start_kstore().bootstrap, guarantee, tmp_path / "shop") as shop:
        shop.order(2000, per_second=1000)
        # The counts and sums are restored too, and the next orders add to them.
        assert shop.restore() > CUSTOMERS
        shop.order(2000, per_second=1000)
        assert shop.close() == Outcome(orders=4000, duplicates=0, wrong_counts=0, wrong_sums=0)
