"""Consumer groups and share groups with their members, committed offsets and lag."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.partition import Partition
from kstore.cli.clients.pool import RETRY_S, Pool
from kstore.cli.clients.refusals import refusal
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection import configs
from kstore.cli.inspection.topics import total
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Bounds, Key
from kstore.cluster.access.acl import Operation
from kstore.cluster.image import GROUP_RESOURCE
from kstore.errors import InvalidRequestError
from kstore.errors.names import error_codes, error_name
from kstore.model import GROUPS_TOPIC, JsonObject
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse
from kstore.protocol.messages.consumer_protocol import ConsumerProtocolAssignment, decode_versioned
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.messages.describe_groups import DescribeGroupsRequest, DescribeGroupsResponse
from kstore.protocol.messages.describe_share_group_offsets import (
    DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
)
from kstore.protocol.messages.list_groups import ListGroupsRequest
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest, ShareGroupDescribeResponse
from kstore.protocol.schema import RequestMessage

LIST_VERSIONS = range(6)
DESCRIBE_VERSIONS = range(6)
CONSUMER_DESCRIBE_VERSIONS = range(1)
SHARE_VERSIONS = range(2)
LOADING = error_codes("COORDINATOR_LOAD_IN_PROGRESS")
CLASSIC, CONSUMER, SHARE = "Classic", "Consumer", "Share"
# The state of a group that does not exist.
DEAD = "Dead"
CONFIG_SOURCES = configs.SOURCES | {8: "group"}
NOT_OF_THAT_TYPE = error_codes("GROUP_ID_NOT_FOUND", "UNSUPPORTED_VERSION")
ONE_GROUP_VERSIONS, MANY_GROUPS_VERSIONS = range(2, 8), range(8, 9)

type NewerResponse = ConsumerGroupDescribeResponse | ShareGroupDescribeResponse
type NewerGroup = ConsumerGroupDescribeResponse.DescribedGroup | ShareGroupDescribeResponse.DescribedGroup
type Commits = OffsetFetchResponse | OffsetFetchResponse.OffsetFetchResponseGroup
type StartOffsets = DescribeShareGroupOffsetsResponse.DescribeShareGroupOffsetsResponseGroup


class Member(NamedTuple):
    id: str
    client: str
    host: str
    partitions: list[Key]
    instance: str | None = None


@dataclass
class Group:
    """`members` and `committed` are None if the coordinator has not sent them.

    A share group has its start offsets as `committed`, and its lags come from the coordinator.
    """

    name: str
    # -1 after `read_group`.
    coordinator: int
    state: str
    type: str
    members: list[Member] | None = None
    committed: dict[Key, int] | None = None
    # The partitions of all topics that the group has a commit or an assignment in.
    partitions: list[Key] = field(default_factory=list)
    share_lags: dict[Key, int] = field(default_factory=dict)
    # The texts that consumers have committed with their offsets.
    metadata: dict[Key, str] = field(default_factory=dict)
    # Why the coordinator has not sent `committed`.
    error_code: int = 0
    assignor: str = ""

    @property
    def is_missing(self) -> bool:
        return self.state == DEAD and not self.committed

    def find_partitions(self, topics: Mapping[str, Sequence[Partition]]) -> None:
        keys = [*(self.committed or ()), *(key for member in self.members or () for key in member.partitions)]
        names = sorted({topic for topic, _ in keys})
        self.partitions = [(name, each.number) for name in names for each in topics.get(name, ())]

    def lag_of(self, key: Key, bounds: Mapping[Key, Bounds]) -> int | None:
        if self.committed is None or key not in bounds:
            return None
        if key not in self.committed and not bounds[key].is_first_known:
            return None
        lag = bounds[key].lag(self.committed.get(key))
        return min(lag, self.share_lags.get(key, lag))  # The coordinator also counts deleted records.

    def row(self, bounds: Mapping[Key, Bounds], topic: str | None = None) -> JsonObject:
        """In one topic, or in all. A partition without a commit counts with all its records."""
        committed, keys = self.committed, [key for key in self.partitions if topic in (None, key[0])]
        return {
            "group": self.name,
            "state": self.state,
            "type": self.type,
            "members": None if self.members is None else len(self.members),
            "lag": None if committed is None else total(self.lag_of(key, bounds) for key in keys),
            "uncommitted": None if committed is None else sum(key not in committed for key in keys),
        }

    def partition_rows(self, bounds: Mapping[Key, Bounds]) -> list[JsonObject]:
        owners: dict[Key, list[Member]] = {}
        for member in self.members or ():
            for key in member.partitions:
                owners.setdefault(key, []).append(member)
        return [
            {
                "topic": key[0],
                "partition": key[1],
                "committed": (self.committed or {}).get(key),
                "end_offset": bounds[key].end_offset if key in bounds else None,
                "lag": self.lag_of(key, bounds),
                "member": ", ".join(each.id for each in owners[key]) if key in owners else None,
                "host": ", ".join(sorted({each.host for each in owners[key]})) if key in owners else None,
            }
            for key in self.partitions
        ]


def list_groups(survey: Survey, *, waits: bool = True) -> dict[str, Group]:
    """Without their members and offsets. With `waits`, a broker that still loads its groups has until the timeout."""
    groups = {}
    deadline = time.monotonic() + survey.pool.timeout
    responses = survey.ask_all(ListGroupsRequest(), LIST_VERSIONS)
    while waits and time.monotonic() < deadline and any(each.error_code in LOADING for each in responses.values()):
        time.sleep(RETRY_S)
        responses = survey.ask_all(ListGroupsRequest(), LIST_VERSIONS)
    has_coordinators = all(each.leader is not None for each in survey.topics.get(GROUPS_TOPIC, ()))
    survey.has_all_groups = has_coordinators and len(responses) == len(survey.brokers)
    if not has_coordinators:
        survey.notices.add(f"groups may be missing, because a partition of {GROUPS_TOPIC} has no leader")
    for broker, response in responses.items():
        if response.error_code:
            survey.has_all_groups = False
            survey.notices.add(f"the groups of broker {broker} may be missing: {error_name(response.error_code)}")
        for each in response.groups:
            kind = (each.group_type or "classic").capitalize()
            groups[each.group_id] = Group(each.group_id, broker, each.group_state, kind)
    return groups


def read_groups(survey: Survey, *, waits: bool = True) -> dict[str, Group]:
    groups = list_groups(survey, waits=waits)
    _describe_classic(survey, groups)
    _describe_newer(survey, groups)
    _read_commits(survey, {name: each for name, each in groups.items() if each.type != SHARE})
    _read_share_offsets(survey, groups)
    for group in groups.values():
        group.find_partitions(survey.topics)
    return dict(sorted(groups.items()))


def read_group(survey: Survey, name: str) -> Group:
    """Asks only its coordinator, and waits for a new one. The group may be missing. Raises CommandError."""
    pool, group = survey.pool, Group(name, -1, DEAD, CLASSIC)
    classic = DescribeGroupsRequest(groups=[name])
    (found,) = pool.ask_coordinator(name, classic, DESCRIBE_VERSIONS, codes=_first_code).groups
    if found.error_code:
        raise refusal(found.error_code)
    _note_classic(group, found)
    if group.state == DEAD:
        _find_newer(pool, group)
    if group.type == SHARE:
        (starts,) = pool.ask_coordinator(
            name, _start_offsets_request([name]), SHARE_VERSIONS, codes=lambda each: _codes(each.groups[0])
        ).groups
        _note_start_offsets(survey, group, starts)
    else:
        request = OffsetFetchRequest(group_id=name, topics=None)
        _note_commits(survey, group, pool.ask_coordinator(name, request, ONE_GROUP_VERSIONS, codes=_codes))
    if group.error_code:
        raise refusal(group.error_code)
    group.find_partitions(survey.topics)
    return group


def _find_newer(pool: Pool, group: Group) -> None:
    """Each type of group has its own request, to which the groups of other types are missing."""
    names = [group.name]
    requests: dict[str, tuple[RequestMessage[NewerResponse], range]] = {
        CONSUMER: (ConsumerGroupDescribeRequest(group_ids=names), CONSUMER_DESCRIBE_VERSIONS),
        SHARE: (ShareGroupDescribeRequest(group_ids=names), SHARE_VERSIONS),
    }
    for kind, (request, versions) in requests.items():
        with suppress(UnsupportedRequestError):
            found = pool.ask_coordinator(group.name, request, versions, codes=_first_code).groups[0]
            if not found.error_code:
                group.type = kind
                _note_newer(group, found)
                return
            if found.error_code not in NOT_OF_THAT_TYPE:
                raise refusal(found.error_code, found.error_message)


def _first_code(response: DescribeGroupsResponse | NewerResponse) -> list[int]:
    return [response.groups[0].error_code]


def read_group_config(pool: Pool, name: str) -> list[JsonObject]:
    """All keys of a group, which need not exist. Raises CommandError."""
    (result,) = pool.ask_any(configs.describe_request(GROUP_RESOURCE, [name], None), configs.VERSIONS).results
    if result.error_code:
        raise refusal(result.error_code, result.error_message, f"group {name}")
    return [
        {"key": each.name, "value": each.value, "source": CONFIG_SOURCES.get(each.config_source, configs.DEFAULT)}
        for each in sorted(result.configs, key=lambda each: each.name)
    ]


def may_list_all_groups(survey: Survey) -> bool:
    """Without Describe on the cluster, brokers leave out other users' groups in silence."""
    response = survey.ask_one(DescribeClusterRequest(include_cluster_authorized_operations=True), range(1))
    operations = -1 if response is None or response.error_code else response.cluster_authorized_operations
    return operations < 0 or bool(operations & 1 << Operation.DESCRIBE)


def require_all_groups(survey: Survey) -> None:
    """After `read_groups`. Raises CommandError if some may be missing."""
    if not survey.has_all_groups:
        raise CommandError(f"cannot read all groups: {'; '.join(sorted(survey.notices))}")


def _by_coordinator(groups: Iterable[Group], kind: str | None = None) -> Iterator[tuple[int, list[str]]]:
    names: dict[int, list[str]] = {}
    for group in groups:
        if kind in (None, group.type):
            names.setdefault(group.coordinator, []).append(group.name)
    return iter(names.items())


def _describe_classic(survey: Survey, groups: Mapping[str, Group]) -> None:
    requests = {id: DescribeGroupsRequest(groups=names) for id, names in _by_coordinator(groups.values(), CLASSIC)}
    for response in survey.ask_each(requests, DESCRIBE_VERSIONS).values():
        for each in response.groups:
            if not each.error_code:
                _note_classic(groups[each.group_id], each)


def _note_classic(group: Group, found: DescribeGroupsResponse.DescribedGroup) -> None:
    group.state, group.assignor = found.group_state, found.protocol_data
    group.members = [
        Member(
            one.member_id,
            one.client_id,
            one.client_host,
            _assigned(bytes(one.member_assignment)) if found.protocol_type == "consumer" else [],
            one.group_instance_id,
        )
        for one in found.members
    ]


def _assigned(assignment: bytes) -> list[Key]:
    """An assignment is empty during a rebalance."""
    with suppress(InvalidRequestError):
        topics = decode_versioned(ConsumerProtocolAssignment, assignment)[0].assigned_partitions
        return [(each.topic, number) for each in topics for number in each.partitions]
    return []


def _describe_newer(survey: Survey, groups: Mapping[str, Group]) -> None:
    asked = _by_coordinator(groups.values(), CONSUMER)
    requests = {id: ConsumerGroupDescribeRequest(group_ids=names) for id, names in asked}
    of_shares = {
        id: ShareGroupDescribeRequest(group_ids=names) for id, names in _by_coordinator(groups.values(), SHARE)
    }
    responses: list[NewerResponse] = [
        *survey.ask_each(requests, CONSUMER_DESCRIBE_VERSIONS).values(),
        *survey.ask_each(of_shares, SHARE_VERSIONS).values(),
    ]
    for response in responses:
        for each in response.groups:
            if not each.error_code:
                _note_newer(groups[each.group_id], each)


def _note_newer(group: Group, found: NewerGroup) -> None:
    group.state, group.assignor = found.group_state, found.assignor_name if group.type == CONSUMER else ""
    group.members = [
        Member(
            one.member_id,
            one.client_id,
            one.client_host,
            [(t.topic_name, number) for t in one.assignment.topic_partitions for number in t.partitions],
            getattr(one, "instance_id", None),  # A member of a share group has none.
        )
        for one in found.members
    ]


def _read_commits(survey: Survey, groups: Mapping[str, Group]) -> None:
    """Kafka before 3.0 needs one request for each group."""
    kind = OffsetFetchRequest
    requests = {
        broker: kind(groups=[kind.OffsetFetchRequestGroup(group_id=name, topics=None) for name in names])
        for broker, names in _by_coordinator(groups.values())
    }
    responses = survey.ask_each(requests, MANY_GROUPS_VERSIONS)
    results: dict[str, Commits] = {each.group_id: each for response in responses.values() for each in response.groups}
    for group in groups.values():
        if group.coordinator not in responses:
            request = {group.coordinator: kind(group_id=group.name, topics=None)}
            for response in survey.ask_each(request, ONE_GROUP_VERSIONS).values():
                results[group.name] = response
    for name, result in results.items():
        _note_commits(survey, groups[name], result)


def _note_commits(survey: Survey, group: Group, result: Commits) -> None:
    if _is_complete(survey, group, result):
        found = {(topic.name, each.partition_index): each for topic in result.topics for each in topic.partitions}
        group.committed = {key: each.committed_offset for key, each in found.items() if each.committed_offset >= 0}
        group.metadata = {key: each.metadata for key, each in found.items() if each.metadata}


def _codes(result: Commits | StartOffsets) -> list[int]:
    return [result.error_code, *(each.error_code for topic in result.topics for each in topic.partitions)]


def _is_complete(survey: Survey, group: Group, result: Commits | StartOffsets) -> bool:
    """Notes the first error in the response with a group's offsets."""
    group.error_code = next(filter(None, _codes(result)), 0)
    if group.error_code:
        survey.notices.add(f"the lag of some groups is unknown: {error_name(group.error_code)}")
    return not group.error_code


def _start_offsets_request(names: Iterable[str]) -> DescribeShareGroupOffsetsRequest:
    kind = DescribeShareGroupOffsetsRequest
    return kind(groups=[kind.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None) for name in names])


def _read_share_offsets(survey: Survey, groups: Mapping[str, Group]) -> None:
    requests = {broker: _start_offsets_request(names) for broker, names in _by_coordinator(groups.values(), SHARE)}
    for response in survey.ask_each(requests, SHARE_VERSIONS).values():
        for result in response.groups:
            _note_start_offsets(survey, groups[result.group_id], result)


def _note_start_offsets(survey: Survey, group: Group, result: StartOffsets) -> None:
    if _is_complete(survey, group, result):
        found = {(topic.topic_name, each.partition_index): each for topic in result.topics for each in topic.partitions}
        group.committed = {key: each.start_offset for key, each in found.items() if each.start_offset >= 0}
        group.share_lags = {key: each.lag for key, each in found.items() if each.lag >= 0}
