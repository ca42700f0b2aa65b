"""A standalone broker waits for a hung disk, also if a round of its journal hangs."""

import pytest
from confluent_kafka import Producer

from kstore.log.file_table import JOURNAL_DIR
from tests.chaos.disk import Disk, environment_of, why_disks_cannot_fail
from tests.judge.heartbeats import GroupClient
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient

pytestmark = [pytest.mark.extended, pytest.mark.skipif(bool(why_disks_cannot_fail()), reason="needs a C compiler")]


def test_hung_round_is_acknowledged_only_when_the_disk_responds(tmp_path):
    disk, acknowledged = Disk(tmp_path / "data"), []

    def is_in_journal(value):
        with (disk.directory / JOURNAL_DIR / "0").open("rb") as file:
            return value in file.read(65536)

    def send(value):
        producer.produce("t", value, on_delivery=lambda error, _: acknowledged.append(error or value))

    with KstoreServer(disk.directory, options=["--durable"], environment=environment_of([disk])) as server:
        wait_until(lambda: "the journal is ready" in server.log_text(), timeout=60, what="the journal")
        with WireClient(server.port) as client:
            create_topic(client, "t", 1)
        # A fetch can wait behind the search for a coordinator, so the offsets topic must exist before the hang.
        with GroupClient(server.port) as client:
            client.wait_for_coordinator()
        producer = Producer({"bootstrap.servers": server.bootstrap, "enable.idempotence": True})
        send(b"direct")
        assert not producer.flush(30)
        disk.hang(only_syncs=True)
        try:
            send(b"journaled")
            wait_until(lambda: is_in_journal(b"journaled"), timeout=60, what="the round is written")
            assert values_in(server.bootstrap, "t") == [b"direct"]
            producer.poll(0)
            assert acknowledged == [b"direct"]
        finally:
            disk.mend()
        assert not producer.flush(60)
        assert acknowledged == values_in(server.bootstrap, "t") == [b"direct", b"journaled"]
