"""Writes the directories of format 5 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout v0.3.0 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_5 OLD

A new run replaces `format-5`; there is no reason for one as long as the files are there.
"""

from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import NewTopic

from tests.judge.kafka import ZooKeeper
from tests.promises.content_5 import BACKUP_OF_JOBS, CHANGES, CURSOR, ERROR, JOBS, NOT_BEFORE_MS, USERS
from tests.promises.surface import run
from tests.promises.writing import create, old_server, wait_for, write_format
from tests.promises.znodes import save_znodes

FORMAT_5 = Path(__file__).resolve().parent / "format-5"
PROGRAM = f"""
import os, sys, kstore
os.chdir(sys.argv[1])
jobs = kstore.Log.open({JOBS!r}, shared=True)
jobs.extend(["accepted", "rejected"])
jobs.append("delayed", not_before={NOT_BEFORE_MS})
queue = jobs.queue({JOBS!r})
first, second = queue
first.accept(), second.reject({ERROR!r})
jobs.append("waiting")
kstore.backup({JOBS!r}, {BACKUP_OF_JOBS!r})

users = kstore.Log.open({USERS!r}, cleanup_policy="compact", delete_retention_ms=0, segment_index_bytes=1024)
cursor = users.cursor({CURSOR!r})
for key, value in {CHANGES!r}:
    if users.append(value, key=key) == 0:
        cursor.commit(*cursor.read())
while len(list(users)) > 1:
    users.compact()
"""
CLOSE, DIE = "queue.close(), jobs.close(), users.close()", "os._exit(0)"


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    directory.mkdir()
    run(checkout, "-c", PROGRAM + (DIE if is_killed else CLOSE), str(directory))


def write_cluster(checkout: Path, directory: Path, marks: tuple[str, ...] = (f"{USERS}-0/.kstore_settled",)) -> None:
    member = directory / "member-1"
    with ZooKeeper(directory / "zookeeper") as zookeeper:
        with old_server(checkout, member, {"broker.id": "1", "zookeeper.connect": zookeeper.connect}) as server:
            create(server.bootstrap, NewTopic(USERS, 1, config={"cleanup.policy": "compact"}))
            producer = Producer({"bootstrap.servers": server.bootstrap})
            for key, value in CHANGES:
                producer.produce(USERS, value, key)
            assert not producer.flush(30)
            for name in (".kstore_pulse", ".kstore_scrub", *marks):
                wait_for((member / name).exists, name)
            server.stop()
        save_znodes(zookeeper, directory)


if __name__ == "__main__":
    write_format(FORMAT_5, write_alone, write_cluster)
