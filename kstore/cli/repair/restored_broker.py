"""Compares the restored directories of one broker with its cluster, and removes the logs that it must not continue.

Nothing changes before the cluster has answered for every partition. A run that was interrupted can be repeated.
"""

import os
import shutil
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from enum import Enum
from functools import cached_property
from typing import NamedTuple

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import reason
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.inspection.moves import list_moves
from kstore.cli.repair.stored import StoredLog, stored_logs
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text
from kstore.errors import UnknownTopicOrPartitionError
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties
from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, INCARNATION_FILE, META_PROPERTIES, STAMP_FILE
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.producers.producer_snapshots import CorruptSnapshotError, decode_snapshot
from kstore.log.segment.gap_verdict import stored_facts
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX, fsync_directory
from kstore.log.storage.directory import (
    DELETE_DIR_SUFFIX,
    FUTURE_DIR_SUFFIX,
    SNAPSHOT_SUFFIX,
    STRAY_DIR_SUFFIX,
    delete_dir_name,
    offset_of,
    parse_partition_dir_name,
)
from kstore.model import INTERNAL_TOPICS, METADATA_TOPIC, TopicPartition
from kstore.operations.verifying.files import directory_names
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest

# These versions have topic ids.
METADATA_VERSIONS = range(10, 13)
# These versions accept a client that is not a broker.
EPOCH_VERSIONS = range(3, 5)


class Action(Enum):
    CONTINUE = "continue"
    REMOVE = "remove"
    SET_ASIDE = f"rename to *{STRAY_DIR_SUFFIX}"
    KEEP = "KEEP"


class Step(NamedTuple):
    path: str
    key: TopicPartition
    action: Action
    reason: str = ""


def prepare(
    log_dirs: Sequence[str], pool: Pool, *, empty_dirs: Collection[str], keeps_leaderless: bool, executes: bool
) -> None:
    """Raises CommandError, ConfigError, DirectoryInUseError, OSError."""
    _check_restored(log_dirs, empty_dirs)
    roots = [each for each in log_dirs if os.path.isdir(each)]
    with ExitStack() as locks:
        for root in roots:
            locks.callback(DirLock(root).release)
        owner = _owner_of(roots)
        logs = {log: _key_of(log.name) for root in roots for log in stored_logs(root).values()}
        logs = {log: key for log, key in logs.items() if key.topic != METADATA_TOPIC}
        planner = Planner(pool, owner, {key.topic for key in logs.values()}, keeps_leaderless=keeps_leaderless)
        steps = [planner.plan(log, key) for log, key in logs.items()]
        steps += [step for root in roots for step in _unfinished_moves(root, set(logs.values()))]
        _show(steps)
        if executes:
            _carry_out(roots, steps)
    print("start the broker now" if executes else "nothing was changed; add --execute to do so")


def _check_restored(log_dirs: Sequence[str], empty_dirs: Collection[str]) -> None:
    """The broker would continue the old logs of a disk that is mounted after this command."""
    empty = set(map(os.path.realpath, empty_dirs))
    for path in log_dirs:
        if not os.path.exists(os.path.join(path, META_PROPERTIES)) and os.path.realpath(path) not in empty:
            raise UsageError(
                f"{path} has no {META_PROPERTIES}; mount or restore it first. If the broker is meant to start with this"
                f" directory empty, add --empty-dir {path}"
            )


def _owner_of(roots: Sequence[str]) -> MetaProperties:
    owners = [owner for root in roots if (owner := read_meta_properties(root)) is not None]
    if not owners:
        raise UsageError(f"no directory of log.dirs has {META_PROPERTIES}; restore the snapshot first")
    if len({(each.cluster_id, each.node_id) for each in owners}) > 1:
        raise UsageError("the directories of log.dirs belong to different brokers")
    return owners[0]


def _key_of(name: str) -> TopicPartition:
    key = parse_partition_dir_name(name)
    assert key is not None
    return key


class Planner:
    """Knows the present state of `topics`. Raises CommandError if the cluster leaves a doubt."""

    def __init__(self, pool: Pool, owner: MetaProperties, topics: Collection[str], *, keeps_leaderless: bool) -> None:
        self._broker_id = owner.node_id
        self._keeps_leaderless = keeps_leaderless
        self._survey = survey = Survey(pool)
        if survey.cluster_id != owner.cluster_id:
            raise CommandError(f"the directories belong to cluster {owner.cluster_id}, not to {survey.cluster_id}")
        if owner.node_id in survey.brokers:
            raise CommandError(f"broker {owner.node_id} is registered; stop it, and wait until its session has expired")
        self._topic_ids = _topic_ids(pool, topics)
        if doubtful := sorted(name for name in topics if name in survey.topics and name not in self._topic_ids):
            raise CommandError(f"the brokers disagree on whether the topic {doubtful[0]} exists; repeat the command")
        configs = read_topic_configs(survey, sorted(self._topic_ids), ["cleanup.policy"])
        if unread := [name for name in self._topic_ids if not configs.get(name) or name not in survey.topics]:
            raise CommandError(f"{unread[0]}: cleanup.policy cannot be read; that needs DescribeConfigs on the topic")
        self._compacted = {name for name, rows in configs.items() if "compact" in rows[0]["value"]}

    def plan(self, log: StoredLog, key: TopicPartition) -> Step:
        return Step(log.directory.path, key, *self._judge(log, key))

    def _judge(self, log: StoredLog, key: TopicPartition) -> tuple[Action, str]:
        topic_id, partition = self._topic_ids.get(key.topic), self._survey.partitions.get(key)
        if topic_id is None:
            return Action.SET_ASIDE, "its topic was deleted"
        if log.topic_id not in (None, topic_id):
            return Action.SET_ASIDE, "its topic was deleted and created again"
        if partition is None or self._broker_id not in partition.replicas:
            return Action.SET_ASIDE, "it is no longer a replica of this broker"
        others = [each for each in partition.replicas if each != self._broker_id]
        if others and partition.leader is None:
            others = [each for each in others if each in partition.isr or each not in self._adding.get(key, ())]
        if not others:
            return Action.KEEP, "it is the only copy, so all changes since the snapshot are lost"
        if (kind := self._kind_of(log, key)) is None:
            return Action.CONTINUE, ""
        if partition.leader is not None:
            if not self._has_all_records(partition.leader, log, key):
                return Action.SET_ASIDE, f"it is {kind}, and has records that its leader {partition.leader} lacks"
            return Action.REMOVE, f"it is {kind}, and is fetched again from broker {partition.leader}"
        if self._keeps_leaderless:
            return Action.KEEP, "it has no leader; deleted keys and aborted records may return"
        raise CommandError(
            f"{key} is {kind} and has no leader, so this may be its best copy. Start brokers {others}. Their logs may"
            " be older than the snapshot, so check them before an unclean election. If they are older or lost, use"
            " --keep-leaderless"
        )

    @cached_property
    def _adding(self) -> dict[tuple[str, int], list[int]]:
        """The replicas that moves are adding. They may have no records yet."""
        return {key: move.adding for key, move in list_moves(self._survey.pool).items()}

    def _has_all_records(self, leader: int, log: StoredLog, key: TopicPartition) -> bool:
        """Asks as a follower does, because new records may have the offsets of lost ones (KIP-101)."""
        if (end := _end_of(log)) is None:
            return True
        asked = OffsetForLeaderEpochRequest.OffsetForLeaderPartition(partition=key.partition, leader_epoch=end.epoch)
        topic = OffsetForLeaderEpochRequest.OffsetForLeaderTopic(topic=key.topic, partitions=[asked])
        request = OffsetForLeaderEpochRequest(replica_id=-1, topics=[topic])
        found = self._survey.pool.ask(self._survey.brokers[leader], request, EPOCH_VERSIONS).topics[0].partitions[0]
        if found.error_code:
            raise CommandError(f"{key}: broker {leader} does not report its log: {reason(found.error_code, None)}")
        return found.leader_epoch == end.epoch and found.end_offset >= end.end_offset

    def _kind_of(self, log: StoredLog, key: TopicPartition) -> str | None:
        """None if the log may be continued."""
        if key.topic in INTERNAL_TOPICS:
            return "internal"
        if key.topic in self._compacted or log.is_compacted or stored_facts(log.directory.path).clean_offset >= 0:
            return "compacted"
        return "transactional" if _has_transactions(log) else None


def _topic_ids(pool: Pool, names: Collection[str]) -> dict[str, bytes]:
    """Leaves out deleted topics. It asks by name, because a list of all topics omits any that the client may not
    see."""
    topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in names]
    found = pool.ask_any(MetadataRequest(topics=topics, allow_auto_topic_creation=False), METADATA_VERSIONS).topics
    for topic in found:
        if topic.error_code not in (0, UnknownTopicOrPartitionError.code):
            raise CommandError(f"{topic.name}: {reason(topic.error_code, None)}")
    return {topic.name or "": topic.topic_id for topic in found if not topic.error_code}


def _end_of(log: StoredLog) -> EpochEndOffset | None:
    """The leader epoch and the end of the last batch. None for an empty log."""
    end = None
    for segment in reversed(log.segments):
        for batch in log.batches(segment.base_offset, segment.base_offset):
            end = EpochEndOffset(batch.partition_leader_epoch, batch.next_offset)
        if end is not None:
            break
    return end


def _has_transactions(log: StoredLog) -> bool:
    """Reads only the records behind the last producer snapshot, which knows the open transactions before it."""
    directory, offset = log.directory, 0
    names = directory.names()
    if any(directory.size_of(name) for name in names if name.endswith(TXN_INDEX_SUFFIX)):
        return True
    if snapshot := max((name for name in names if name.endswith(SNAPSHOT_SUFFIX)), default=None):
        with suppress(CorruptSnapshotError):
            producers = decode_snapshot(directory.read_file(snapshot) or b"")
            if any(each.coordinator_epoch >= 0 or each.current_txn_first_offset >= 0 for each in producers):
                return True
            offset = offset_of(snapshot)
    return any(batch.is_transactional for batch in log.batches(offset))


def _unfinished_moves(root: str, sources: Collection[TopicPartition]) -> Iterator[Step]:
    """Such a copy is as old as its source, and would replace the log that is fetched again."""
    for name in directory_names(root):
        if name.endswith(FUTURE_DIR_SUFFIX):
            path, key, text = os.path.join(root, name), _key_of(name), "it is an unfinished move between directories"
            if key in sources:
                yield Step(path, key, Action.REMOVE, text)
            else:
                yield Step(path, key, Action.SET_ASIDE, f"{text}, whose source is missing")


def _show(steps: Sequence[Step]) -> None:
    for step in steps:
        if step.action is not Action.CONTINUE:
            print(f"{step.path}: {step.action.value}, because {step.reason}")
    continued = sum(step.action is Action.CONTINUE for step in steps)
    print(f"{count_text(continued, 'other partition')} will fetch only the records since the snapshot", flush=True)


def _carry_out(roots: Sequence[str], steps: Sequence[Step]) -> None:
    """The proofs of complete data go first (rule complete-data). A log is renamed before its files are removed, so that
    an interruption leaves no part of it in use."""
    for root in roots:
        for name in (INCARNATION_FILE, CLEAN_SHUTDOWN_FILE):
            with suppress(FileNotFoundError):
                os.remove(os.path.join(root, name))
        fsync_directory(root)
    removed = []
    for step in steps:
        if suffix := {Action.REMOVE: DELETE_DIR_SUFFIX, Action.SET_ASIDE: STRAY_DIR_SUFFIX}.get(step.action):
            target = os.path.join(os.path.dirname(step.path), delete_dir_name(step.key, suffix))
            os.rename(step.path, target)
            if step.action is Action.REMOVE:
                removed.append(target)
    for root in roots:
        fsync_directory(root)
    for root in roots:  # Only now may the broker start.
        with suppress(FileNotFoundError):
            os.remove(os.path.join(root, STAMP_FILE))
        fsync_directory(root)
    for path in removed:
        shutil.rmtree(path)
