"""Scenarios with many groups, members of one group, ACLs and connections."""

from collections.abc import Sequence
from typing import Any

from benchmarks.growth.requests import ask_all, check, coordinator, create_log, create_topics, wait_in_sync
from benchmarks.growth.site import Scenario, Site, wait_for
from kstore.errors import MemberIdRequiredError
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kstore.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kstore.protocol.messages.create_acls import CreateAclsRequest
from kstore.protocol.messages.delete_acls import DeleteAclsRequest
from kstore.protocol.messages.delete_groups import DeleteGroupsRequest
from kstore.protocol.messages.describe_acls import DescribeAclsRequest
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest
from kstore.protocol.messages.heartbeat import HeartbeatRequest
from kstore.protocol.messages.join_group import JoinGroupRequest
from kstore.protocol.messages.leave_group import LeaveGroupRequest
from kstore.protocol.messages.list_groups import ListGroupsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest
from kstore.protocol.messages.sync_group import SyncGroupRequest
from tests.fix_broker import Client, batch, fetch_request

TOPIC, GROUP = "orders", "group"
SESSION_MS = 600_000
LEAVE_EPOCH = -1
# Codes of Kafka's ResourceType, PatternType, AclOperation and AclPermissionType.
ANY, TOPIC_TYPE, LITERAL, PREFIXED, READ, ALLOW = 1, 2, 3, 4, 3, 3


def loaded_coordinator(site: Site) -> int:
    broker_id = coordinator(site)
    request = OffsetFetchRequest(group_id=GROUP, topics=None)
    wait_for(lambda: site.client(broker_id).ask(request, 7).error_code == 0, "a loaded coordinator")
    return broker_id


def restart_coordinator(site: Site) -> Client:
    """Returns a connection to the next coordinator."""
    broker_id = loaded_coordinator(site)
    with site.measure("restart"):
        site.restart(broker_id)
        wait_in_sync(site, 1)
        return site.client(loaded_coordinator(site))


def groups(site: Site, size: int) -> None:
    create_log(site, TOPIC)
    client = site.client(loaded_coordinator(site))
    names = [f"group-{number}" for number in range(size)]
    offset = OffsetCommitRequest.OffsetCommitRequestPartition(partition_index=0, committed_offset=1)
    offsets = [OffsetCommitRequest.OffsetCommitRequestTopic(name=TOPIC, partitions=[offset])]
    with site.measure("commit"):
        for response in ask_all(client, (OffsetCommitRequest(group_id=name, topics=offsets) for name in names), 8):
            check(response.topics[0].partitions)
    with site.measure("fetch offsets"):
        check(ask_all(client, (OffsetFetchRequest(group_id=name, topics=None) for name in names), 7))
    with site.measure("list"):
        assert len(client.ask(ListGroupsRequest(), 4).groups) == size
    with site.measure("describe"):
        check(client.ask(DescribeGroupsRequest(groups=names), 5).groups)
    client = restart_coordinator(site)
    with site.measure("delete"):
        check(client.ask(DeleteGroupsRequest(groups_names=names), 2).results)


def join_request(member_id: str) -> JoinGroupRequest:
    return JoinGroupRequest(
        group_id=GROUP,
        session_timeout_ms=SESSION_MS,
        rebalance_timeout_ms=SESSION_MS,
        member_id=member_id,
        protocol_type="growth",
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"subscription")],
    )


def rebalance(clients: dict[str, Client]) -> int:
    """All members join and get their assignments. Returns the generation."""
    for member_id, client in clients.items():
        client.send(join_request(member_id), 7)
    joined = [client.receive() for client in clients.values()]
    check(joined)
    generation, leader = joined[0].generation_id, joined[0].leader
    shares = [SyncGroupRequest.SyncGroupRequestAssignment(member_id=each, assignment=b"share") for each in clients]
    for member_id, client in clients.items():
        sent = shares if member_id == leader else []
        client.send(
            SyncGroupRequest(group_id=GROUP, generation_id=generation, member_id=member_id, assignments=sent), 4
        )
    check(client.receive() for client in clients.values())
    return int(generation)


def members(site: Site, size: int) -> None:
    broker_id = loaded_coordinator(site)
    clients: dict[str, Client] = {}
    with site.measure("join"):
        for _ in range(size):
            client = site.connect(broker_id)
            response = client.ask(join_request(""), 7)
            check([response], [MemberIdRequiredError.code])
            clients[response.member_id] = client
        generation = rebalance(clients)
    with site.measure("heartbeat"):
        for member_id, client in clients.items():
            check([client.ask(HeartbeatRequest(group_id=GROUP, generation_id=generation, member_id=member_id), 4)])
    with site.measure("describe"):
        assert len(site.client(broker_id).ask(DescribeGroupsRequest(groups=[GROUP]), 5).groups[0].members) == size
    with site.measure("rebalance after one has left"):
        leave(site.client(broker_id), [clients.popitem()[0]])
        rebalance(clients)
    client = restart_coordinator(site)
    with site.measure("leave"):
        leave(client, list(clients))


def leave(client: Client, member_ids: Sequence[str]) -> None:
    check(ask_all(client, (LeaveGroupRequest(group_id=GROUP, member_id=each) for each in member_ids), 2))


def consumers(site: Site, size: int) -> None:
    """Members of the consumer protocol. Each change of the group assigns all members again (KIP-848), so a fixed number
    of changes is measured."""
    create_topics(site, [TOPIC], 100)
    wait_in_sync(site, 100)
    client = site.client(loaded_coordinator(site))
    names = [f"member-{number}" for number in range(size + 20)]
    epochs = {name: heartbeat(client, name, 0).member_epoch for name in names[:size]}
    with site.measure("heartbeat"):
        for name, epoch in epochs.items():
            heartbeat(client, name, epoch)
    with site.measure("20 join and leave"):
        for name in names[size:]:
            heartbeat(client, name, 0)
            heartbeat(client, name, LEAVE_EPOCH)
    with site.measure("describe"):
        assert len(client.ask(ConsumerGroupDescribeRequest(group_ids=[GROUP]), 0).groups[0].members) == size
    restart_coordinator(site)


def heartbeat(client: Client, member_id: str, epoch: int) -> Any:
    request = ConsumerGroupHeartbeatRequest(group_id=GROUP, member_id=member_id, member_epoch=epoch)
    if epoch == 0:
        request.rebalance_timeout_ms = SESSION_MS
        request.subscribed_topic_names = [TOPIC]
        request.topic_partitions = []
    response = client.ask(request, 1)
    check([response])
    return response


def acls(site: Site, size: int) -> None:
    rules = [
        CreateAclsRequest.AclCreation(
            resource_type=TOPIC_TYPE,
            resource_name=f"topic-{number}",
            resource_pattern_type=PREFIXED if number % 2 else LITERAL,
            principal=f"User:user-{number}",
            host="*",
            operation=READ,
            permission_type=ALLOW,
        )
        for number in range(size)
    ]
    with site.measure("create"):
        check(site.ask_controller(CreateAclsRequest(creations=rules), 3).results)
        wait_for_acls(site, size)
    with site.measure("describe"):
        wait_for_acls(site, size)
    with site.measure("authorize"):
        wanted = ([MetadataRequest.MetadataRequestTopic(name=rule.resource_name)] for rule in rules)
        requests = (MetadataRequest(topics=each, allow_auto_topic_creation=False) for each in wanted)
        list(ask_all(site.client(), requests, 12))
    with site.measure("restart"):
        site.restart(max(site.brokers))
        wait_for_acls(site, size)
    with site.measure("delete a tenth by name"):
        filters = [DeleteAclsRequest.DeleteAclsFilter(**acl_filter(rule)) for rule in rules[: size // 10]]
        check(site.ask_controller(DeleteAclsRequest(filters=filters), 3).filter_results)
        wait_for_acls(site, size - len(filters))
    with site.measure("delete all"):
        filters = [DeleteAclsRequest.DeleteAclsFilter(**acl_filter(None))]
        check(site.ask_controller(DeleteAclsRequest(filters=filters), 3).filter_results)
        wait_for_acls(site, 0)


def acl_filter(rule: CreateAclsRequest.AclCreation | None) -> dict[str, Any]:
    """The fields of a filter for the resource of one rule, or for all."""
    return {
        "resource_type_filter": TOPIC_TYPE,
        "resource_name_filter": None if rule is None else rule.resource_name,
        "pattern_type_filter": ANY if rule is None else rule.resource_pattern_type,
        "principal_filter": None,
        "host_filter": None,
        "operation": ANY,
        "permission_type": ANY,
    }


def wait_for_acls(site: Site, count: int) -> None:
    request = DescribeAclsRequest(**acl_filter(None))
    site.wait_for(
        lambda: all(len(site.client(each).ask(request, 3).resources) == count for each in site.brokers), "ACLs"
    )


def connections(site: Site, size: int) -> None:
    leader = create_log(site, TOPIC)
    with site.measure("connect"):
        clients = [site.connect(leader, f"client-{number}") for number in range(size)]
        for client in clients:
            client.ask(MetadataRequest(topics=None), 12)
    with site.measure("wait for a record"):
        for client in clients:
            client.send(fetch_request({(TOPIC, 0): 0}, min_bytes=1, max_wait_ms=SESSION_MS, session_epoch=0), 12)
    with site.measure("deliver it to all"):
        check([site.client(leader).produce(TOPIC, batch(b"value"))])
        assert all(client.receive().responses[0].partitions[0].records for client in clients)
    with site.measure("close while fetches wait"):
        for client in clients:
            client.send(fetch_request({(TOPIC, 0): 1}, min_bytes=1, max_wait_ms=SESSION_MS), 12)
        for client in clients:
            client.close()


CONSUMER_SETTINGS = {
    "group.coordinator.rebalance.protocols": "classic,consumer",
    "group.consumer.session.timeout.ms": str(SESSION_MS),
    "group.consumer.max.session.timeout.ms": str(SESSION_MS),
}
SCENARIOS = {
    "groups": Scenario(groups, 1000),
    "members": Scenario(members, 200),
    "consumers": Scenario(consumers, 100, CONSUMER_SETTINGS),
    "acls": Scenario(acls, 900, has_authorizer=True),  # a KRaft controller takes 10,000 records at once
    "connections": Scenario(connections, 400),
}
