"""A durable broker loses power on real file systems, while librdkafka writes, commits and runs transactions.

In every second life, it often changes between its journal and rounds of syncs.
"""

import random
import shutil

import pytest

from benchmarks.cloud_volume.volume import cloud_volume, loop_volume
from kstore.server.waiting.sync_rounds import CHANGES
from tests.durable import small_rounds
from tests.durable.crashed import copy_running, durable_broker, produce, values
from tests.durable.machine import cut_power
from tests.durable.real_cuts import AFTER_A_CUT, PARTITIONS, WAIT_S, Clients, damage_of, errors_in
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.records import write
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.fuse, pytest.mark.timeout(amount(1200, long=3600))]


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_nothing_is_lost_and_no_alarm_is_raised(file_system, tmp_path):
    chance, replays = random.Random(file_system), 0
    with cloud_volume(1, file_system) as volume:
        overrides = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2"}
        server = KstoreServer(volume.path / "data", overrides=overrides, options=["--durable"])
        server.log_file = tmp_path / "server.log"
        clients = Clients(server.bootstrap)
        with server:
            with WireClient(server.port) as client:
                create_topic(client, "records", PARTITIONS, {"segment.bytes": str(1 << 20)})
                create_topic(client, "orders", 2)
            with clients.running():
                for life in range(amount(3, long=100)):
                    if life % 10 != 9:  # Otherwise the power may fail while the journal is created.
                        wait_until(
                            lambda: "journal is ready" in server.log_text().rpartition("ready version")[2],
                            timeout=WAIT_S,
                            what="the journal is ready",
                        )
                        clients.wait_for_progress(chance)
                    cut_power([server], [volume])
                    damage = damage_of(server)
                    assert damage <= AFTER_A_CUT
                    replays += "journal" in damage
                    server.wrapper = () if life % 2 else small_rounds.WRAPPER
                    server.start()
                clients.wait_for_progress(chance)
                wait_until(
                    lambda: all(change in server.log_text() for change in CHANGES.values()),
                    timeout=WAIT_S,
                    what="the broker has changed in both directions",
                )
            clients.check()
            server.stop()
        assert errors_in(server.log_text()) == []
        assert replays == server.log_text().count("the journal has restored") > 0
        assert not damage_of(server)


@pytest.mark.parametrize("restored", ["stopped broker", "running broker", "t-0", "__cluster_metadata-0"])
def test_copy_survives_a_power_cut_right_after_its_first_record(tmp_path, restored):
    with loop_volume(1, "ext4") as volume:
        path, backup = volume.path / "data", tmp_path / "backup"
        with durable_broker(path) as broker:
            broker.create("t", retention_ms=-1)
            assert produce(broker, b"copied") == 0
            if restored != "running broker":
                broker.close()
            copy_running(path, backup)
        part = "" if restored.endswith("broker") else restored
        shutil.rmtree(path / part)
        shutil.copytree(backup / part, path / part)
        server = KstoreServer(path)
        server.log_file = tmp_path / "server.log"
        with server:
            write(server.bootstrap, "t", [b"acknowledged"])
            cut_power([server], [volume])
        assert values(path) == [b"copied", b"acknowledged"]
