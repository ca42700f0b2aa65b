"""Writes the directories of format 4 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout v0.2.0 && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_4 OLD

A new run replaces `format-4`; there is no reason for one as long as the files are there.
"""

from contextlib import closing
from pathlib import Path

from tests.fix_broker import Client
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.promises import content_4 as content
from tests.promises.content_4 import DEAD_LETTERS, NAME, RECORDS
from tests.promises.surface import run
from tests.promises.writing import old_server, write_format
from tests.promises.znodes import save_znodes
from tests.server.shares.share_clients import ACCEPT, REJECT, RELEASE, Queue, wait

FORMAT_4 = Path(__file__).resolve().parent / "format-4"
WORK_IN_QUEUE = f"""
import sys, kstore
with kstore.LogStore.open(sys.argv[1]) as store, store.log({NAME!r}).queue({NAME!r}) as queue:
    jobs = list(queue)
    jobs[0].accept(), jobs[1].release(), jobs[2].reject(), jobs[3].accept()
"""


def fill(server: KstoreServer) -> None:
    with Client(server.port) as client:
        client.create_topic(DEAD_LETTERS, errors_deadletterqueue_group_enable="true")
    with closing(Queue(server.port, NAME, errors_deadletterqueue_topic_name=DEAD_LETTERS)) as queue:
        queue.produce(RECORDS)
        member = queue.member()
        member.take()
        assert member.leave((0, RECORDS - 1, ACCEPT, RELEASE, REJECT, ACCEPT)) == "NONE"
        wait(lambda: queue.offsets() == {0: (1, 1)}, "the dead letter")


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    with old_server(checkout, directory, content.SETTINGS) as server:
        fill(server)
        if not is_killed:
            server.stop()
            run(checkout, "-c", WORK_IN_QUEUE, str(directory))


def write_cluster(checkout: Path, directory: Path) -> None:
    with ZooKeeper(directory / "zookeeper") as zookeeper:
        settings = content.WITH_ZOOKEEPER | {"broker.id": "1", "zookeeper.connect": zookeeper.connect}
        with old_server(checkout, directory / "member-1", settings) as server:
            fill(server)
            server.stop()
        save_znodes(zookeeper, directory)


if __name__ == "__main__":
    write_format(FORMAT_4, write_alone, write_cluster)
