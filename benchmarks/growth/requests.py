"""The requests that several scenarios send. Each checks its response, because a refusal costs little."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from benchmarks.growth.site import PATIENCE_S, Site, wait_for
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.metadata import MetadataRequest
from tests.fix_broker import Client

TIMEOUT_MS = 1000 * PATIENCE_S
# Requests that are sent before the first response is read.
WINDOW = 100
GROUP, TRANSACTION = 0, 1


def check(results: Iterable[Any], allowed: Sequence[int] = (0,)) -> None:
    for result in results:
        assert result.error_code in allowed, result


def ask_all(client: Client, requests: Iterable[Any], version: int) -> Iterator[Any]:
    remaining = iter(requests)
    while window := list(islice(remaining, WINDOW)):
        for request in window:
            client.send(request, version)
        for _ in window:
            yield client.receive()


def create_topics(
    site: Site,
    names: Sequence[str],
    partitions: int,
    configs: Mapping[str, str] | None = None,
    replicas: Sequence[int] = (),
) -> dict[str, bytes]:
    """Creates topics, and returns their ids. Without `replicas` each broker has a replica."""
    entries = [CreateTopicsRequest.CreatableTopicConfig(name=key, value=text) for key, text in (configs or {}).items()]
    placement: dict[str, Any] = {"num_partitions": partitions, "replication_factor": len(site.brokers)}
    if replicas:
        assignments = [
            CreateTopicsRequest.CreatableReplicaAssignment(partition_index=index, broker_ids=list(replicas))
            for index in range(partitions)
        ]
        placement = {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}
    topics = [CreateTopicsRequest.CreatableTopic(name=name, configs=entries, **placement) for name in names]
    created = site.ask_controller(CreateTopicsRequest(topics=topics, timeout_ms=TIMEOUT_MS), 7).topics
    check(created)
    return {topic.name: topic.topic_id for topic in created}


def partitions_of(site: Site, broker_id: int = 1) -> dict[tuple[str, int], Any]:
    """The metadata of all partitions."""
    topics = site.client(broker_id).ask(MetadataRequest(topics=None), 12).topics
    return {(topic.name, each.partition_index): each for topic in topics for each in topic.partitions}


def wait_in_sync(site: Site, count: int) -> None:
    """Waits until each broker knows at least `count` partitions, and all have a leader and a full ISR."""

    def is_in_sync(broker_id: int) -> bool:
        found = partitions_of(site, broker_id).values()
        return len(found) >= count and all(
            each.leader_id >= 0 and len(each.isr_nodes) == len(each.replica_nodes) for each in found
        )

    site.wait_for(lambda: all(map(is_in_sync, site.brokers)), "all replicas in sync")


def create_log(site: Site, name: str, configs: Mapping[str, str] | None = None) -> int:
    """Creates a topic with one partition, and returns its leader."""
    create_topics(site, [name], 1, configs)
    wait_in_sync(site, 1)
    return leader_of(site, name)


def create_log_away_from(site: Site, name: str, broker_id: int) -> int:
    """Like `create_log`, but in a cluster another broker leads."""
    replicas = sorted(site.brokers, key=lambda each: each == broker_id)
    count = len(partitions_of(site))
    create_topics(site, [name], 1, replicas=replicas)
    wait_in_sync(site, count + 1)
    return replicas[0]


def leader_of(site: Site, topic: str) -> int:
    return int(partitions_of(site)[topic, 0].leader_id)


def coordinator(site: Site, key_type: int = GROUP) -> int:
    """The broker that coordinates all groups, or all transactions."""

    def find() -> Any:
        return site.client().ask(FindCoordinatorRequest(key="any", key_type=key_type), 3)

    wait_for(lambda: find().error_code == 0, "a coordinator")
    wait_in_sync(site, 1)
    return int(find().node_id)
