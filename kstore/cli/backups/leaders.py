"""The requests of a backup to the leaders of partitions.

Each one names the leader epoch of the last metadata. After any failure the round begins again with new metadata, so all
answers of one round come from the same leaders. A partition that keeps failing is given up until the next point.
"""

from collections.abc import Callable, Collection, Mapping
from time import monotonic
from typing import NamedTuple

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import DENIALS, reason
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.disks import read_disks
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import ByTopic, Key, by_topic
from kstore.cluster.tiered import KAFKAS_TOPIC
from kstore.errors import OffsetOutOfRangeError
from kstore.model import EARLIEST_LOCAL_TIMESTAMP, INTERNAL_TOPICS, READ_UNCOMMITTED, ZERO_UUID
from kstore.operations.backups.points.continuity import NEW_PREFIX
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from kstore.protocol.schema import Message, MessageStruct, RequestMessage

# They have leader epochs and topic ids. From version 5 on, a new leader names no end before it is sure of it.
METADATA_VERSIONS, FETCH_VERSIONS, EPOCH_VERSIONS = range(10, 11), range(9, 12), range(3, 5)
OFFSET_VERSIONS, LOCAL_START_VERSIONS = range(5, 6), range(8, 10)
CONSUMER = -1
# A dead leader is replaced when its session has expired, after 18 s by default.
PATIENCE_S = 30.0


class RepeatError(Exception):
    """The round has to begin again."""


class Leader(NamedTuple):
    topic_id: bytes
    epoch: int
    broker: int


def _restore_id_of(survey: Survey) -> str:
    """Only a standalone kstore broker says that it has been restored."""
    response = survey.ask_one(DescribeClusterRequest(), range(3)) if len(survey.brokers) == 1 else None
    return "" if response is None else response.restore_id


class Leaders:
    """Its methods raise RepeatError and CommandError. Their results lack the partitions in `given_up`."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self.survey = Survey(pool, [])
        self.restore_id = _restore_id_of(self.survey)
        self.partitions: dict[Key, Leader] = {}
        # Each with the reason.
        self.given_up: dict[Key, str] = {}
        self._failing_since_s: dict[Key, float] = {}

    def begin_point(self) -> None:
        """A partition that the last point has given up gets one attempt."""
        self._failing_since_s = {key: self._failing_since_s.get(key, 0) for key in self.given_up}
        self.given_up = {}

    def refresh(self) -> None:
        """Reads the partitions and their leaders. Raises RepeatError if a known one has another leader or topic id."""
        known, self.partitions = self.partitions, self._read_partitions()
        changed = [key for key, each in known.items() if self.partitions.get(key, each) != each]
        for key in changed:
            self.given_up.pop(key, None)
        # The round has not read a new internal topic in its turn.
        if changed := changed or [key for key in self.partitions.keys() - known.keys() if key[0] in INTERNAL_TOPICS]:
            raise RepeatError(f"the leader of {name_of(changed[0])} keeps changing")

    def _read_partitions(self) -> dict[Key, Leader]:
        """From all brokers, because one that has just started, or is cut off, would hide topics and new leaders."""
        cluster_id, survey = self.survey.cluster_id, Survey(self._pool, [])
        if survey.cluster_id != cluster_id:
            raise CommandError(f"{self._pool.bootstrap} now leads to cluster {survey.cluster_id}, not to {cluster_id}")
        if _restore_id_of(survey) not in ("", self.restore_id):
            raise CommandError(f"{self._pool.bootstrap} now leads to a restored copy of the cluster. {NEW_PREFIX}")
        self.survey, found = survey, dict[Key, Leader]()
        responses = survey.ask_all(MetadataRequest(topics=None, allow_auto_topic_creation=False), METADATA_VERSIONS)
        if not responses:
            raise CommandError(min(survey.notices, default="no broker is ready, or has topic ids, as Kafka 2.8 does"))
        for topic in (each for response in responses.values() for each in response.topics if each.name != KAFKAS_TOPIC):
            name, topic_id = topic.name or "", topic.topic_id
            if topic.partitions and topic_id == ZERO_UUID:
                raise CommandError(f"topic {name} has no id: raise inter.broker.protocol.version to 2.8 or later")
            for each in topic.partitions:
                other = found.get(key := (name, each.partition_index))
                if other is not None and other.topic_id != topic_id:
                    raise RepeatError(f"the brokers disagree on the id of topic {name}")
                if (
                    other is None
                    or other.epoch < each.leader_epoch
                    or (other.broker < 0 and other.epoch == each.leader_epoch)
                ):
                    found[key] = Leader(topic_id, each.leader_epoch, each.leader_id)
        return found

    def fail(self, failures: Mapping[Key, str], *, is_final: bool = False) -> None:
        """Gives the partitions up if that `is_final`, or if they have failed for long enough."""
        now_s, passing = monotonic(), []
        for key, text in failures.items():
            if is_final or now_s - self._failing_since_s.setdefault(key, now_s) >= PATIENCE_S:
                self.given_up[key] = text
            else:
                passing.append(f"{name_of(key)}: {text}")
        if passing:
            raise RepeatError(passing[0])

    def note_progress(self, key: Key) -> None:
        self._failing_since_s.pop(key, None)

    def is_served(self, key: Key) -> bool:
        return key in self.partitions and key not in self.given_up

    def offsets(self, keys: Collection[Key], timestamp: int) -> dict[Key, int]:
        """The starts, the local starts or the high watermarks."""
        kind, leaders = ListOffsetsRequest, self.partitions

        def request_for(topics: ByTopic) -> ListOffsetsRequest:
            asked = [
                kind.ListOffsetsTopic(
                    name=name,
                    partitions=[
                        kind.ListOffsetsPartition(
                            partition_index=each, current_leader_epoch=leaders[name, each].epoch, timestamp=timestamp
                        )
                        for each in numbers
                    ],
                )
                for name, numbers in topics.items()
            ]
            return kind(replica_id=CONSUMER, isolation_level=READ_UNCOMMITTED, topics=asked)

        versions = LOCAL_START_VERSIONS if timestamp == EARLIEST_LOCAL_TIMESTAMP else OFFSET_VERSIONS
        responses = self._ask(keys, request_for, versions)
        results = {
            (topic.name, each.partition_index): each
            for one in responses
            for topic in one.topics
            for each in topic.partitions
        }
        return {key: each.offset for key, each in self._answers(keys, results).items()}

    def epoch_ends(self, epochs: Mapping[Key, int]) -> dict[Key, int]:
        """The offsets at which these epochs end. It is -1 for an epoch that the leader's log lacks (KIP-279)."""
        kind, leaders = OffsetForLeaderEpochRequest, self.partitions

        def request_for(topics: ByTopic) -> OffsetForLeaderEpochRequest:
            asked = [
                kind.OffsetForLeaderTopic(
                    topic=name,
                    partitions=[
                        kind.OffsetForLeaderPartition(
                            partition=each,
                            current_leader_epoch=leaders[name, each].epoch,
                            leader_epoch=epochs[name, each],
                        )
                        for each in numbers
                    ],
                )
                for name, numbers in topics.items()
            ]
            return kind(replica_id=CONSUMER, topics=asked)

        responses = self._ask(epochs, request_for, EPOCH_VERSIONS)
        results = {
            (topic.topic, each.partition): each
            for one in responses
            for topic in one.topics
            for each in topic.partitions
        }
        answers = self._answers(epochs, results).items()
        return {key: each.end_offset if each.leader_epoch >= epochs[key] else -1 for key, each in answers}

    def fetch(self, offsets: Mapping[Key, int], max_bytes: int) -> dict[Key, bytes | None]:
        """Up to `max_bytes` from each leader, in the order of `offsets`. None for an offset that is out of range."""
        kind, leaders = FetchRequest, self.partitions

        def request_for(topics: ByTopic) -> FetchRequest:
            asked = [
                kind.FetchTopic(
                    topic=name,
                    partitions=[
                        kind.FetchPartition(
                            partition=each,
                            current_leader_epoch=leaders[name, each].epoch,
                            fetch_offset=offsets[name, each],
                            partition_max_bytes=max_bytes,
                        )
                        for each in numbers
                    ],
                )
                for name, numbers in topics.items()
            ]
            return kind(
                max_wait_ms=500, min_bytes=0, max_bytes=max_bytes, isolation_level=READ_UNCOMMITTED, topics=asked
            )

        responses = self._ask(offsets, request_for, FETCH_VERSIONS)
        results = {
            (topic.topic, each.partition_index): each
            for one in responses
            for topic in one.responses
            for each in topic.partitions
        }
        answers = self._answers(offsets, results, OffsetOutOfRangeError.code)
        return {key: None if each.error_code else each.records or b"" for key, each in answers.items()}

    def sizes(self) -> dict[Key, int]:
        """The bytes that the leaders have on their disks. It leaves out those that do not say."""
        disks = read_disks(self.survey.aside())
        found = ((key, disks[each.broker].replicas) for key, each in self.partitions.items() if each.broker in disks)
        return {key: replicas[key] for key, replicas in found if key in replicas}

    def _ask[ResponseType: Message](
        self, keys: Collection[Key], request_for: Callable[[ByTopic], RequestMessage[ResponseType]], versions: range
    ) -> list[ResponseType]:
        led: dict[int, list[Key]] = {}
        for key in filter(self.is_served, keys):
            led.setdefault(self.partitions[key].broker, []).append(key)
        requests = {broker: request_for(by_topic(own)) for broker, own in led.items()}
        return list(self.survey.ask_each(requests, versions).values())

    def _answers[Result: MessageStruct](
        self, keys: Collection[Key], results: Mapping[Key, Result], harmless_code: int = 0
    ) -> dict[Key, Result]:
        answers = {key: each for key, each in results.items() if each.error_code in (0, harmless_code)}
        denied, failed = {}, {}
        for key in () if len(answers) == len(keys) else filter(self.is_served, set(keys) - answers.keys()):
            if key not in results:
                broker = self.partitions[key].broker
                failed[key] = (
                    "it has no leader" if broker < 0 else self.survey.silent.get(broker, "its leader is silent")
                )
            elif (code := results[key].error_code) in DENIALS:
                denied[key] = "this user lacks the permission Read on the topic"
            else:
                failed[key] = reason(code, None)
        self.fail(denied, is_final=True)
        self.fail(failed)
        return answers


def name_of(key: Key) -> str:
    return f"{key[0]}-{key[1]}"
