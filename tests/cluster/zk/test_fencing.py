"""Writes of the controller fail if the znode has changed or if another controller was elected."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.cluster.image import PartitionImage
from kstore.cluster.zk import znodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.fencing import ControllerMovedError
from kstore.cluster.zk.session import OperationFailed, SetData
from kstore.cluster.zk.znodes import ControllerEpoch
from kstore.model import TopicPartition

KEY = TopicPartition("orders", 0)
STATE = PartitionImage((1, 2), isr=(1, 2), leader=1, leader_epoch=3, partition_epoch=7)


class Znodes:
    """A session that only checks versions, as ZooKeeper does: -1 matches any version."""

    def __init__(self, **versions: int) -> None:
        self.versions = {znodes.CONTROLLER_EPOCH: versions["epoch"], znodes.state(*KEY): versions["state"]}

    async def multi(self, operations: Sequence[Any]) -> list[Any] | OperationFailed:
        for number, each in enumerate(operations):
            if each.version not in (-1, self.versions[each.path]):
                return OperationFailed(number, "bad_version")
        for each in operations:
            if isinstance(each, SetData):
                self.versions[each.path] += 1
        return [SimpleNamespace(version=self.versions[each.path]) for each in operations]


def write(session: Znodes) -> int | None:
    cluster_znodes = ClusterZnodes(session)  # type: ignore[arg-type]
    return asyncio.run(cluster_znodes.write_states({KEY: STATE}, ControllerEpoch(2, 4)))[KEY]


def test_state_is_written_if_the_version_matches() -> None:
    assert write(Znodes(epoch=4, state=7)) == 8


def test_state_with_a_newer_version_is_kept() -> None:
    """(rule compare-and-set)"""
    session = Znodes(epoch=4, state=8)
    assert write(session) is None
    assert session.versions[znodes.state(*KEY)] == 8


def test_replaced_controller_writes_nothing() -> None:
    """(rule controller-epoch)"""
    session = Znodes(epoch=5, state=7)
    with pytest.raises(ControllerMovedError):
        write(session)
    assert session.versions[znodes.state(*KEY)] == 7
