"""A new session is used only after it has shown the id of the cluster (rule known-zookeeper)."""

import asyncio
from types import SimpleNamespace

import pytest
from kazoo.exceptions import AuthFailedError, NoNodeError
from kazoo.protocol.states import KazooState, KeeperState

from kstore.cluster.zk import session
from kstore.cluster.zk.session import CONNECTED, LOST, ZkSession

OWN, OTHER = (b'{"version":"1","id":"%s"}' % name for name in (b"own", b"other"))


class Client:
    """Each start leads to the next ZooKeeper, which responds with an id or an error."""

    chroot = ""

    def __init__(self, *answers):
        self.answers = list(answers)

    @property
    def client_state(self):
        return KeeperState.CLOSED if isinstance(self.answers[0], AuthFailedError) else KeeperState.CONNECTED

    def get_async(self, _path, _watcher):
        answer = self.answers[0]
        result = SimpleNamespace(exception=answer if isinstance(answer, Exception) else None, value=(answer, None))
        return SimpleNamespace(rawlink=lambda call: call(result))

    def stop(self):
        del self.answers[0]

    def start_async(self):
        pass


@pytest.mark.parametrize("wrong", [OTHER, b"?", NoNodeError(), AuthFailedError()], ids=repr)
def test_session_with_a_wrong_zookeeper_is_replaced_unused(monkeypatch, wrong):
    """kazoo reports no connection after a refused login."""
    monkeypatch.setattr(session, "WRONG_CLUSTER_S", 0)
    client = Client(wrong, OWN)

    async def reconnect():
        states, loop = asyncio.Queue(), asyncio.get_running_loop()
        own = ZkSession(
            "zk", loop=loop, timeout_ms=1, connection_timeout_ms=1, changed=states.put_nowait, client=client
        )
        own.belongs_to("own")
        own.state = CONNECTED
        own._state_changed(KazooState.LOST)
        if not isinstance(wrong, AuthFailedError):
            own._state_changed(KazooState.CONNECTED)
        return [await states.get(), await states.get()]

    assert (asyncio.run(reconnect()), client.answers) == ([LOST, CONNECTED], [OWN])
