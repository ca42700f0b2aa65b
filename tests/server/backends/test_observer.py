"""The search for the active controller, with addresses that are stale or lead to several controllers."""

import asyncio
from itertools import cycle
from types import SimpleNamespace

import pytest

from kstore.cluster.image import KRAFT_VERSION
from kstore.errors import BrokerUnreachableError, FencedLeaderEpochError, NotControllerError, NotLeaderOrFollowerError
from kstore.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.server.backends.kraft import observer, quorum
from kstore.server.backends.kraft.backend import KraftBackend
from kstore.server.config.cluster.controllers import ControllerAddress, Controllers

LEADER, STANDBY, EPOCH = 100, 101, 3
OWN, OTHER, SHARED, RELAY, DEAD = (
    ControllerAddress(name, 9093) for name in ("own", "other", "shared", "relay", "dead")
)


class Cluster:
    """Two controllers. Each new connection to SHARED reaches the next one."""

    def __init__(self, monkeypatch, addresses, voters, *, is_dynamic):
        self.routes = {OWN: cycle([LEADER]), RELAY: cycle([LEADER]), OTHER: cycle([STANDBY])}
        self.routes[SHARED] = cycle([LEADER, STANDBY])
        self.is_dynamic = is_dynamic
        self.fetches = self.high_watermark = 0
        monkeypatch.setattr(quorum.BrokerClient, "to", self.connect)
        monkeypatch.setattr(observer, "RETRY_S", 0)
        self.quorum = quorum.Quorum(Controllers(addresses, voters, "CONTROLLER", "PLAINTEXT"), 1, lambda: None)
        self.observer = observer.Observer(self.quorum, voters, node_id=1, cluster_id="c", on_update=self.on_update)

    async def on_update(self, update):
        pass

    def connect(self, endpoint, security, client_id, check_peer):
        route = self.routes.get((endpoint.host, endpoint.port))
        node_id = route and next(route)

        async def ask(request, version, timeout_ms):
            await asyncio.sleep(0)
            if node_id is None:
                raise BrokerUnreachableError("refused")
            return self.respond(node_id, request)

        return SimpleNamespace(ask=ask, close=lambda: None)

    def respond(self, node_id, request):
        if isinstance(request, ApiVersionsRequest):
            level = ApiVersionsResponse.FinalizedFeatureKey(name=KRAFT_VERSION, max_version_level=int(self.is_dynamic))
            return ApiVersionsResponse(finalized_features=[level])
        if not isinstance(request, FetchRequest):
            return SimpleNamespace(error_code=0 if node_id == LEADER else NotControllerError.code)
        code = 0 if node_id == LEADER else NotLeaderOrFollowerError.code
        if request.topics[0].partitions[0].current_leader_epoch < EPOCH:
            code = FencedLeaderEpochError.code
        self.fetches += code == 0
        leader = FetchResponse.LeaderIdAndEpoch(leader_id=LEADER, leader_epoch=EPOCH)
        result = FetchResponse.PartitionData(error_code=code, current_leader=leader, high_watermark=self.high_watermark)
        return FetchResponse(
            responses=[FetchResponse.FetchableTopicResponse(partitions=[result])],
            node_endpoints=[FetchResponse.NodeEndpoint(node_id=LEADER, host=OWN.host, port=OWN.port)],
        )

    async def follow(self):
        """Runs a new search until some fetches have succeeded, and returns the address of the leader."""
        self.fetches = 0
        self.quorum.disconnect(observer.PURPOSE)
        task = asyncio.create_task(self.observer.run())
        for _ in range(1000):
            await asyncio.sleep(0)
            if self.fetches > 5 or task.done():
                break
        assert self.fetches > 5, task
        task.cancel()
        return self.quorum.leader


@pytest.mark.parametrize(
    ("addresses", "voters", "is_dynamic", "expected"),
    [
        pytest.param((SHARED,), {}, True, OWN, id="one address for all"),
        pytest.param((DEAD, OTHER), {LEADER: DEAD, STANDBY: OTHER}, False, OWN, id="stale voter"),
        pytest.param((OTHER,), {LEADER: OTHER}, False, OWN, id="address of another voter"),
        pytest.param((RELAY,), {LEADER: RELAY}, False, RELAY, id="static quorum"),
        pytest.param((RELAY,), {LEADER: RELAY}, True, OWN, id="dynamic quorum"),
    ],
)
def test_broker_finds_the_leader_after_each_reset(monkeypatch, addresses, voters, is_dynamic, expected):
    async def run():
        cluster = Cluster(monkeypatch, addresses, voters, is_dynamic=is_dynamic)
        return [await cluster.follow() for _ in range(4)]

    assert asyncio.run(run()) == 4 * [expected]


def test_shared_address_serves_if_the_leaders_own_one_cannot_be_reached(monkeypatch):
    async def run():
        cluster = Cluster(monkeypatch, (SHARED,), {}, is_dynamic=True)
        del cluster.routes[OWN]
        assert await cluster.follow() == SHARED
        return [(await cluster.quorum.ask("heartbeat", object(), 0, 1000)).error_code for _ in range(3)]

    assert asyncio.run(run()) == [NotControllerError.code, 0, 0]


@pytest.mark.parametrize("case", ["current", "stuck", "behind", "no heartbeats"])
def test_contact_with_the_controller_needs_current_metadata(monkeypatch, case):
    async def run():
        cluster = Cluster(monkeypatch, (OWN,), {}, is_dynamic=True)
        lifecycle = SimpleNamespace(has_controller=case != "no heartbeats")
        backend = SimpleNamespace(member=SimpleNamespace(lifecycle=lifecycle, observer=cluster.observer))
        loop = asyncio.get_running_loop()
        monkeypatch.setattr(loop, "time", lambda: 100)
        cluster.observer.follower.replay.offset = 4
        cluster.high_watermark = 6 if case == "behind" else 5
        await cluster.follow()
        if case == "stuck":
            monkeypatch.setattr(loop, "time", lambda: 100 + observer.CURRENT_S)
        return KraftBackend.has_controller(backend)

    assert asyncio.run(run()) == (case == "current")
