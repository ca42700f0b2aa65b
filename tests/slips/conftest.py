from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.kraft import kraft_brokers as kraft
from tests.server.shares.share_clients import SMALL
from tests.slips.site import ALONE, ZOOKEEPER, Broker, Site
from tests.zk import zk_brokers as zk

# The tests share a controller, so each has broker ids of its own.
FIRST_IDS = count(1000, 3)


@pytest.fixture(scope="package")
def quorum(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Quorum]:
    may_tier = {"remote.log.storage.system.enable": "true"}
    with Quorum(KAFKA_4, tmp_path_factory.mktemp("controllers"), overrides=may_tier) as started:
        yield started


@pytest.fixture
def more_settings() -> dict[str, str]:
    """A module may override it."""
    return {}


@pytest.fixture
def site(kind: str, more_settings: dict[str, str], request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Site]:
    """Running brokers of the back end `kind`."""
    if kind == ALONE:
        settings = {1: {}}
    elif kind == ZOOKEEPER:
        shared = zk.QUICK | {"zookeeper.connect": request.getfixturevalue("empty_zookeeper").connect}
        shared |= {"zookeeper.session.timeout.ms": "6000", "controlled.shutdown.max.retries": "1"}
        shared |= {"group.coordinator.rebalance.protocols": "classic,share"}
        settings = {number: shared | {"broker.id": str(number)} for number in (1, 2, 3)}
    else:
        controllers, first = request.getfixturevalue("quorum"), next(FIRST_IDS)
        settings = {number: kraft.QUICK | controllers.broker_settings(number) for number in range(first, first + 3)}
    states = SMALL | {"share.coordinator.state.topic.replication.factor": str(len(settings))}
    found = Site(kind, [Broker(tmp_path, number, states | each | more_settings) for number, each in settings.items()])
    try:
        found.start()
        yield found
    finally:
        for broker in found.brokers:
            broker.kill()
