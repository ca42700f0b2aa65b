"""Runs on the client machine: writes and reads numbered records until its standard input ends.

    load.py BOOTSTRAP TOPIC PARTITIONS RECORDS_PER_S

It answers each input line with the lowest number of records that a partition has delivered. At the end it reads the
topic once more from the beginning, and prints a result as JSON.
"""

import json
import sys
import threading
import time
from collections import Counter

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

RECORD_BYTES = 1000
TIMEOUT_S = 120

bootstrap, topic = sys.argv[1:3]
partitions, rate = map(int, sys.argv[3:])
errors = Counter()


class History:
    """The numbers of each partition in their order, and the longest time between two of one partition."""

    def __init__(self):
        self.numbers = [[] for _ in range(partitions)]
        self.longest_gap_s = 0.0
        self.gap_end = ""
        self._last = {}

    def add(self, error, message):
        if error:
            errors[error.name()] += 1
            return
        now, partition = time.monotonic(), message.partition()
        if (gap_s := now - self._last.get(partition, now)) > self.longest_gap_s:
            self.longest_gap_s, self.gap_end = gap_s, f"partition {partition} at {time.strftime('%X')}"
        self._last[partition] = now
        self.numbers[partition].append(int(message.value()))

    def read(self, consumer, timeout):
        for message in consumer.consume(1000, timeout):
            self.add(message.error(), message)

    def read_to_end(self, consumer):
        deadline = time.monotonic() + TIMEOUT_S
        ends = [each[-1:] for each in acknowledged.numbers]
        while [each[-1:] for each in self.numbers] != ends and time.monotonic() < deadline:
            self.read(consumer, 0.1)
        consumer.close()


def answer():
    for _ in sys.stdin:
        print(min(map(len, acknowledged.numbers + followed.numbers)), flush=True)


acknowledged, followed, stored = History(), History(), History()
# By default librdkafka waits up to 10 s before it connects to a restarted broker, and 1 s before it asks for a leader.
common = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 200, "retry.backoff.max.ms": 200, "log_level": 2}
# By default it waits 60 s for an answer of a silent machine, and then 30 s for a new connection.
common |= {"socket.timeout.ms": 10_000, "socket.connection.setup.timeout.ms": 5000}
# If one Metadata response both drops a broker and names the successors of its leaders, librdkafka 2.16 can forget them.
# It asks again only after a second. The age of its cache would shrink with the interval, so that keeps its default.
frequent_metadata = {"topic.metadata.refresh.interval.ms": 200, "metadata.max.age.ms": 900_000}
producer = Producer(common | frequent_metadata | {"enable.idempotence": True, "linger.ms": 50})
no_rebootstrap = {"metadata.recovery.strategy": "none"}  # see tests/judge/librdkafka_settings.py
member = Consumer(common | no_rebootstrap | {"group.id": topic, "auto.offset.reset": "earliest"})
member.subscribe([topic])
questions = threading.Thread(target=answer, daemon=True)
questions.start()
started, sent = time.monotonic(), 0
while questions.is_alive():
    while sent < (time.monotonic() - started) * rate:
        producer.produce(topic, str(sent).rjust(RECORD_BYTES), partition=sent % partitions, callback=acknowledged.add)
        sent += 1
    producer.poll(0)
    followed.read(member, 0.02)
producer.flush(TIMEOUT_S)
followed.read_to_end(member)
reader = Consumer(common | {"group.id": "unused", "enable.auto.commit": False})
reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
stored.read_to_end(reader)

expected = [list(range(partition, sent, partitions)) for partition in range(partitions)]
result = {
    "sent": sent,
    "errors": errors,
    "all_acknowledged": [sorted(each) for each in acknowledged.numbers] == expected,
    "all_stored_once_in_order": stored.numbers == expected,
    # A member of a group reads uncommitted records again after a rebalance.
    "all_consumed": [sorted(set(each)) for each in followed.numbers] == expected,
    "ack_gap_s": round(acknowledged.longest_gap_s, 2),
    "ack_gap_end": acknowledged.gap_end,
    "read_gap_s": round(followed.longest_gap_s, 2),
}
print(json.dumps(result))
