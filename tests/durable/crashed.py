"""Directories in which the last records of `t` are only in the journal, as after a power cut."""

import os
import shutil

import kstore
from kstore._native.log.journal import BLOCK_BYTES
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.layout import decode_header
from tests.fix_broker import Client, batch
from tests.judge.java import wait_until

FLUSHED, JOURNALED = 1, 5
VALUES = [b"%d" % number * 100 for number in range(FLUSHED + JOURNALED)]
FIRST = f"{0:020}.log"


def keeper_of(broker):
    (keeper,) = broker._host.app.context.journals.keepers.values()
    return keeper


def journal_of(broker):
    return keeper_of(broker).journal


def durable_broker(path, **options):
    """Its journal is ready. The clock stands still, so it retires no entry for its age."""
    broker = kstore.Broker(path, durable=True, **{"clock": kstore.ManualClock()} | options)
    wait_until(lambda: journal_of(broker).ready, timeout=60, what="the journal is ready")
    return broker


def produce(broker, value, partition=0, topic="t"):
    """Returns the error code. The library's own appends do not use the journal."""
    with Client(broker.port) as client:
        return client.produce(topic, batch(value, timestamp=broker.clock.now_ms()), partition=partition).error_code


def append_directly(broker, value, partition=0):
    """Its flush syncs the segment."""
    broker.log("t", partition).append(value)


def crash(source, target, *, loses=True):
    """Fills two partitions, and copies the directory. The first record of each gets a direct flush."""
    with durable_broker(source) as broker:
        broker.create("t", partitions=2, retention_ms=-1, segment_ms=10**15)
        for partition in range(2):
            append_directly(broker, VALUES[0], partition)
        sizes = [broker.log("t").size_in_bytes]
        for value in VALUES[FLUSHED:]:
            for partition in range(2):
                assert produce(broker, value, partition) == 0
            sizes.append(broker.log("t").size_in_bytes)
        assert journal_of(broker).rounds == 2 * JOURNALED
        copy_as_original(source, target)
    if loses:
        os.truncate(target / "t-0" / FIRST, sizes[FLUSHED + 1] - 7)
    return target


def copy_running(source, target, *ignored):
    """Leaves out the temporary files, which the broker may rename meanwhile."""
    return shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.tmp", *ignored))


def copy_as_original(source, target):
    """A copy that the journal does not recognize as one, like a snapshot of the disk."""
    copy_running(source, target)
    for path in (target / JOURNAL_DIR).iterdir():
        with path.open("r+b") as file:
            header = decode_header(file.read(BLOCK_BYTES))
            file.seek(0)
            file.write(header._replace(inode=path.stat().st_ino).encode())
    return target


def values(path, partition=0):
    with kstore.LogStore.open(path) as store:
        return [record.value for record in store.log("t", partition)]


def leftovers(path):
    return sorted(each.name for each in path.glob(f"{JOURNAL_DIR}*"))
