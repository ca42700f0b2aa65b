"""Scenarios with many share groups, members of one, and partitions of one."""

from collections.abc import Sequence
from typing import Any

from benchmarks.growth.clients import GROUP, LEAVE_EPOCH, SESSION_MS, TOPIC, loaded_coordinator, restart_coordinator
from benchmarks.growth.requests import ask_all, check, create_topics, partitions_of, wait_in_sync
from benchmarks.growth.site import Scenario, Site, wait_for
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC
from tests.fix_broker import Client, batch
from tests.server.access.requests import ask, build
from tests.server.shares.share_clients import ACCEPT


def heartbeat(group: str, member_id: str, epoch: int = 0) -> Any:
    fields = {"group_id": group, "member_id": member_id, "member_epoch": epoch}
    return build("ShareGroupHeartbeat", 1, fields | {"subscribed_topic_names": None if epoch else [TOPIC]})


def subscribe(client: Client, group: str) -> bytes:
    """Lets the group create its states, and returns the id of the topic."""
    assigned: list[Any] = []

    def has_partitions() -> bool:
        response = client.ask(heartbeat(group, "first"), 1)
        check([response])
        assigned.extend(response.assignment.topic_partitions)
        return bool(assigned)

    wait_for(has_partitions, "an assignment")
    check([client.ask(heartbeat(group, "first", LEAVE_EPOCH), 1)])
    return bytes(assigned[0].topic_id)


class Session:
    def __init__(self, client: Client, group: str, member_id: str, topic_id: bytes, partitions: Sequence[int]) -> None:
        self._client, self._topic_id, self._epoch = client, topic_id, 0
        self._member = {"group_id": group, "member_id": member_id}
        self._parts: list[dict[str, Any]] = [{"partition_index": index} for index in partitions]
        self.fetch(1)

    def send(self, max_records: int, max_wait_ms: int = 0) -> None:
        """A fetch that accepts the records of the previous one."""
        fields = {
            "share_session_epoch": self._epoch,
            "topics": [{"topic_id": self._topic_id, "partitions": self._parts}],
        }
        limits = {"min_bytes": 1, "max_records": max_records, "batch_size": max_records, "max_wait_ms": max_wait_ms}
        self._client.send(build("ShareFetch", 2, self._member | fields | limits), 2)
        self._epoch += 1

    def receive(self) -> int:
        """The number of acquired ranges."""
        response = self._client.receive()
        parts = [part for topic in response.responses for part in topic.partitions]
        check([response, *parts])
        assert not any(part.acknowledge_error_code for part in parts)
        self._parts = [acceptance(part) for part in parts if part.acquired_records]
        return len(self._parts)

    def fetch(self, max_records: int) -> int:
        self.send(max_records)
        return self.receive()

    def acknowledge(self) -> None:
        """Accepts the records of the previous fetch in a request of its own."""
        topics = [{"topic_id": self._topic_id, "partitions": self._parts}]
        response = ask(
            self._client, "ShareAcknowledge", 2, **self._member, share_session_epoch=self._epoch, topics=topics
        )
        check([response, *(part for topic in response.responses for part in topic.partitions)])
        self._epoch += 1
        self._parts = []


def acceptance(part: Any) -> dict[str, Any]:
    [held] = part.acquired_records
    accepted = {"first_offset": held.first_offset, "last_offset": held.last_offset, "acknowledge_types": [ACCEPT]}
    return {"partition_index": part.partition_index, "acknowledgement_batches": [accepted]}


def place_coordinators(site: Site) -> None:
    """Puts the two coordinators of a cluster on brokers 3 and 2, so that neither runs on broker 1.

    A request to a coordinator on another broker costs twice as much, so both sizes need the same placement. After a
    restart of broker 3, the group coordinator runs on broker 1, which is still not the broker of the share coordinator.
    """
    brokers = sorted(site.brokers)
    for name, shift, policy in ((GROUPS_TOPIC, 2, "compact"), (SHARE_GROUPS_TOPIC, 1, "delete")):
        create_topics(site, [name], 1, {"cleanup.policy": policy}, replicas=brokers[shift:] + brokers[:shift])
    wait_in_sync(site, 2)


def create_log_on_broker_1(site: Site) -> int:
    place_coordinators(site)
    create_topics(site, [TOPIC], 1, replicas=sorted(site.brokers))
    wait_in_sync(site, 3)
    return 1


def groups(site: Site, size: int) -> None:
    leader = site.client(create_log_on_broker_1(site))
    client = site.client(loaded_coordinator(site))
    topic_id, names = subscribe(client, GROUP), [f"group-{number}" for number in range(size)]
    with site.measure("subscribe"):
        for name in names:
            subscribe(client, name)
    with site.measure("open sessions"):
        sessions = [Session(leader, name, "member", topic_id, [0]) for name in names]
    with site.measure("take and accept a record"):
        check([leader.produce(TOPIC, batch(b"job"))])
        assert all((each.fetch(1), each.fetch(1)) == (1, 0) for each in sessions)
    describe_and_delete(site, names)


def members(site: Site, size: int) -> None:
    leader = create_log_on_broker_1(site)
    client = site.client(loaded_coordinator(site))
    topic_id, names = subscribe(client, GROUP), [f"member-{number}" for number in range(size)]
    check(ask_all(client, (heartbeat(GROUP, name) for name in names), 1))
    with site.measure("20 leave and join"):
        check(ask_all(client, (heartbeat(GROUP, name, epoch) for name in names[:20] for epoch in (LEAVE_EPOCH, 0)), 1))
    with site.measure("wait for a record"):
        sessions = [Session(site.connect(leader), GROUP, name, topic_id, [0]) for name in names]
        for session in sessions:
            session.send(1, SESSION_MS)
    with site.measure("deliver 20 records"):
        check(site.client(leader).produce(TOPIC, batch(b"job")) for _ in range(20))
    check(site.client(leader).produce(TOPIC, batch(b"job")) for _ in range(size - 20))
    with site.measure("accept a record each"):
        assert all((each.receive(), each.fetch(1)) == (1, 0) for each in sessions)


def partitions(site: Site, size: int) -> None:
    place_coordinators(site)
    create_topics(site, [TOPIC], size)
    wait_in_sync(site, size + 2)
    client = site.client(loaded_coordinator(site))
    with site.measure("subscribe"):
        topic_id = subscribe(client, GROUP)
    led = [index for (name, index), each in partitions_of(site).items() if (name, each.leader_id) == (TOPIC, 1)]
    with site.measure("open a session"):
        session = Session(site.client(), GROUP, "member", topic_id, led)
    check(site.client().produce(TOPIC, batch(b"job"), partition=index) for index in led)
    with site.measure("take and accept a record of each"):
        assert (session.fetch(size), session.fetch(size)) == (len(led), 0)
    describe_and_delete(site, [GROUP])


def describe_and_delete(site: Site, names: list[str]) -> None:
    client = site.client(loaded_coordinator(site))
    with site.measure("describe offsets"):
        asked = [{"group_id": name, "topics": None} for name in names]
        check(ask(client, "DescribeShareGroupOffsets", 1, groups=asked).groups)
    client = restart_coordinator(site)
    with site.measure("delete"):
        check(ask(client, "DeleteGroups", 2, groups_names=names).results)


SETTINGS = {
    "group.coordinator.rebalance.protocols": "classic,consumer,share",
    "group.share.max.size": "1000",
    "group.share.session.timeout.ms": str(SESSION_MS),
    "group.share.max.session.timeout.ms": str(SESSION_MS),
    "group.share.assignment.interval.ms": "0",
    "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
}
SCENARIOS = {
    "share-groups": Scenario(groups, 200, SETTINGS),
    "share-members": Scenario(members, 100, SETTINGS),
    "share-partitions": Scenario(partitions, 200, SETTINGS),
}
