"""What the cluster of an import has, and what it supports. All functions raise CommandError."""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from kstore.cli.admin.changes import NewTopic, create_topics
from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.refusals import PermanentError, refusal
from kstore.cli.clients.survey import Survey
from kstore.cli.exports import reading
from kstore.cli.exports.model import HISTORY_TOPIC, Export, SavedAcl, SavedQuota, Settings
from kstore.cli.exports.session import Session
from kstore.cli.inspection.groups import SHARE_VERSIONS, Group
from kstore.cli.inspection.offsets import offsets_at
from kstore.cli.terminal.places import Key, require, require_first_offsets
from kstore.cluster import tiered
from kstore.cluster.image import GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.errors import UnsupportedVersionError
from kstore.model import uuid_to_text
from kstore.protocol.messages.describe_share_group_offsets import DescribeShareGroupOffsetsRequest

# The name of a topic or a group in requests that create nothing.
PROBE = f"{HISTORY_TOPIC}-probe"


class ExistingTopic(NamedTuple):
    id: str
    replicas: int
    first_offsets: list[int]
    end_offsets: list[int]
    may_have_archive: bool


@dataclass(frozen=True)
class Target:
    brokers: int
    # The number of replicas of a topic that names none.
    default_replicas: int
    topics: dict[str, ExistingTopic]
    groups: dict[str, Group]
    group_settings: dict[str, Settings]
    users: dict[str, list[str]]
    # None without an authorizer.
    acls: list[SavedAcl] | None
    quotas: list[SavedQuota]
    # All keys that a topic or a group can have there.
    topic_defaults: Settings
    group_keys: Collection[str]
    has_share_groups: bool
    # True for the cluster from which the export was made.
    is_source: bool
    # In that cluster, the offset of the first record that is newer than the export, for the partitions of its groups.
    later_offsets: dict[Key, int]

    def has_offsets(self, group: str, topic: str) -> bool:
        return group in self.groups and any(name == topic for name, _ in self.groups[group].committed or ())


def surviving_topics(survey: Survey, export: Export) -> set[str]:
    """The topics that still have their saved ids. Containers share a cluster id, so that alone shows nothing."""
    names = export.topics.keys() & survey.topics if survey.cluster_id == export.cluster_id else set()
    return {name for name in names if export.topics[name].id == uuid_to_text(survey.topic_ids[name])}


def read_target(session: Session, export: Export, topics: Collection[str]) -> Target:
    configured = [name for name, each in export.groups.items() if each.settings]

    def read(survey: Survey) -> Target:
        if survivors := surviving_topics(survey, export):
            # A leader that has lost its disk does not know its offsets until it has read the archive.
            for name, bounds in reading.read_offsets(survey, survivors).items():
                require_first_offsets({(name, number): each for number, each in enumerate(bounds)})
        probed = reading.read_settings(survey, GROUP_RESOURCE, [PROBE])
        return Target(
            brokers=len(survey.brokers),
            default_replicas=_read_default_replicas(survey),
            acls=reading.read_acls(session.client),
            # The groups come first, so that no offset is beyond the end of a topic that is in use.
            groups=reading.read_all_groups(survey),
            topics=read_topics(survey, survey.topics.keys() & topics),
            group_settings={each.name: each.own for each in reading.read_settings(survey, GROUP_RESOURCE, configured)},
            users=reading.read_users(session.client),
            quotas=reading.read_quotas(session.client),
            topic_defaults=_read_topic_defaults(survey),
            group_keys={key for each in probed for key in each.inherited},
            has_share_groups=_has_share_groups(survey),
            is_source=bool(survivors),
            later_offsets=_read_later_offsets(survey, export, survivors),
        )

    return session.retry(read)


def _read_later_offsets(survey: Survey, export: Export, survivors: set[str]) -> dict[Key, int]:
    topics = survivors.intersection(topic for each in export.groups.values() for topic in each.offsets)
    keys = [key for name in topics for key in survey.chosen(name, [])]
    require(keys, found := offsets_at(survey, keys, export.exported_ms))
    return {key: offset for key, offset in found.items() if offset >= 0}


def read_topics(survey: Survey, names: Iterable[str]) -> dict[str, ExistingTopic]:
    bounds = reading.read_offsets(survey, names)
    return {
        name: ExistingTopic(
            uuid_to_text(survey.topic_ids[name]),
            len(survey.topics[name][0].replicas),
            [each.first_offset for each in bounds[name]],
            [each.end_offset for each in bounds[name]],
            tiered.may_have_archive(own),
        )
        for name, own, _ in reading.read_settings(survey, TOPIC_RESOURCE, bounds)
    }


def _read_topic_defaults(survey: Survey) -> Settings:
    """A new cluster has no topic to describe, but the response to a trial has all settings too (KIP-525)."""
    (result,) = create_topics(survey.pool, [NewTopic(PROBE, 1, min(3, len(survey.brokers)), {})], validate_only=True)
    if code := result.error_code or result.topic_config_error_code:
        raise refusal(code, result.error_message, "cannot create and describe topics")
    if not result.configs:
        raise PermanentError("the cluster does not report the defaults of topics, which Kafka does since 2.4")
    return {each.name: each.value or "" for each in result.configs}


def _read_default_replicas(survey: Survey) -> int:
    """The trial fails if the cluster has too few brokers for its default."""
    (result,) = create_topics(survey.pool, [NewTopic(PROBE, 1, -1, {})], validate_only=True)
    return min(3, len(survey.brokers)) if result.error_code else max(1, result.replication_factor)


def _has_share_groups(survey: Survey) -> bool:
    kind = DescribeShareGroupOffsetsRequest
    request = kind(groups=[kind.DescribeShareGroupOffsetsRequestGroup(group_id=PROBE, topics=None)])
    try:
        response = survey.pool.ask_any(request, SHARE_VERSIONS, final=(UnsupportedRequestError,))
    except UnsupportedRequestError:
        return False
    return all(each.error_code != UnsupportedVersionError.code for each in response.groups)
