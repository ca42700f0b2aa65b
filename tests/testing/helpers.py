"""Clients for the tests of kstore.testing, and pytest in a process of its own."""

import contextlib
import subprocess
import sys

from confluent_kafka import Consumer, KafkaException, Producer

from kstore.client.connection import ClientConnection
from kstore.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from tests.judge.java import wait_until
from tests.judge.wire_client import WireClient

QUICK = {"retry.backoff.ms": 5, "reconnect.backoff.ms": 5, "reconnect.backoff.max.ms": 50, "log_level": 0}
TIMEOUT_S = 60


def new_producer(brokers, **config):
    return Producer({"bootstrap.servers": brokers.bootstrap_servers, **QUICK, **dotted(config)})


def dotted(config):
    return {name.replace("_", "."): value for name, value in config.items()}


def send(producer, topic, value, partition=0):
    """Returns the name of the error, or None."""
    errors = []
    with contextlib.suppress(KafkaException):  # only saves librdkafka's wait for its next scan of topics
        producer.list_topics(topic, 5)
    producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_S) == 0
    return errors[0] and errors[0].name()


@contextlib.contextmanager
def member(brokers, topic, on_assign=None, **config):
    """A consumer of the group "g"."""
    own = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    quick = {"heartbeat.interval.ms": 20, "fetch.wait.max.ms": 20, "fetch.error.backoff.ms": 5, **QUICK}
    consumer = Consumer({"bootstrap.servers": brokers.bootstrap_servers, **own, **quick, **dotted(config)})
    with contextlib.closing(consumer):
        consumer.subscribe([topic], **({"on_assign": on_assign} if on_assign else {}))
        yield consumer


def values(consumer, count):
    return [message.value() for message in consumer.consume(count, TIMEOUT_S)]


def poll_until(consumer, condition):
    wait_until(lambda: (consumer.poll(0), condition())[1], timeout=TIMEOUT_S, what="the consumer")


class RawClient(WireClient):
    """Sends kstore's own messages, also several before the first response."""

    def __init__(self, address, client_id="raw"):
        super().__init__(int(address.rpartition(":")[2]), TIMEOUT_S)
        self._codec = ClientConnection(client_id)

    def put(self, request, version):
        self.send_bytes(self._codec.request(request, version))

    def get(self):
        frame = self.receive_frame()
        return self._codec.feed(len(frame).to_bytes(4) + frame)[0]

    def call(self, request, version):
        self.put(request, version)
        return self.get()


def log_dir_of(address):
    with RawClient(address) as client:
        return client.call(DescribeLogDirsRequest(topics=[]), 2).results[0].log_dir


def run_pytest(directory, source, *options, typed=""):
    (directory / "test_user.py").write_text(source)
    unused = [f"-pno:{name}" for name in ("hypothesispytest", "benchmark", "cacheprovider", "rerunfailures")]
    # With the common directory, pytest would spend a long time deleting the files of earlier runs.
    own = f"--basetemp={directory / 'temporary'}"
    command = [sys.executable, "-m", "pytest", "-q", "--strict-markers", "-Werror", own, *unused, *options]
    done = subprocess.run(command, cwd=directory, input=typed, capture_output=True, text=True, timeout=240)
    return done.stderr + done.stdout
