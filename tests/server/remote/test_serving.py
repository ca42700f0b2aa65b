"""What clients of a tiered topic see."""

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.judge.java import wait_until


def test_consumer_reads_both_tiers(tiered):
    tiered.create().fill(23).settle()
    assert tiered.local_start == 20
    assert tiered.read() == list(range(23))
    assert tiered.start().read(7) == list(range(7, 23))


def test_read_committed_skips_transactions_that_were_aborted_across_objects_and_tiers(tiered):
    servers = {"bootstrap.servers": f"127.0.0.1:{tiered.create().broker.port}"}
    producer, committed = Producer(servers | {"transactional.id": "x", "linger.ms": 0}), []
    producer.init_transactions()
    for number in range(6):
        values = [b"%d %0100d" % (number, each) for each in range(12)]
        producer.begin_transaction()
        for value in values:
            producer.produce("t", value)
            producer.flush()
        if number % 2:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            committed += values
    wait_until(lambda: tiered.settle().local_start > 66, timeout=30, what="a release within the last transaction")

    consumer, read = Consumer(servers | {"group.id": "g", "enable.partition.eof": True}), []
    consumer.assign([TopicPartition("t", 0, -2)])
    while not (message := consumer.poll(30)).error():
        read.append(message.value())
    consumer.close()
    assert read == committed
