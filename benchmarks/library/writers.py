"""Writers that several processes open on one directory, and a web application that enqueues with one of them."""

import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

import kstore
from benchmarks.library.optional import installed


class Writer(NamedTuple):
    append: Callable[[bytes], object]
    close: Callable[[], object]


def open_kstore(path: Path, durable: bool) -> Writer:
    log = kstore.Log.open(path, shared=True, durable=durable)
    return Writer(log.append, log.close)


def open_sqlite(path: Path, durable: bool) -> Writer:
    database = sqlite3.connect(path / "log.db", isolation_level=None, timeout=60)
    database.execute("PRAGMA journal_mode=WAL")
    database.execute(f"PRAGMA synchronous={'FULL' if durable else 'NORMAL'}")
    database.execute("CREATE TABLE IF NOT EXISTS log (id INTEGER PRIMARY KEY, value BLOB)")
    return Writer(lambda value: database.execute("INSERT INTO log (value) VALUES (?)", (value,)), database.close)


def open_lmdb(path: Path, durable: bool) -> Writer:
    import lmdb

    database = lmdb.open(str(path), map_size=1 << 30, sync=durable, metasync=durable)

    def append(value: bytes) -> None:
        with database.begin(write=True) as transaction:
            transaction.put(transaction.id().to_bytes(8), value, append=True)

    return Writer(append, database.close)


WRITERS = installed({"kstore": open_kstore, "sqlite3": open_sqlite, "lmdb": open_lmdb})


def create(name: str, path: Path) -> None:
    path.mkdir()
    WRITERS[name](path, False).close()


def web_application(name: str, path: str) -> WSGIApplication:
    writer = WRITERS[name](Path(path), False)

    def application(request: WSGIEnvironment, respond: StartResponse) -> list[bytes]:
        writer.append(request["wsgi.input"].read())
        respond("200 OK", [("Content-Length", "0")])
        return []

    return application
