"""The logger of the examples, through an absent broker, power cuts and a full disk."""

import os
import socket
from contextlib import ExitStack
from itertools import count

import pytest
from confluent_kafka import KafkaError, KafkaException

import kstore
from examples import logger
from tests.chaos.disk import REAL_FILE_SYSTEMS, small_disk, why_no_small_disk
from tests.embedded.logs import wait_for
from tests.marks import slow


def cut_power(log, lost):
    """The cursor's file has reached the disk, but the last records have not, unless they were just flushed."""
    if (thread := log._host._maintenance) is not None:
        thread.stop()  # It flushes and deletes records.
    end_offset = max(log.flushed_offset, log.start_offset, log.end_offset - lost)
    tail = log._fetch(end_offset, 1)
    log._host.abandon()
    if not isinstance(tail, bytes):
        os.truncate(tail.path, tail.position + 9)


@pytest.mark.parametrize(
    "file_system",
    [
        None,
        slow("tmpfs"),
        *(pytest.param(*each.values, marks=[*each.marks, pytest.mark.slow]) for each in REAL_FILE_SYSTEMS),
    ],
)
def test_logger_forwards_each_stored_reading_without_help(tmp_path, caplog, file_system):
    def store():
        is_stored = logger.store(log, reading := [next(numbers), "x" * 500])
        stored.extend(reading[:1] * is_stored)
        return is_stored

    fills_disk = file_system is not None
    if fills_disk and (reason := why_no_small_disk()):
        pytest.skip(reason)
    caplog.set_level("CRITICAL", "kstore")  # A captured error keeps files open.
    numbers, stored = count(), []
    with ExitStack() as stack:
        disk = stack.enter_context(small_disk(tmp_path / "disk", 4, file_system)) if fills_disk else tmp_path
        path = disk / "readings"
        absent = stack.enter_context(socket.socket())
        absent.bind(("127.0.0.1", 0))
        with logger.open_log(path) as (log, cursor):
            while store() and (fills_disk or len(stored) < 10):
                pass
            assert logger.forward(cursor, logger.connect(f"127.0.0.1:{absent.getsockname()[1]}", 50)) == 0
        broker = stack.enter_context(kstore.Broker())
        broker.create(logger.TOPIC)
        producer = logger.connect(broker.bootstrap_servers, 120_000)
        for lost in (3, 0, 5, None):
            with ExitStack() as life:
                log, cursor = life.enter_context(logger.open_log(path))
                while logger.forward(cursor, producer):
                    pass
                for _ in range(5):
                    wait_for(store)
                assert logger.forward(cursor, producer) == 5
                if lost is not None:
                    log._deletes_at_close = False
                    cut_power(log, lost)
        assert [record.json()[0] for record in broker.log(logger.TOPIC)] == stored
    assert fills_disk or kstore.Log.open(path, readonly=True).start_offset == log._partition.log.log_end_offset


def test_reading_that_the_producer_refuses_stays_stored(tmp_path):
    class RefusingProducer:
        def produce(self, *_arguments, **_options):
            raise KafkaException(KafkaError(KafkaError._UNKNOWN_TOPIC))

        def flush(self):
            pass

    with logger.open_log(tmp_path) as (log, cursor):
        logger.store(log, "reading")
        assert (logger.forward(cursor, RefusingProducer()), cursor.offset) == (0, 0)
