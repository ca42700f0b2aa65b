"""kstore and three embedded databases behind one interface, each used as its manual shows, at equal durability.

With `durable` each write is fsynced before it returns. Otherwise it reaches the page cache, so it survives a kill of
the process. Records are numbered from 0. The peers get that number as their key. The caller makes the
keys beforehand, so that no engine is charged for them.
"""

import os
import sqlite3
import threading
from collections.abc import Sequence
from contextlib import suppress
from itertools import repeat
from pathlib import Path
from struct import Struct
from typing import Protocol

import kstore
from benchmarks.library.optional import installed

with suppress(ModuleNotFoundError):
    import lmdb
with suppress(ModuleNotFoundError):
    import rocksdict

pack = Struct(">Q").pack
BATCH_OVERHEAD = 70


class Engine(Protocol):
    def __init__(self, path: Path, *, durable: bool) -> None: ...
    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        """Writes each record with a call of its own. Several threads may call it."""

    def append_together(self, value: bytes, keys: Sequence[bytes]) -> None:
        """Adds each record with a call of its own to a batch or a transaction."""

    def read_all(self) -> int:
        """Returns the size of all values."""

    def get(self, numbers: Sequence[int], keys: Sequence[bytes]) -> int:
        """Returns the size of these values. An engine uses either the numbers or their keys."""

    def close(self) -> None: ...


def keys_of(numbers: Sequence[int]) -> list[bytes]:
    return [pack(number) for number in numbers]


class Kstore:
    def __init__(self, path: Path, *, durable: bool) -> None:
        self.log = kstore.Log.open(path, durable=durable)

    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        for _ in keys:
            self.log.append(value)

    def append_together(self, value: bytes, keys: Sequence[bytes]) -> None:
        with self.log.batch() as batch:
            for _ in keys:
                batch.append(value)

    def read_all(self) -> int:
        size = 0
        for record in self.log:
            size += len(record.value)
        return size

    def get(self, numbers: Sequence[int], keys: Sequence[bytes]) -> int:
        log, size = self.log, 0
        for number in numbers:
            size += len(log[number].value)
        return size

    def close(self) -> None:
        self.log.close()


class Sqlite:
    def __init__(self, path: Path, *, durable: bool) -> None:
        path.mkdir()
        self.database = sqlite3.connect(path / "log.db", isolation_level=None, check_same_thread=False)
        self.database.execute("PRAGMA journal_mode=WAL")
        self.database.execute(f"PRAGMA synchronous={'FULL' if durable else 'OFF'}")
        self.database.execute("CREATE TABLE log (id INTEGER PRIMARY KEY, value BLOB)")
        # This empty row makes the next id 0, the first number of the other engines.
        self.database.execute("INSERT INTO log (id, value) VALUES (-1, x'')")
        # SQLite has one writer at a time. A lock is faster than its busy timeout.
        self.lock = threading.Lock()

    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        for _ in keys:
            with self.lock:
                self.database.execute("INSERT INTO log (value) VALUES (?)", (value,))

    def append_together(self, value: bytes, keys: Sequence[bytes]) -> None:
        self.database.execute("BEGIN")
        self.database.executemany("INSERT INTO log (value) VALUES (?)", repeat((value,), len(keys)))
        self.database.execute("COMMIT")

    def read_all(self) -> int:
        size = 0
        for (value,) in self.database.execute("SELECT value FROM log ORDER BY id"):
            size += len(value)
        return size

    def get(self, numbers: Sequence[int], keys: Sequence[bytes]) -> int:
        execute, size = self.database.execute, 0
        for number in numbers:
            size += len(execute("SELECT value FROM log WHERE id = ?", (number,)).fetchone()[0])
        return size

    def close(self) -> None:
        self.database.close()


class Lmdb:
    def __init__(self, path: Path, *, durable: bool) -> None:
        self.database = lmdb.open(str(path), map_size=16 << 30, sync=durable, metasync=durable)
        # Several threads, which only the durable rows have, do not write the keys in their order.
        self.is_ordered = not durable

    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        is_ordered = self.is_ordered
        for key in keys:
            with self.database.begin(write=True) as transaction:
                transaction.put(key, value, append=is_ordered)

    def append_together(self, value: bytes, keys: Sequence[bytes]) -> None:
        with self.database.begin(write=True) as transaction:
            for key in keys:
                transaction.put(key, value, append=True)

    def read_all(self) -> int:
        size = 0
        with self.database.begin() as transaction:
            for value in transaction.cursor().iternext(keys=False):
                size += len(value)
        return size

    def get(self, numbers: Sequence[int], keys: Sequence[bytes]) -> int:
        """Each look-up has its own transaction, so that it sees the latest records, as in the other engines."""
        begin, size = self.database.begin, 0
        for key in keys:
            with begin() as transaction:
                size += len(transaction.get(key))
        return size

    def close(self) -> None:
        self.database.close()


class Rocksdict:
    def __init__(self, path: Path, *, durable: bool) -> None:
        options = rocksdict.Options(raw_mode=True)
        options.set_compression_type(rocksdict.DBCompressionType.none())
        self.database = rocksdict.Rdict(str(path), options)
        write_options = rocksdict.WriteOptions()
        write_options.sync = durable
        self.database.set_write_options(write_options)

    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        for key in keys:
            self.database[key] = value

    def append_together(self, value: bytes, keys: Sequence[bytes]) -> None:
        batch = rocksdict.WriteBatch(raw_mode=True)
        for key in keys:
            batch.put(key, value)
        self.database.write(batch)

    def read_all(self) -> int:
        size = 0
        for value in self.database.values():
            size += len(value)
        return size

    def get(self, numbers: Sequence[int], keys: Sequence[bytes]) -> int:
        database, size = self.database, 0
        for key in keys:
            size += len(database[key])
        return size

    def close(self) -> None:
        self.database.close()


class BareWrite:
    """Only appends: as many bytes as kstore writes for a record, with `os.write`."""

    def __init__(self, path: Path, *, durable: bool) -> None:
        path.mkdir()
        self.descriptor = os.open(path / "log", os.O_WRONLY | os.O_CREAT | os.O_APPEND | (os.O_DSYNC * durable))

    def append(self, value: bytes, keys: Sequence[bytes]) -> None:
        data = bytes(BATCH_OVERHEAD) + value
        for _ in keys:
            os.write(self.descriptor, data)

    def close(self) -> None:
        os.close(self.descriptor)


ENGINES: dict[str, type[Engine]] = installed(
    {"kstore": Kstore, "sqlite3": Sqlite, "lmdb": Lmdb, "rocksdict": Rocksdict}
)
