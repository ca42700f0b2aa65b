"""Writes the directory of format 9 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout f51cf981 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_9 OLD

A new run replaces `format-9`; there is no reason for one as long as the files are there.
"""

import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.kstore import KstoreServer
from tests.judge.records import write
from tests.promises import content_9 as content
from tests.promises.content_8 import LOGS
from tests.promises.content_9 import EVENTS, EXPORT, IMPORTED, SCHEMAS, USER, broker_settings
from tests.promises.write_format_8 import TIERED, command, wait_until_released
from tests.promises.writing import create, old_server

FORMAT_9 = Path(__file__).resolve().parent / "format-9"
# The reserves are large, and a broker writes them again.
LEFT_OUT = (".kstore_reserve", "reserve", "*.run")


def write_events(checkout: Path, server: KstoreServer) -> None:
    connection = {"bootstrap.servers": server.bootstrap}
    create(server.bootstrap, NewTopic(EVENTS, 1))
    write(server.bootstrap, EVENTS, [b"deleted"])
    producer = Producer(connection)
    for value, timestamp in content.ARCHIVED.items():
        producer.produce(EVENTS, value, timestamp=timestamp)
    assert not producer.flush(30)
    admin = AdminClient(connection)
    (deletion,) = admin.delete_records([TopicPartition(EVENTS, 0, 1)]).values()
    deletion.result(30)
    command(checkout, server, "topics", "alter", EVENTS, *(f"-c{key}={value}" for key, value in TIERED.items()))
    wait_until_released(server, EVENTS, 1 + len(content.ARCHIVED))
    with Consumer(connection | {"group.id": content.GROUP}) as consumer:
        consumer.commit(offsets=[TopicPartition(EVENTS, 0, content.COMMITTED_OFFSET)], asynchronous=False)


def write_schemas(server: KstoreServer) -> None:
    create(server.bootstrap, NewTopic(SCHEMAS, 1, config={"cleanup.policy": "compact"}))
    producer = Producer({"bootstrap.servers": server.bootstrap})
    for key, value in content.SAVED:
        producer.produce(SCHEMAS, value, key, headers=content.HEADERS)
    assert not producer.flush(30)


def write_all(checkout: Path, directory: Path) -> None:
    with old_server(checkout, directory / LOGS, broker_settings(directory)) as server:
        write_events(checkout, server)
        write_schemas(server)
        run = partial(command, checkout, server)
        run("users", "add", USER, "--password", "secret")
        run("quotas", "set", "--user", USER, "--producer-byte-rate", "1MB")
        run("acls", "add", "--user", USER, "--operation", "Read", "--topic", EVENTS)
        run("cluster", "export", str(directory / EXPORT), "--records", SCHEMAS)
        server.kill()
    with old_server(checkout, directory / IMPORTED, broker_settings(directory)) as server:
        command(checkout, server, "cluster", "import", str(directory / EXPORT), "--execute")
        server.stop()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        write_all(Path(sys.argv[1]).resolve(), Path(name))
        shutil.rmtree(FORMAT_9, ignore_errors=True)
        shutil.copytree(name, FORMAT_9, ignore=shutil.ignore_patterns(*LEFT_OUT))
