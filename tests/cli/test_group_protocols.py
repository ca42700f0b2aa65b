"""A command that needs share groups or the consumer protocol names the key if the cluster has them off."""

from collections.abc import Iterator

import pytest

from kstore.testing import EphemeralCluster
from tests.cli.run import Kstore


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    with EphemeralCluster(1, config={"group.coordinator.rebalance.protocols": "classic"}) as cluster:
        cluster.create_topic("jobs")
        yield cluster.bootstrap_servers


@pytest.mark.parametrize(
    "command",
    [
        "consume jobs --share-group workers",
        "consume jobs --share-group workers --from-beginning",
        "consume jobs --group workers -X group.protocol=consumer",
        "groups reset-offsets workers --share --topic jobs --to 0",
    ],
)
def test_command_fails_and_names_the_key(kstore: Kstore, address: str, command: str) -> None:
    ran = kstore(*command.split(), "-b", address)
    assert ran.status == 1
    assert "group.coordinator.rebalance.protocols=classic,consumer,share" in ran.err
