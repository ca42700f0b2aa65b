"""The errors that Apache Kafka has logged in a cluster."""

import re
from pathlib import Path

from kstore._native.batches.batch import iter_batches
from tests.chaos.cluster import Cluster

# A Kafka broker logs these errors when other brokers stop and start, and they are harmless. OutOfOrderSequenceException
# occurs when a broker refuses a batch because it is not the leader yet: the producer's later batches are then out of
# order until it resends them all. A controller is overloaded on a busy machine. A Kafka broker that succeeds a dead
# controller first tells itself that the partitions of that broker have no leader.
EXPECTED_ERRORS = re.compile(
    r"Connection to node|DisconnectException|Error sending fetch request|was disconnected before|Connection refused"
    r"|fails to send a request to broker|NOT_LEADER_OR_FOLLOWER|NotLeaderOrFollowerException|could not be established"
    r"|OutOfOrderSequenceException|controller event queue overloaded"
    r"|Broker id=(\d+)] Received LeaderAndIsrRequest .* from controller \1 .* new leader -1 is unavailable"
)
# Kafka logs errors when its session ends or an ISR is too small. With the short times of the other tests, a busy
# machine causes both.
PATIENT = {"replica.lag.time.max.ms": "20000", "replica.socket.timeout.ms": "20000"}
PATIENT_WITH_ZOOKEEPER = PATIENT | {"zookeeper.session.timeout.ms": "12000"}
PATIENT_WITH_KRAFT = PATIENT | {"broker.session.timeout.ms": "9000"}


def errors_of(cluster: Cluster) -> list[str]:
    """Returns the unexpected ERROR and FATAL entries in the logs of all current and former Kafka nodes."""
    found = []
    for log in sorted(cluster.directory.glob("*/*.run/broker.log")):
        wrong = re.findall(r"^\[[^]]*\] (?:ERROR|FATAL) .*\n.*$", log.read_text("utf-8", "replace"), re.MULTILINE)
        found += [f"{log.parent.parent.name}: {lines}" for lines in wrong if not EXPECTED_ERRORS.search(lines)]
    return found


def is_resent_because_of_kafka(directory: Path, topic: str, duplicate: str) -> bool:
    """True if a Kafka broker has called a batch of the producer out of order, and each copy has another epoch.

    librdkafka then sends its unacknowledged records again (docs/guarantees.md). `directory` is that of the cluster.
    """
    places = [(int(partition), int(offset)) for partition, offset in re.findall(r"(\d+)@(\d+)", duplicate)]
    refusal = rf"Out of order sequence number for producer (\d+) at offset \d+ in partition {re.escape(topic)}-\d+:"
    for log in directory.glob("*/*.run/broker.log"):
        refused = set(map(int, re.findall(refusal, log.read_text("utf-8", "replace"))))
        writers = {
            (batch.producer_id, batch.producer_epoch)
            for partition, offset in places
            for file in log.parent.parent.glob(f"*/{topic}-{partition}/*.log")
            for batch in iter_batches(file.read_bytes(), allow_partial_tail=True)
            if batch.base_offset <= offset <= batch.last_offset
        }
        producers = {producer_id for producer_id, _ in writers}
        if len(writers) == len(places) and len(producers) == 1 and producers <= refused:
            return True
    return False
