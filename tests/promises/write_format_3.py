"""Writes the directories of format 3 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout 1825272 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_3 OLD

A new run replaces `format-3`; there is no reason for one as long as the files are there.
"""

import shutil
import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

from tests.judge.kstore import KstoreServer
from tests.promises import content_3 as content
from tests.promises.content_3 import TOPIC
from tests.promises.surface import run
from tests.promises.writing import create, old_server

FORMAT_3 = Path(__file__).resolve().parent / "format-3"
COMMIT_CURSOR = f"""
import sys, kstore
with kstore.LogStore.open(sys.argv[1]) as store:
    cursor = store.log({TOPIC!r}).cursor({content.CURSOR!r})
    list(cursor.read(limit={content.CURSOR_OFFSET}))
    cursor.commit()
"""


def fill(checkout: Path, server: KstoreServer, replicas: list[int]) -> Consumer:
    """Returns the member of the group."""
    config = {"retention.ms": "-1", "min.insync.replicas": str(len(replicas))}
    create(server.bootstrap, NewTopic(TOPIC, 1, replica_assignment=[replicas], config=config))
    producer = Producer({"bootstrap.servers": server.bootstrap, "acks": "all"})
    for value in content.VALUES:
        producer.produce(TOPIC, value, partition=0)
    assert not producer.flush(30)
    quota = ["--client-id", content.CLIENT_ID, "--producer-byte-rate", str(content.PRODUCER_BYTE_RATE)]
    run(checkout, "-m", "kstore.cli.main", "quotas", "set", *quota, "-b", server.bootstrap)
    group = {"group.id": content.GROUP, "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    member = Consumer({"bootstrap.servers": server.bootstrap, "enable.auto.commit": False, **group})
    member.subscribe([TOPIC])
    assert member.poll(30) is not None
    member.commit(offsets=[TopicPartition(TOPIC, 0, content.GROUP_OFFSET)], asynchronous=False)
    return member


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> Consumer:
    with old_server(checkout, directory, content.SETTINGS) as server:
        member = fill(checkout, server, [1])
        if not is_killed:
            server.stop()
            run(checkout, "-c", COMMIT_CURSOR, str(directory))
    return member


def write_cluster(checkout: Path, directory: Path) -> Consumer:
    """Both brokers stop in order, so both are eligible leaders."""
    with content.quorum_in(directory) as quorum:
        members = [
            old_server(checkout, directory / f"member-{number}", content.IN_CLUSTER | quorum.broker_settings(number))
            for number in (1, 2)
        ]
        with members[0] as first, members[1] as second:
            member = fill(checkout, first, [1, 2])
            second.stop()
            first.stop()
        quorum.controllers[0].stop()
    return member


def main() -> None:
    checkout = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        members = [write_alone(checkout, directory / how, is_killed=how == "killed") for how in ("closed", "killed")]
        members.append(write_cluster(checkout, directory))
        shutil.rmtree(FORMAT_3, ignore_errors=True)
        for part in ("closed", "killed", "member-1", "member-2", "101"):
            shutil.copytree(directory / part, FORMAT_3 / part, ignore=shutil.ignore_patterns(".kstore_reserve"))
        for member in members:
            member.close()


if __name__ == "__main__":
    main()
