"""`librdkafka_copier.py BOOTSTRAP NUMBER` copies `input` to `output` in transactions, as a member of a group.

It exits after any error, and the test starts it again.
"""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

BATCH = 50


def main(bootstrap: str, number: str) -> None:
    common = {"bootstrap.servers": bootstrap, "topic.metadata.refresh.interval.ms": 1000}
    producer = Producer(common | {"transactional.id": f"copier-{number}", "transaction.timeout.ms": 10_000})
    producer.init_transactions(30)
    consumer = Consumer(
        common
        | {
            "group.id": "copiers",
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
            "session.timeout.ms": 6000,
            "metadata.recovery.strategy": "none",  # see tests/judge/librdkafka_settings.py
        }
    )
    messages = []
    # After a rebalance the records are read again from the committed offsets.
    consumer.subscribe(["input"], on_revoke=lambda *_: messages.clear())
    while True:
        while len(messages) < BATCH and (message := consumer.poll(0.1)) is not None:
            if not message.error():
                messages.append(message)
        if not messages:
            continue
        producer.begin_transaction()
        for message in messages:
            producer.produce("output", message.value(), partition=message.partition())
        ends = {message.partition(): message.offset() + 1 for message in messages}
        offsets = [TopicPartition("input", partition, end) for partition, end in ends.items()]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 10)
        producer.commit_transaction(20)
        messages.clear()


if __name__ == "__main__":
    main(*sys.argv[1:])
