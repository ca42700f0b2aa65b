"""The monitors of a cluster: Prometheus scrapes each broker, and a lag exporter reads all offsets.

The exporter sends the requests of kafka_exporter with its defaults. It asks for each end of each partition in a request
of its own, and asks each group for all partitions (`offset.show-all`).
"""

import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.partitions.scrape import FRESH_PAGE_AFTER_S, scrape
from tests.fix_broker import Client
from tests.server.access.requests import ask, error_codes
from tests.server.access.scene import until_success

GROUPS = 20
LATEST, EARLIEST = -1, -2


def commit_offsets(bootstrap: Broker, topic: str, partitions: int) -> None:
    """Gives the exporter groups to ask."""
    offsets = [{"partition_index": index, "committed_offset": 0} for index in range(partitions)]
    with Client(bootstrap.port) as client:
        for group in (f"service-{number}" for number in range(GROUPS)):
            port = until_success(client, "FindCoordinator", 3, key=group).port
            with Client(port) as coordinator:
                topics = [{"name": topic, "partitions": offsets}]
                until_success(coordinator, "OffsetCommit", 8, group_id=group, topics=topics)


@contextmanager
def monitored(bootstrap: Broker, scrape_ports: Sequence[int]) -> Iterator[None]:
    """All monitors make one round during the block, at the same time."""

    def after_pause(monitor: Any, port: int) -> None:
        time.sleep(FRESH_PAGE_AFTER_S)
        monitor(port)

    with ThreadPoolExecutor(len(scrape_ports) + 1) as threads:
        rounds = [threads.submit(after_pause, scrape, port) for port in scrape_ports]
        rounds.append(threads.submit(after_pause, export_lag, bootstrap.port))
        yield
        for each in rounds:
            each.result()


def export_lag(port: int) -> None:
    with ExitStack() as stack:
        metadata = checked(stack.enter_context(Client(port)), "Metadata", 5, topics=None)
        clients = {broker.node_id: stack.enter_context(Client(broker.port)) for broker in metadata.brokers}
        for topic in metadata.topics:
            for partition in topic.partitions:
                read_ends(clients[partition.leader_id], topic.name, partition.partition_index)
        everything = [
            {"name": topic.name, "partition_indexes": list(range(len(topic.partitions)))} for topic in metadata.topics
        ]
        groups = sum(read_groups(client, everything) for client in clients.values())
    assert groups >= GROUPS, f"the lag exporter has found {groups} groups"


def read_ends(leader: Client, topic: str, index: int) -> None:
    for end in (LATEST, EARLIEST):
        wanted = [{"name": topic, "partitions": [{"partition_index": index, "timestamp": end}]}]
        checked(leader, "ListOffsets", 1, replica_id=-1, topics=wanted)


def read_groups(coordinator: Client, topics: list[dict[str, Any]]) -> int:
    """Returns the number of groups."""
    groups = [group.group_id for group in checked(coordinator, "ListGroups", 0).groups]
    checked(coordinator, "DescribeGroups", 0, groups=groups)
    for group in groups:
        checked(coordinator, "OffsetFetch", 4, group_id=group, topics=topics)
    return len(groups)


def checked(client: Client, api: str, version: int, **fields: Any) -> Any:
    response = ask(client, api, version, **fields)
    assert error_codes(response) <= {0}, response
    return response
