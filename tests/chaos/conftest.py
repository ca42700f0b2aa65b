"""Fixtures that give a test its own cluster: three kstore brokers, ZooKeeper, and a network between them."""

import gc
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.chaos.cluster import Cluster, StartCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster


@pytest.fixture
def start_cluster(tmp_path: Path) -> Iterator[StartCluster]:
    """`start_cluster(**options)` starts a `ZooKeeperCluster`. Its processes are killed after the test."""
    with ExitStack() as stack:

        def start(**options: object) -> Cluster:
            return stack.enter_context(ZooKeeperCluster(tmp_path, **options))  # type: ignore[arg-type]

        yield start
    # Unreferenced clients keep reconnecting until they are collected, and later tests count descriptors.
    gc.collect()


@pytest.fixture
def cluster(start_cluster: StartCluster) -> Cluster:
    return start_cluster()
