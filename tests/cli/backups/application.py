"""An exactly-once application with two stages: `input` is copied to `middle`, and `middle` to `output`."""

import threading
from contextlib import closing, contextmanager, suppress
from itertools import count, pairwise

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition

from tests.judge.librdkafka_settings import NO_REBOOTSTRAP

TOPICS, PARTITIONS = ("input", "middle", "output"), 3
QUICK = {
    "retry.backoff.ms": 10,
    "reconnect.backoff.max.ms": 200,
    "topic.metadata.refresh.interval.ms": 1000,
    "log_level": 0,
}
READING = {"enable.auto.commit": False, "auto.offset.reset": "error", "fetch.wait.max.ms": 10} | NO_REBOOTSTRAP
WAIT_S = 10


class Application:
    """Its transactions follow each other without a pause. After any error a stage starts again, as after a crash."""

    def __init__(self, settings, *, most):
        self._settings, self._most, self._stop = settings | QUICK, most, threading.Event()
        self._threads = []
        self.commits = dict.fromkeys(TOPICS[:2], 0)

    @contextmanager
    def running(self, *, feeds):
        self._threads += [threading.Thread(target=self._keep_copying, args=pair) for pair in pairwise(TOPICS)]
        self._threads += [threading.Thread(target=self._feed)] * feeds
        for thread in self._threads:
            thread.start()
        try:
            yield self
        finally:
            self.stop()

    def stop(self):
        """Call it while the brokers still run, because librdkafka may never finish closing without them."""
        self._stop.set()
        for thread in self._threads:
            thread.join()

    def _feed(self):
        producer = Producer(self._settings | {"enable.idempotence": True})
        for number in count():
            producer.produce("input", str(number), partition=number % PARTITIONS)
            if self._stop.wait(0.005):
                return

    def _keep_copying(self, source, target):
        while not self._stop.is_set():
            with (
                suppress(KafkaException),
                closing(Consumer(self._settings | READING | {"group.id": source})) as consumer,
            ):
                self._copy(consumer, source, target)

    def _copy(self, consumer, source, target):
        producer = Producer(
            self._settings | {"transactional.id": source, "transaction.timeout.ms": 10_000, "linger.ms": 0}
        )
        producer.init_transactions(WAIT_S)
        places = consumer.committed([TopicPartition(source, each) for each in range(PARTITIONS)], WAIT_S)
        if any(each.error for each in places):
            return
        consumer.assign(
            [TopicPartition(source, each.partition, max(each.offset, 0) or OFFSET_BEGINNING) for each in places]
        )
        while not self._stop.is_set():
            if not (messages := [each for each in consumer.consume(self._most, 0.01) if not each.error()]):
                continue
            producer.begin_transaction()
            for message in messages:
                producer.produce(target, message.value(), partition=int(message.value()) // 2 % PARTITIONS)
            ends = {message.partition(): message.offset() + 1 for message in messages}
            offsets = [TopicPartition(source, *each) for each in ends.items()]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), WAIT_S)
            producer.commit_transaction(WAIT_S)
            self.commits[source] += 1
