"""Real clients use the features of a broker whose code it does not need for its start."""

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

TIMEOUT_S = 60
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
}


def use_features(bootstrap: str, name: str) -> None:
    """`name` is that of a new topic, and begins those of groups and transactions."""
    settings = {"bootstrap.servers": bootstrap, "log_level": 0}
    admin = AdminClient(settings)
    admin.create_topics([NewTopic(name, 1, 1)])[name].result()
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        producer = Producer(settings | {"compression.type": codec})
        producer.produce(name, bytes(5000))
        assert not producer.flush(TIMEOUT_S)

    consumer = Consumer(settings | {"group.id": name, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10})
    consumer.subscribe([name])
    assert [each.value() for each in consumer.consume(4, TIMEOUT_S)] == 4 * [bytes(5000)]
    consumer.commit(asynchronous=False)

    producer = Producer(settings | {"transactional.id": name})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce(name, b"value")
    producer.send_offsets_to_transaction([TopicPartition(name, 0, 1)], consumer.consumer_group_metadata())
    producer.commit_transaction()
    consumer.close()

    resource = ConfigResource("topic", name)
    admin.describe_configs([resource])[resource].result()
    admin.list_consumer_groups().result()
    admin.describe_consumer_groups([name])[name].result()
    admin.delete_topics([name])[name].result()
