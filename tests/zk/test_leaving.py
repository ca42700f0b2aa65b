"""A broker that stops, and a broker whose session expired while it was paused."""

import asyncio
import json
import signal
from pathlib import Path

import pytest

from kstore.cluster.zk.znodes import LOCK_IDS
from kstore.server.app import App
from kstore.server.config.server_config import ServerConfig
from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.zk.admin_requests import json_at, znodes
from tests.zk.zk_brokers import QUICK, create_topic, kstore_member, wait_for_isr, wait_for_leader

pytestmark = pytest.mark.kafka


def test_stopping_broker_unregisters_before_it_closes_logs(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    options = QUICK | {"broker.id": "1", "zookeeper.connect": empty_zookeeper.connect}
    config = ServerConfig.from_arguments(
        str(tmp_path / "data"), 0, [f"{key}={value}" for key, value in options.items()]
    )
    there: list[object] = []

    async def story() -> None:
        app = App(config)
        await app.start()
        close = app.logs.close

        def closing(now_ms: int) -> list[str]:
            with znodes(empty_zookeeper) as zk:
                there.extend(path for path in ("/controller", "/brokers/ids/1") if zk.exists(path))
            return close(now_ms)

        app.logs.close = closing  # type: ignore[method-assign]
        with znodes(empty_zookeeper) as zk:
            assert json_at(zk, "/controller")["brokerid"] == 1
        await app.stop()

    asyncio.run(asyncio.wait_for(story(), 60))
    assert there == []


@pytest.mark.slow
def test_broker_registers_after_its_id_becomes_free(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    with one, two, znodes(empty_zookeeper) as zk:
        create_topic([one, two], "orders", [[1, 2]])
        registration = json_at(zk, "/brokers/ids/1")
        del registration[LOCK_IDS]  # with them, the broker would take the copy for its own
        one.signal(signal.SIGSTOP)
        eventually(lambda: zk.exists("/brokers/ids/1"), wanted=lambda found: found is None)
        zk.create("/brokers/ids/1", json.dumps(registration).encode(), ephemeral=True)
        one.signal(signal.SIGCONT)
        # This takes longer than a start waits for the id.
        eventually(
            lambda: (
                "level=ERROR logger=kstore.server.backends.zookeeper.cluster_member registration failed"
                in one.log_text()
            ),
            wanted=bool,
        )
        zk.delete("/brokers/ids/1")
        eventually(lambda: zk.exists("/brokers/ids/1"), wanted=lambda found: found is not None)
        wait_for_isr([two], "orders", {1, 2})
        two.kill()
        wait_for_leader([one], "orders", 1)


@pytest.mark.slow
def test_clean_shutdown_without_zookeeper(zookeeper_of_its_own: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, zookeeper_of_its_own) for number in (1, 2))
    with one, two:
        create_topic([one, two], "orders", [[1, 2], [2, 1]])
        zookeeper_of_its_own.stop()
        for broker in (one, two):
            eventually(lambda broker=broker: "ZooKeeper session: suspended" in broker.log_text(), wanted=bool)
            broker.stop(timeout=20)
            assert (broker.log_directory / ".kafka_cleanshutdown").exists()
