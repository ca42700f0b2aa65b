"""Reads the settings, ACLs and quotas of a cluster, and writes them as the metadata log of a standalone broker."""

from collections.abc import Iterator, Mapping
from hashlib import blake2b
from itertools import batched
from time import monotonic

from kstore._native.batches.builder import BatchBuilder
from kstore.cli.backups.leaders import Leader
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.survey import Survey
from kstore.cli.exports import reading, settings
from kstore.cli.exports.model import SavedTopic, Settings
from kstore.cli.inspection.configs import read_broker_config
from kstore.cli.inspection.problems import NO_STORE, read_problems
from kstore.cli.terminal.places import Key
from kstore.cluster import tiered
from kstore.cluster.access.records import acl_record
from kstore.cluster.image import (
    GROUP_RESOURCE,
    GROUP_VERSION,
    METADATA_VERSION,
    SHARE_VERSION,
    TOPIC_RESOURCE,
    TRANSACTION_VERSION,
    PartitionImage,
)
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.records import quota_records
from kstore.cluster.records import METADATA_VERSION_39, encode_at_level, partition_record
from kstore.cluster.registrations import UNASSIGNED
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata_records import ConfigRecord, FeatureLevelRecord, TopicRecord
from kstore.protocol.schema import Message
from kstore.server.backends.standalone.metadata_dir import FIRST_NODE_ID

FEATURES = (GROUP_VERSION, SHARE_VERSION, TRANSACTION_VERSION)
# Those of a broker with default settings. A topic keeps what it has inherited by the rules of an import.
TOPIC_DEFAULTS = {name: key.default or "" for name, key in TOPIC_KEYS.items()} | {settings.RETENTION: "-1"}
# Reading all definitions takes at most this part of the time, which matters only with thousands of topics or ACLs.
TIME_PART, LONGEST_PAUSE_S = 1 / 50, 30.0
RECORDS_PER_BATCH = 1000


class Definitions:
    """Its methods raise CommandError, which names a missing permission."""

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self._due_s = 0.0
        self._topic_ids: dict[str, bytes] = {}
        self._choices: Settings = {}
        self._has_own_archives = False
        # By topic: all settings that apply in the source, and those that the restored topic gets.
        self.applied: dict[str, Settings] = {}
        self._saved: dict[str, Settings] = {}
        self._others: list[bytes] = []
        self._omitted: dict[str, list[str]] = {}
        self._log: tuple[object, bytes] = None, b""

    def refresh(self, survey: Survey, partitions: Mapping[Key, Leader], *, reads_all: bool) -> None:
        """Reads the new topics, and with `reads_all` everything, unless that has just taken long."""
        began_s, topic_ids = monotonic(), {topic: each.topic_id for (topic, _), each in partitions.items()}
        if reads_all := reads_all and began_s >= self._due_s:
            self._read_cluster(survey)
        names = [name for name, each in topic_ids.items() if reads_all or self._topic_ids.get(name) != each]
        for name, own, inherited in reading.read_settings(survey, TOPIC_RESOURCE, names):
            saved = SavedTopic("", 1, [], [], own, settings.inherited_by(inherited, self._choices))
            wanted = settings.of_export(saved, TOPIC_DEFAULTS)
            # The archives of Kafka's plugins are not kstore's, so such a topic is fetched in full.
            kept = wanted if self._has_own_archives else settings.without_tiering(wanted)
            self.applied[name], self._saved[name] = inherited | own, settings.fitted(kept, TOPIC_DEFAULTS)
            self._omitted[f"settings of the topic {name}"] = sorted(own.keys() - TOPIC_DEFAULTS.keys())
        for name in self._topic_ids.keys() - topic_ids.keys():
            del self.applied[name], self._saved[name], self._omitted[f"settings of the topic {name}"]
        self._topic_ids = topic_ids
        if reads_all:
            self._due_s = began_s + min((monotonic() - began_s) / TIME_PART, LONGEST_PAUSE_S)

    def expire(self) -> None:
        """Makes the next `refresh` read everything."""
        self._due_s = 0.0

    def _read_cluster(self, survey: Survey) -> None:
        acls = reading.read_acls(self._client) or []
        reading.require_all_topics_visible(survey, acls)
        self._choices = reading.read_broker_choices(survey)
        self._has_own_archives = bool(set(read_problems(survey.aside()).stores.values()) - {NO_STORE})
        request = ApiVersionsRequest(client_software_name="kstore", client_software_version="1")
        levels = {
            each.name: each.max_version_level for each in self._client.ask_any(request, range(3, 4)).finalized_features
        }
        records: list[Message] = [
            FeatureLevelRecord(name=name, feature_level=levels[name]) for name in FEATURES if levels.get(name)
        ]
        for group, own in sorted(reading.read_group_settings(survey, ()).items()):
            records += _config_records(GROUP_RESOURCE, group, own)
        records += (
            acl_record(blake2b(repr(each).encode(), digest_size=16).digest(), each.parse())
            for each in sorted(acls, key=repr)
        )
        for quota in reading.read_quotas(self._client):
            records += quota_records(Entity.of(quota.entity), {}, quota.limits)
        self._others = [encode_at_level(each, METADATA_VERSION_39) for each in records]
        rows = next(filter(None, (read_broker_config(survey.aside(), each) for each in sorted(survey.brokers))), [])
        dynamic = [row for row in rows if row["source"] in ("broker", "cluster")]
        self._omitted |= {
            "the passwords of the users": list(reading.read_users(self._client)),
            "the secret settings": sorted(row["key"] for row in dynamic if row["is_secret"]),
            "the brokers' settings": sorted(row["key"] for row in dynamic if not row["is_secret"]),
        }

    @property
    def omissions(self) -> tuple[str, ...]:
        return tuple(f"{title}: {', '.join(names)}" for title, names in self._omitted.items() if names)

    def is_tiered(self, topic: str) -> bool:
        """True if the restored broker will find the topic's older records in its archive."""
        return tiered.is_true(self._saved.get(topic, {}), tiered.KEY)

    def is_compacted(self, topic: str) -> bool:
        return "compact" in self.applied.get(topic, {}).get("cleanup.policy", "")

    def metadata_log(self, partitions: Mapping[Key, Leader]) -> bytes:
        """The same definitions give the same bytes, so an idle cluster gets no point."""
        if self._log[0] != (facts := (dict(partitions), dict(self._saved), self._others)):
            values = [encode_at_level(each, METADATA_VERSION_39) for each in self._topic_records(partitions)]
            self._log = facts, b"".join(_batches([*values, *self._others]))
        return self._log[1]

    def _topic_records(self, partitions: Mapping[Key, Leader]) -> Iterator[Message]:
        yield FeatureLevelRecord(name=METADATA_VERSION, feature_level=METADATA_VERSION_39)
        for (name, number), leader in sorted(partitions.items()):
            if not number:
                yield TopicRecord(name=name, topic_id=leader.topic_id)
                yield from _config_records(TOPIC_RESOURCE, name, self._saved[name])
            only = (FIRST_NODE_ID,)
            image = PartitionImage(only, only, FIRST_NODE_ID, max(leader.epoch, 0), 0, (UNASSIGNED,))
            yield partition_record(leader.topic_id, number, image)


def _config_records(kind: int, name: str, values: Settings) -> list[Message]:
    return [
        ConfigRecord(resource_type=kind, resource_name=name, name=key, value=text)
        for key, text in sorted(values.items())
    ]


def _batches(values: list[bytes]) -> Iterator[bytearray]:
    for index, some in enumerate(batched(values, RECORDS_PER_BATCH)):
        builder = BatchBuilder(base_offset=index * RECORDS_PER_BATCH, partition_leader_epoch=1)
        for value in some:
            builder.append(0, None, value)
        yield builder.build()
