"""Reads the parts of a cluster. Unlike a figure, a part is complete, or else its function raises CommandError."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple
from uuid import uuid4

from kstore._native.batches.record import Record
from kstore.cli.admin import acls, quotas, users
from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import METADATA_VERSIONS
from kstore.cli.clients.refusals import DENIALS, DeniedError, raise_if_refused, refusal
from kstore.cli.clients.survey import Survey
from kstore.cli.exports.model import SavedAcl, SavedQuota, Settings
from kstore.cli.exports.session import Session, chunks
from kstore.cli.exports.settings import DEFAULT_REPLICAS
from kstore.cli.inspection import configs
from kstore.cli.inspection.groups import Group, read_groups, require_all_groups
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.inspection.records import Chunk, fetch
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import some_of
from kstore.cli.terminal.places import ARCHIVE_HINT, Bounds, Key, require, require_first_offsets
from kstore.cluster.access.acl import PatternType, ResourceType
from kstore.cluster.access.acl_filter import AclFilter
from kstore.cluster.access.users import MECHANISMS
from kstore.cluster.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.cluster.topic_names import MAX_LENGTH
from kstore.errors.names import ERROR_CODES, error_codes
from kstore.model import LATEST_TIMESTAMP, READ_COMMITTED, READ_UNCOMMITTED
from kstore.protocol.messages.describe_acls import DescribeAclsRequest
from kstore.protocol.messages.list_config_resources import ListConfigResourcesRequest
from kstore.protocol.messages.metadata import MetadataRequest

# The source of a value that is set for the topic or the group itself (DescribeConfigsResponse.java).
OWN_SOURCES = {TOPIC_RESOURCE: 1, GROUP_RESOURCE: 8}
UNSUPPORTED = error_codes("INVALID_REQUEST", "UNSUPPORTED_VERSION")
FETCH_WAIT_MS = 500


class Described(NamedTuple):
    name: str
    own: Settings
    inherited: Settings


@contextmanager
def naming(part: str) -> Iterator[None]:
    try:
        yield
    except CommandError as error:
        raise type(error)(f"cannot read {part}: {error}") from None


def read_settings(survey: Survey, kind: int, names: Iterable[str]) -> Iterator[Described]:
    """Leaves out secrets, and all groups of a cluster that has no group settings."""
    for chunk in chunks(names):
        for result in survey.pool.ask_any(configs.describe_request(kind, chunk, None), configs.VERSIONS).results:
            if kind == GROUP_RESOURCE and result.error_code in UNSUPPORTED:
                continue
            with naming(f"the settings of {result.resource_name}"):
                raise_if_refused(result)
            found = Described(result.resource_name, {}, {})
            for each in sorted(result.configs, key=lambda each: each.name):
                if each.value is not None and not each.is_sensitive:
                    (found.own if each.config_source == OWN_SOURCES[kind] else found.inherited)[each.name] = each.value
            yield found


def read_broker_choices(survey: Survey) -> Settings:
    """The explicit settings of a broker, and its default number of replicas even if that is built in.

    Only a broker's own description shows that, because a topic's calls `log.retention.hours` a default. It is
    empty without the permission to describe brokers.
    """
    described = (configs.read_broker_config(survey.aside(), broker) for broker in sorted(survey.brokers))
    rows = next(filter(None, described), [])
    chosen = (row for row in rows if row["source"] != configs.DEFAULT or row["key"] == DEFAULT_REPLICAS)
    return {row["key"]: row["value"] for row in chosen}


def read_group_settings(survey: Survey, groups: Iterable[str]) -> dict[str, Settings]:
    """A group can have settings before its first use, so this also looks for other groups."""
    names = set(groups)
    with suppress(UnsupportedRequestError), naming("the settings of groups"):
        request = ListConfigResourcesRequest(resource_types=[GROUP_RESOURCE])
        response = survey.pool.ask_any(request, range(1, 2), final=(UnsupportedRequestError,))
        if response.error_code and response.error_code not in UNSUPPORTED:
            raise refusal(response.error_code)
        names.update(each.resource_name for each in response.config_resources)
    return {each.name: each.own for each in read_settings(survey, GROUP_RESOURCE, names) if each.own}


def read_all_groups(survey: Survey) -> dict[str, Group]:
    groups = read_groups(survey)
    require_all_groups(survey)
    for group in groups.values():
        if group.committed is None:
            with naming(f"the offsets of group {group.name}"):
                raise refusal(group.error_code or ERROR_CODES["COORDINATOR_NOT_AVAILABLE"])
    return groups


def require_all_topics_visible(survey: Survey, saved_acls: Iterable[SavedAcl]) -> None:
    """Brokers leave out the topics that a user may not describe, and admit that only for a request that names them.

    The ACLs treat each topic like one of their literal names, like another name with one of their prefixes, or like a
    name that they do not mention. So one name of each kind stands for all topics.
    """
    other = f"-{uuid4().hex}"
    probes = {other: "all topics"}
    for each in saved_acls:
        if each.resource == ResourceType.TOPIC.label and each.name != "*":
            is_prefix = each.pattern == PatternType.PREFIXED.label
            probes[(each.name + other)[:MAX_LENGTH] if is_prefix else each.name] = each.name + "*" * is_prefix
    if hidden := hidden_topics(survey, probes):
        names = some_of(sorted(probes[each] for each in hidden))
        raise DeniedError(
            f"this user may not describe {names}, so topics could be left out; let it, or use a super user"
        )


def hidden_topics(survey: Survey, names: Iterable[str]) -> list[str]:
    asked = [MetadataRequest.MetadataRequestTopic(name=name) for name in sorted(names)]
    response = survey.pool.ask_any(MetadataRequest(topics=asked, allow_auto_topic_creation=False), METADATA_VERSIONS)
    return [each.name or "" for each in response.topics if each.error_code in DENIALS]


def read_offsets(survey: Survey, topics: Iterable[str], isolation: int = READ_UNCOMMITTED) -> dict[str, list[Bounds]]:
    # A topic that is just being created may have no partitions in the metadata.
    partitions = {name: survey.chosen(name, []) or [(name, 0)] for name in topics}
    keys = [key for each in partitions.values() for key in each]
    require(keys, bounds := read_bounds(survey, keys, isolation))
    return {name: [bounds[key] for key in each] for name, each in partitions.items()}


def read_stable_end(survey: Survey, key: Key) -> int:
    require([key], ends := offsets_at(survey, [key], LATEST_TIMESTAMP, READ_COMMITTED))
    return ends[key]


def read_acls(client: ClusterClient) -> list[SavedAcl] | None:
    """None if the cluster has no authorizer."""
    with naming("the ACLs"):
        response = client.send(DescribeAclsRequest(**AclFilter().request_fields()), acls.VERSION)
        if response.error_code == ERROR_CODES["SECURITY_DISABLED"]:
            return None
        raise_if_refused(response)
    return [SavedAcl(**row) for row in acls.rows_of(acl for each in response.resources for acl in acls.acls_of(each))]


def read_quotas(client: ClusterClient) -> list[SavedQuota]:
    with suppress(UnsupportedRequestError), naming("the quotas"):
        found = quotas.describe(client, {})
        return [SavedQuota(each.parts, dict(sorted(found[each].items()))) for each in sorted(found, key=str)]
    return []


def read_users(client: ClusterClient) -> dict[str, list[str]]:
    with suppress(UnsupportedRequestError), naming("the users"):
        found = sorted(users.describe(client, []), key=lambda each: each.user)
        return {each.user: sorted(MECHANISMS[one.mechanism] for one in each.credential_infos) for each in found}
    return {}


def read_records(session: Session, key: Key, offset: int, end_offset: int) -> Iterator[Record]:
    """The committed records between the offsets, without those that retention deletes meanwhile."""
    while offset < end_offset:
        if isinstance(found := session.retry(_fetch, key, offset), Bounds):
            offset = found.first_offset
        else:
            yield from (each for each in found.records(max_batch_bytes=None) if each.offset < end_offset)
            offset = found.next_offset


def _fetch(survey: Survey, key: Key, offset: int) -> Chunk | Bounds:
    """Records, or the partition's bounds if it now begins after the offset."""
    for chunk in fetch(survey, {key: offset}, READ_COMMITTED, wait_ms=FETCH_WAIT_MS):
        if chunk.has_batches:
            return chunk
        require_first_offsets(bounds := read_bounds(survey, [key]))
        if key in bounds and bounds[key].first_offset > offset:
            return bounds[key]
    raise CommandError(f"no leader has sent the records of {key[0]}-{key[1]} at offset {offset}{ARCHIVE_HINT}")
