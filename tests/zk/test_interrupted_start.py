"""A broker starts although the response to one of its calls to ZooKeeper is lost."""

import itertools

import pytest

from kstore.cluster.zk.session import ZkSession
from kstore.errors import SessionLostError
from tests.server.access.scene import until_success

pytestmark = [pytest.mark.extended, pytest.mark.kafka]


@pytest.fixture
def start(zookeeper, start_broker, tmp_path, monkeypatch):
    def start_losing(is_lost, **overrides):
        result, numbers = ZkSession._result, itertools.count()

        async def lossy(*arguments):
            found = await result(*arguments)
            if is_lost(next(numbers)):
                raise SessionLostError("lost")
            return found

        monkeypatch.setattr(ZkSession, "_result", lossy)
        member = {"broker.id": "1", "zookeeper.connect": f"{zookeeper.connect}/{tmp_path.name}"}
        return start_broker(overrides=member | {"controlled.shutdown.enable": "false"} | overrides)

    return start_losing


@pytest.mark.parametrize("lost", [0, *range(14, 25)])
def test_start_goes_on_after_a_lost_response(start, lost):
    broker = start(lambda number: number == lost)
    assert until_success(broker.connect(), "Metadata", 12, topics=[{"name": "orders"}]).controller_id == 1
