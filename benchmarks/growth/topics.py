"""Scenarios with many partitions of one topic, and with many topics."""

from collections.abc import Iterable, Sequence
from typing import Any

from benchmarks.growth.requests import TIMEOUT_MS, check, create_topics, partitions_of, wait_in_sync
from benchmarks.growth.site import Scenario, Site
from kstore.cluster.controller.controller_decisions import PREFERRED
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.errors import NONE, ElectionNotNeededError
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Reassign
from kstore.protocol.messages.create_partitions import CreatePartitionsRequest
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.describe_log_dirs import DescribeLogDirsRequest
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest
from kstore.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest as AlterConfigs
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from tests.fix_broker import batch, fetch_request, produce_request

Key = tuple[str, int]


def partitions(site: Site, size: int) -> None:
    run_operations(site, ["large"], size)


def topics(site: Site, size: int) -> None:
    run_operations(site, [f"topic-{number}" for number in range(size)], 1)


def run_operations(site: Site, names: Sequence[str], partitions_per_topic: int) -> None:
    count = len(names) * partitions_per_topic
    with site.measure("create"):
        create_topics(site, names, partitions_per_topic)
        wait_in_sync(site, count)
        site.wait_for(lambda: replica_count(site) >= count * len(site.brokers), "all logs")
    use_records(site)
    describe_and_configure(site, names)
    restart(site, count)
    if site.is_cluster:
        move(site, count)
    with site.measure("add a partition to each topic"):
        more = [
            CreatePartitionsRequest.CreatePartitionsTopic(name=name, count=partitions_per_topic + 1, assignments=None)
            for name in names
        ]
        check(site.ask_controller(CreatePartitionsRequest(topics=more, timeout_ms=TIMEOUT_MS), 3).results)
        wait_in_sync(site, count + len(names))
    with site.measure("delete"):
        check(site.ask_controller(DeleteTopicsRequest(topic_names=list(names), timeout_ms=TIMEOUT_MS), 5).responses)
        site.wait_for(lambda: not replica_count(site), "the deletion")


def replica_count(site: Site) -> int:
    responses = [site.client(number).ask(DescribeLogDirsRequest(topics=None), 4) for number in site.brokers]
    found = (topic for response in responses for result in response.results for topic in result.topics)
    return sum(len(topic.partitions) for topic in found if not topic.name.startswith("__"))


def by_topic(keys: Iterable[Key]) -> dict[str, list[int]]:
    found: dict[str, list[int]] = {}
    for name, index in keys:
        found.setdefault(name, []).append(index)
    return found


def use_records(site: Site) -> None:
    led: dict[int, list[Key]] = {}
    for key, partition in partitions_of(site).items():
        led.setdefault(partition.leader_id, []).append(key)
    for operation in ("first produce", "produce"):
        with site.measure(operation):
            for leader, keys in led.items():
                request = produce_request(dict.fromkeys(keys, batch(b"value")), timeout_ms=TIMEOUT_MS)
                for topic in site.client(leader).ask(request, 9).responses:
                    check(topic.partition_responses)
    with site.measure("fetch"):
        for leader, keys in led.items():
            for topic in site.client(leader).ask(fetch_request(dict.fromkeys(keys, 0)), 12).responses:
                check(topic.partitions)
    with site.measure("list offsets"):
        for leader, keys in led.items():
            for topic in site.client(leader).ask(list_offsets_request(keys), 7).topics:
                check(topic.partitions)
    with site.measure("delete records"):
        for leader, keys in led.items():
            for topic in site.client(leader).ask(delete_records_request(keys, 1), 2).topics:
                check(topic.partitions)


def list_offsets_request(keys: Iterable[Key], timestamp: int = 0) -> ListOffsetsRequest:
    part = ListOffsetsRequest.ListOffsetsPartition
    wanted = [
        ListOffsetsRequest.ListOffsetsTopic(
            name=name, partitions=[part(partition_index=index, timestamp=timestamp) for index in indexes]
        )
        for name, indexes in by_topic(keys).items()
    ]
    return ListOffsetsRequest(replica_id=-1, topics=wanted)


def delete_records_request(keys: Iterable[Key], offset: int) -> DeleteRecordsRequest:
    part = DeleteRecordsRequest.DeleteRecordsPartition
    wanted = [
        DeleteRecordsRequest.DeleteRecordsTopic(
            name=name, partitions=[part(partition_index=index, offset=offset) for index in indexes]
        )
        for name, indexes in by_topic(keys).items()
    ]
    return DeleteRecordsRequest(topics=wanted, timeout_ms=TIMEOUT_MS)


def describe_and_configure(site: Site, names: Sequence[str]) -> None:
    with site.measure("metadata"):
        partitions_of(site)
    with site.measure("describe log directories"):
        replica_count(site)
    with site.measure("describe configurations"):
        described = [
            DescribeConfigsRequest.DescribeConfigsResource(
                resource_type=TOPIC_RESOURCE, resource_name=name, configuration_keys=None
            )
            for name in names
        ]
        check(site.client().ask(DescribeConfigsRequest(resources=described), 4).results)
    with site.measure("alter configurations"):
        change = [AlterConfigs.AlterableConfig(name="retention.ms", config_operation=0, value="-1")]
        altered = [
            AlterConfigs.AlterConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name, configs=change)
            for name in names
        ]
        check(site.client().ask(AlterConfigs(resources=altered), 1).responses)


def restart(site: Site, count: int) -> None:
    """Under ZooKeeper broker 1 is the controller, because it has started first."""
    with site.measure("restart"):
        site.restart(max(site.brokers))
        wait_in_sync(site, count)
    if site.is_cluster:
        with site.measure("elect preferred leaders"):
            request = ElectLeadersRequest(election_type=PREFERRED, topic_partitions=None, timeout_ms=TIMEOUT_MS)
            for topic in site.ask_controller(request, 2).replica_election_results:
                check(topic.partition_result, (NONE, ElectionNotNeededError.code))
    with site.measure("restart after a kill"):
        site.restart(1, is_clean=False)
        wait_in_sync(site, count)


def move(site: Site, count: int) -> None:
    for operation, replicas in (("reassign: remove a replica", [1, 2]), ("reassign: add a replica", [1, 2, 3])):
        request = reassign_request(partitions_of(site), replicas)
        with site.measure(operation):
            for topic in site.ask_controller(request, 0).responses:
                check(topic.partitions)
            site.wait_for(lambda replicas=replicas: has_replicas(site, replicas), "the reassignment")
            wait_in_sync(site, count)


def has_replicas(site: Site, replicas: list[int]) -> bool:
    return all(each.replica_nodes == replicas for each in partitions_of(site).values())


def reassign_request(keys: Iterable[Key], replicas: list[int]) -> Any:
    moved = [
        Reassign.ReassignableTopic(
            name=name,
            partitions=[Reassign.ReassignablePartition(partition_index=index, replicas=replicas) for index in indexes],
        )
        for name, indexes in by_topic(keys).items()
    ]
    return Reassign(topics=moved, timeout_ms=TIMEOUT_MS)


SCENARIOS = {"partitions": Scenario(partitions, 600), "topics": Scenario(topics, 200)}
