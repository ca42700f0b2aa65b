"""Writes the directories of format 12. Run it in a checkout with the source of release 0.9.0.

    .venv/bin/python -m tests.promises.write_format_12

A new run replaces `format-12`; there is no reason for one as long as the files are there.
"""

import shutil
import tempfile
from pathlib import Path

from confluent_kafka.admin import NewTopic

import kstore
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.records import write
from tests.promises import content_12 as content
from tests.promises.content_12 import CENTRE, GATEWAY, KEPT, LOST_TOPIC, SMALL, TOPIC
from tests.promises.writing import create
from tests.promises.znodes import save_znodes

FORMAT_12 = Path(__file__).resolve().parent / "format-12"


def write_gateway(directory: Path, bootstrap: str) -> None:
    store = (directory / content.STORE).as_uri()
    with kstore.Log.open(directory / GATEWAY) as log:
        log.extend(KEPT)
        log.extend(content.REMOVED)
        kstore.backup(directory / GATEWAY, store)
        log.truncate_to(len(KEPT))
        log.extend(content.SENT)
        kstore.forward(log, TOPIC, bootstrap, exit_at_end=True)
        kstore.backup(directory / GATEWAY, store)
        log.extend(content.UNSENT)
    kstore.restore(store, directory / content.RESTORED)


def write_centre(directory: Path) -> None:
    with KstoreServer(directory / CENTRE, overrides=SMALL) as server:
        for topic in (TOPIC, LOST_TOPIC):
            create(server.bootstrap, NewTopic(topic, 1))
        write(server.bootstrap, LOST_TOPIC, KEPT)
        write_gateway(directory, server.bootstrap)
        server.stop()
        shutil.rmtree(server.partition_directory(LOST_TOPIC))
        server.start()
        server.stop()


def write_member(directory: Path, zookeeper: ZooKeeper) -> None:
    with KstoreServer(directory / content.MEMBER, overrides=content.member_settings(zookeeper)) as server:
        create(server.bootstrap, NewTopic(TOPIC, 1))
        write(server.bootstrap, TOPIC, KEPT)
        server.stop()
    save_znodes(zookeeper, directory)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        write_centre(Path(name))
        with ZooKeeper(Path(name, "zookeeper")) as zookeeper:
            write_member(Path(name), zookeeper)
        shutil.rmtree(FORMAT_12, ignore_errors=True)
        shutil.copytree(name, FORMAT_12, ignore=shutil.ignore_patterns(".kstore_reserve", "*.run", "zookeeper"))
