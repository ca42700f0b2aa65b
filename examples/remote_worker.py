"""A worker that takes jobs from a share group. Start as many as you like, on any machines.

    python examples/remote_worker.py localhost:9092

SIGTERM ends it after its running job. docs/broker/workers.md explains retries, dead letters and long jobs.
"""

import json
import logging
import signal
import sys
import threading
from collections.abc import Callable
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, Message, ShareConsumer


def send_mail(job: Any) -> None:
    print("mail to", job["to"], flush=True)


def run_job(message: Message, work: Callable[[Any], object]) -> AcknowledgeType:
    try:
        job = json.loads(message.value() or b"")
    except ValueError:
        return AcknowledgeType.REJECT  # A retry would not help.
    try:
        work(job)
    except Exception:
        logging.exception("job %s failed at delivery %s", message.offset(), message.delivery_count())
        return AcknowledgeType.RELEASE
    return AcknowledgeType.ACCEPT


def main(bootstrap_servers: str, work: Callable[[Any], object] = send_mail) -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    config = {
        "bootstrap.servers": bootstrap_servers,
        "group.id": "workers",
        "share.acknowledgement.mode": "explicit",
        "max.poll.records": 1,  # The lock runs for all records of a poll together.
    }
    with ShareConsumer(config) as consumer:
        consumer.subscribe(["jobs"])
        while not stopping.is_set():
            try:
                for message in consumer.poll(1):
                    consumer.acknowledge(message, run_job(message, work))
                for error in filter(None, consumer.commit_sync().values()):
                    logging.warning("a job may run again: %s", error)
            except KafkaException as error:
                if error.args[0].fatal():
                    raise
                logging.warning("%s", error)


if __name__ == "__main__":
    main(sys.argv[1])
