"""The tiered topics in the directories of format 8, for their writer and the tests."""

from pathlib import Path

# Each directory contains a broker's log directory and its store. `closed` and `killed` also contain a backup.
LOGS, STORE, BACKUP = "logs", "store", "backup"

# The first record of this topic is deleted. The archive holds a record for each codec and two transactions, and the
# broker's disk holds only the tail. It is the only topic of the ZooKeeper cluster.
ORDERS = "orders"
COMPRESSED = {codec: 100 * codec.encode() for codec in ("none", "gzip", "snappy", "lz4", "zstd")}
ABORTED, COMMITTED, TAIL = b"aborted", b"committed", b"tail"
ARCHIVED = [*COMPRESSED.values(), COMMITTED]

# Each of these topics had the same archived records. DELETED has its mark in the store, and was restored as RESTORED.
# UNMARKED was deleted during an outage of the store, so only the log directory knows of that.
DELETED, RESTORED, UNMARKED, TURNED_OFF = "deleted", "restored", "unmarked", "turned-off"
READINGS = [b"reading %d" % number for number in range(3)]

CENTURY_MS = str(100 * 365 * 86_400_000)


def address_of(directory: Path) -> str:
    return (directory / STORE).as_uri()


def broker_settings(directory: Path) -> dict[str, str]:
    """The marks get older with every run, but the archives of deleted topics have to stay."""
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.manager.task.interval.ms": "100",
        "rsm.config.url": address_of(directory),
        "rsm.config.delete.delay.ms": CENTURY_MS,
    }
