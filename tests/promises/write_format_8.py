"""Writes the directories of format 8 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout 55fb034d && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_8 OLD

A new run replaces `format-8`; there is no reason for one as long as the files are there.
"""

from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.judge.records import write
from tests.promises import content_8 as content
from tests.promises.content_8 import BACKUP, DELETED, LOGS, ORDERS, RESTORED, STORE, TURNED_OFF, UNMARKED
from tests.promises.surface import run
from tests.promises.writing import create, old_server, wait_for, write_format
from tests.promises.znodes import save_znodes

FORMAT_8 = Path(__file__).resolve().parent / "format-8"
TIERED = {
    "remote.storage.enable": "true",
    "retention.ms": "-1",
    "local.retention.bytes": "0",
    "segment.ms": "1000",
    "file.delete.delay.ms": "0",
}
SMALL = {f"transaction.state.log.{name}": "1" for name in ("num.partitions", "replication.factor", "min.isr")}


def command(checkout: Path, server: KstoreServer, *arguments: str) -> None:
    run(checkout, "-m", "kstore.cli.main", *arguments, "-b", server.bootstrap)


def wait_until_released(server: KstoreServer, topic: str, end_offset: int) -> None:
    folder = server.partition_directory(topic)
    wait_for(lambda: {int(each.stem) for each in folder.glob("*.log")} == {end_offset}, f"{topic} is archived")


def write_orders(checkout: Path, server: KstoreServer) -> None:
    connection = {"bootstrap.servers": server.bootstrap}
    create(server.bootstrap, NewTopic(ORDERS, 1, config=TIERED))
    write(server.bootstrap, ORDERS, [b"deleted"])
    for codec, value in content.COMPRESSED.items():
        producer = Producer(connection | {"compression.type": codec})
        producer.produce(ORDERS, value)
        assert not producer.flush(30)
    producer = Producer(connection | {"transactional.id": "shop"})
    producer.init_transactions(30)
    for value, end in ((content.ABORTED, producer.abort_transaction), (content.COMMITTED, producer.commit_transaction)):
        producer.begin_transaction()
        producer.produce(ORDERS, value)
        assert not producer.flush(30)
        end(30)
    wait_until_released(server, ORDERS, end_offset=10)
    admin = AdminClient(connection)
    (deletion,) = admin.delete_records([TopicPartition(ORDERS, 0, 1)]).values()
    deletion.result(30)
    command(checkout, server, "topics", "alter", ORDERS, "-c", f"segment.ms={content.CENTURY_MS}")
    write(server.bootstrap, ORDERS, [content.TAIL])


def write_former_topics(checkout: Path, server: KstoreServer, directory: Path) -> None:
    for topic in (DELETED, UNMARKED, TURNED_OFF):
        create(server.bootstrap, NewTopic(topic, 1, config=TIERED))
        write(server.bootstrap, topic, content.READINGS)
        wait_until_released(server, topic, len(content.READINGS))
    off = ("-c", "remote.storage.enable=false", "-c", "remote.log.delete.on.disable=true")
    command(checkout, server, "topics", "alter", TURNED_OFF, *off)
    wait_for(lambda: not any(directory.glob(f"{STORE}/*/{TURNED_OFF}.*/0/0*")), "the archive is empty")
    command(checkout, server, "topics", "delete", DELETED)
    wait_for(lambda: any(directory.glob(f"{STORE}/*/deleted/*")), "the mark is written")
    command(checkout, server, "remote", "restore", content.address_of(directory), DELETED, "--as", RESTORED)


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    directory.mkdir()
    with old_server(checkout, directory / LOGS, content.broker_settings(directory) | SMALL) as server:
        write_orders(checkout, server)
        write_former_topics(checkout, server, directory)
        run(checkout, "-m", "kstore.cli.main", "log", "backup", str(directory / LOGS), str(directory / BACKUP))
        unmounted = (directory / STORE).rename(directory / "unmounted")
        command(checkout, server, "topics", "delete", UNMARKED)
        wait_for((directory / LOGS / ".kstore_deleted_topics").exists, "the deletion is noted")
        server.kill() if is_killed else server.stop()
    unmounted.rename(directory / STORE)


def write_cluster(checkout: Path, directory: Path) -> None:
    member = directory / "member-1"
    member.mkdir()
    with ZooKeeper(directory / "zookeeper") as zookeeper:
        settings = content.broker_settings(member) | SMALL | {"broker.id": "1", "zookeeper.connect": zookeeper.connect}
        with old_server(checkout, member / LOGS, settings) as server:
            command(checkout, server, "remote", "init", content.address_of(member))
            write_orders(checkout, server)
            server.stop()
        save_znodes(zookeeper, directory)


if __name__ == "__main__":
    write_format(FORMAT_8, write_alone, write_cluster)
