"""A logger for a small device. It stores readings on its own disk, and forwards them whenever a broker is reachable.

    python examples/logger.py readings localhost:9092

It needs no help after a power cut, a full disk or a long time offline. The broker gets each stored reading once, and
forwarded readings are deleted. While the disk is full, new readings are dropped and the stored ones are kept.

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

import kstore

TOPIC = "readings"


def open_log(path: str) -> kstore.Log:
    # Space is freed in whole segments, so they are small.
    return kstore.Log.open(path, delete_finished="uplink", segment_bytes=256 * 1024)


def store(log: kstore.Log, reading: object) -> bool:
    try:
        log.append(json.dumps(reading))
    except kstore.KafkaStorageError as error:
        logging.warning("a reading is dropped: %s", error)  # `print` would fail if stderr is on the full disk
        return False
    return True


def main(path: str, bootstrap_servers: str) -> None:
    def measure() -> None:
        while not stopping.wait(1):
            store(log, {"time": time.time(), "load": os.getloadavg()[0]})

    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with open_log(path) as log:
        (sensor := threading.Thread(target=measure)).start()
        try:
            kstore.forward(log, TOPIC, bootstrap_servers, cursor="uplink")
        finally:
            stopping.set()
            sensor.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
