"""Large changes of the ACLs in ZooKeeper."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from kstore.cluster.access.acl import Acl, Operation, Pattern, Permission, ResourceType
from kstore.server.backends.zookeeper.registries import access


def test_each_refresh_reads_a_bounded_number_of_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    registry, write, written = access.ZooKeeperAcls(Mock(), Mock(), Mock(), Mock()), AsyncMock(), list[int]()
    monkeypatch.setattr(access, "PATTERNS_PER_REFRESH", 2)
    monkeypatch.setattr(registry, "_change_pattern", write)
    monkeypatch.setattr(registry, "refresh", AsyncMock(side_effect=lambda: written.append(write.await_count)))
    acls = [Acl(Pattern(ResourceType.TOPIC, name), "User:a", "*", Operation.READ, Permission.ALLOW) for name in "abcde"]
    assert asyncio.run(registry.add(acls)) == {}
    assert written == [2, 4, 5]
