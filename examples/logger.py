"""A logger for a small device. It stores readings on its own disk, and forwards them whenever a broker is reachable.

    python examples/logger.py readings localhost:9092

It needs no help after a power cut, a full disk or a long time offline:

- A power cut loses no stored reading, but may send some readings twice. Each reading contains its time, so the receiver
  can drop repeated ones.
- Forwarded readings are deleted. While the disk is full, new readings are dropped and the stored ones are kept.

`kstore log cursors readings` shows the backlog. If the disk damages a stored reading, the logger ends with an error.
`kstore log repair readings --give-up --execute` then removes that reading.
"""

import json
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import KafkaError, KafkaException, Message, Producer

import kstore

TOPIC = "readings"
READINGS_AT_ONCE = 1000


@contextmanager
def open_log(path: str) -> Iterator[tuple[kstore.Log, kstore.Cursor]]:
    # Space is freed in whole segments, so they are small.
    with kstore.Log.open(path, delete_finished="uplink", segment_bytes=256 * 1024) as log:
        # Opening the cursor at startup creates its file, before the disk can fill.
        yield log, log.cursor("uplink")


def connect(bootstrap_servers: str, timeout_ms: int = 10_000) -> Producer:
    """Closed connections are normal here, so the client does not log them."""
    config = {"enable.idempotence": True, "message.timeout.ms": timeout_ms, "log_level": 0}
    return Producer({"bootstrap.servers": bootstrap_servers, **config})


def store(log: kstore.Log, reading: object) -> bool:
    try:
        log.append(json.dumps(reading))
    except kstore.KafkaStorageError as error:
        logging.warning("a reading is dropped: %s", error)  # `print` would fail if stderr is on the full disk
        return False
    return True


def forward(cursor: kstore.Cursor, producer: Producer) -> int:
    """Sends the oldest readings and returns their number. After a failure, the next call sends them again."""
    errors: list[KafkaError | None] = []

    def on_delivery(error: KafkaError | None, _message: Message) -> None:
        errors.append(error)

    try:
        for record in cursor.read(limit=READINGS_AT_ONCE):
            producer.produce(TOPIC, record.value, timestamp=record.timestamp, on_delivery=on_delivery)
    except KafkaException as refusal:  # for example, while the topic does not exist
        if refusal.args[0].fatal():
            raise  # Only a new producer could continue, so let the service manager restart the program.
        errors.append(refusal.args[0])
    producer.flush()
    if any(errors):
        return 0
    cursor.commit()  # only now, because the broker has them all
    return len(errors)


def main(path: str, bootstrap_servers: str) -> None:
    def measure() -> None:
        while not stopping.wait(1):
            store(log, {"time": time.time(), "load": os.getloadavg()[0]})

    stopping, producer = threading.Event(), connect(bootstrap_servers)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with open_log(path) as (log, cursor):
        (sensor := threading.Thread(target=measure)).start()
        try:
            while sensor.is_alive():
                if forward(cursor, producer) < READINGS_AT_ONCE:
                    time.sleep(1)
            sys.exit("the sensor has failed")
        except KeyboardInterrupt:
            pass
        finally:
            stopping.set()
            sensor.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
