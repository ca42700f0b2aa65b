"""The logger of the examples, through an absent broker, power cuts and a full disk."""

import os
import socket
from contextlib import ExitStack
from itertools import count

import pytest

import kstore
from examples import logger
from tests.chaos.disk import REAL_FILE_SYSTEMS, small_disk, why_no_small_disk
from tests.embedded.logs import wait_for
from tests.marks import slow


def cut_power(log, lost):
    """The cursor's file has reached the disk, but the last records have not, unless they were just flushed."""
    if (thread := log._source.host._maintenance) is not None:
        thread.stop()  # It flushes and deletes records.
    end_offset = max(log.flushed_offset, log.start_offset, log.end_offset - lost)
    tail = log._source.fetch(end_offset, 1)
    log._source.host.abandon()
    if not isinstance(tail, bytes):
        os.truncate(tail.path, tail.position + 9)


@pytest.mark.parametrize(
    "file_system",
    [
        pytest.param(None, marks=pytest.mark.extended),
        slow("tmpfs"),
        *(pytest.param(*each.values, marks=[*each.marks, pytest.mark.slow]) for each in REAL_FILE_SYSTEMS),
    ],
)
def test_logger_forwards_each_stored_reading_without_help(tmp_path, caplog, file_system):
    def store():
        is_stored = logger.store(log, reading := [next(numbers), "x" * 500])
        stored.extend(reading[:1] * is_stored)
        return is_stored

    def forward(bootstrap_servers, **options):
        return kstore.forward(log, logger.TOPIC, bootstrap_servers, cursor="uplink", exit_at_end=True, **options)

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
        with logger.open_log(path) as log:
            with pytest.raises(kstore.ForwardError, match="refused"):
                forward(f"127.0.0.1:{absent.getsockname()[1]}", timeout_s=0.05)
            while store() and (fills_disk or len(stored) < 10):
                pass
        broker = stack.enter_context(kstore.Broker())
        for lost in (3, 0, 5, None):
            with logger.open_log(path) as log:
                forward(broker.bootstrap_servers)
                for _ in range(5):
                    wait_for(store)
                assert forward(broker.bootstrap_servers) == 5
                if lost is not None:
                    log._deletes_at_close = False
                    cut_power(log, lost)
        assert [record.json()[0] for record in broker.log(logger.TOPIC)] == stored
    assert fills_disk or kstore.Log.open(path, readonly=True).start_offset == log._source.partition.log.log_end_offset
