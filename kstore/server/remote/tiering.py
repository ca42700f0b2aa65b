"""The archives of the partitions that this broker leads. The rest of the broker reaches tiered storage through it.

The topic's settings and the log's note give each such partition a `Mode`, or none if it is an ordinary one. A new mode
gets a new archive.

    event                                                   next mode
    election, or new settings                               that of the settings (`_mode_of`), except for:
    election under ZooKeeper, and the topic is not tiered   UNCONFIRMED
    new settings in UNCONFIRMED that are not tiered         UNCONFIRMED
    new settings without either key, during a deletion      UNEXPLAINED
    the work of UNCONFIRMED has ended                       that of the settings
    the work of TURNED_OFF or UNEXPLAINED has ended         none
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import suppress

from kstore.cluster.image import ClusterImage
from kstore.errors import KafkaError
from kstore.log.agenda import Agenda
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.topic_keys import KEEP_EVERYTHING
from kstore.model import INTERNAL_TOPICS, LONG_MAX, TopicPartition
from kstore.replica.effects import (
    Effect,
    LeadershipBegan,
    LeadershipEnded,
    LeadershipRenewed,
    SettingsChanged,
    TieredTopicDeleted,
)
from kstore.replica.partition import Partition
from kstore.server.config.remote_store import RemoteStoreConfig
from kstore.server.core_context import CoreContext
from kstore.server.remote import claiming, deleted_topics, serving, topic_rules
from kstore.server.remote.archive import Archive, Mode
from kstore.server.remote.rounds import Rounds
from kstore.server.remote.shared import Shared
from kstore.server.remote.switches import Switches
from kstore.server.task_set import TaskSet

FOLLOWER_CHECK_MS = 5000


class Tiering:
    # Request handlers must not import this package, so they find its functions here.
    fetch = staticmethod(serving.fetch)
    should_respond = staticmethod(serving.should_respond)
    find_bound = staticmethod(serving.find_bound)
    search = staticmethod(serving.search)
    epoch_end_offset = staticmethod(serving.epoch_end_offset)
    delete_records = staticmethod(serving.delete_records)

    def __init__(self, context: CoreContext, config: RemoteStoreConfig, image: ClusterImage) -> None:
        self.shared = Shared(context, config, image)
        self._context = context
        self._rounds: dict[TopicPartition, Rounds] = {}
        self._agenda = Agenda(context.replicas.logs.logs, context.replicas.logs.dirs)
        # The tasks that belong to no archive.
        self._tasks = TaskSet(context.start_task)
        self._left_unmarked = {} if self.shared.awaits_adoption else dict(self.shared.unmarked.names)
        self._switches = Switches(self.shared, image, self._tasks.start)
        context.replicas.has_store = True
        self._is_stopped = False
        self._disks_due_ms = 0

    @property
    def archives(self) -> Iterator[Archive]:
        return (rounds.archive for rounds in list(self._rounds.values()))

    def start(self) -> None:
        self._tasks.start(self._look_after_store())
        for topic_id, topic in self._left_unmarked.items():
            self._tasks.start(self._mark(topic, topic_id))

    async def _look_after_store(self) -> None:
        with suppress(KafkaError):  # It is logged, so a wrong address shows at startup.
            await self.shared.check_store()
        await deleted_topics.sweep_regularly(self.shared)

    def stop(self) -> None:
        """To be called when no more requests arrive. It does not wait for the store."""
        self._is_stopped = True
        for key in list(self._rounds):
            self._end(key)
        self._tasks.cancel()
        self.shared.calls.close()

    # --- deleted topics ---

    def on_topic_deleted(self, topic: str, topic_id: bytes) -> None:
        if not (self._is_stopped or self.shared.awaits_adoption or topic_id in self.shared.unmarked.names):
            self.shared.unmarked.add(topic, topic_id)
            self._tasks.start(self._mark(topic, topic_id))

    async def _mark(self, topic: str, topic_id: bytes) -> None:
        await deleted_topics.write_mark(self.shared, topic, topic_id)
        self.shared.unmarked.remove(topic_id)

    # --- changes of roles and settings ---

    def on_effect(self, effect: Effect) -> None:
        key = effect.topic_partition
        partition = self._context.replicas.partitions.get(key)
        if self._is_stopped or key.topic in INTERNAL_TOPICS:
            return
        if type(effect) is TieredTopicDeleted:
            self.on_topic_deleted(key.topic, effect.topic_id)
        elif type(effect) is LeadershipEnded:
            if (ended := self._end(key)) is not None:
                # After a missed epoch this broker leads already, and waiting requests must not see a bare tail.
                ended.update_admission(has_resigned=True)
                if ended.partition.leader is None:
                    ended.partition.archive = None
        elif partition is None or partition.leader is None:
            return
        elif type(effect) is LeadershipBegan:
            self._on_elected(partition)
        elif type(effect) is LeadershipRenewed:
            partition.log.note_change()
        elif type(effect) is SettingsChanged:
            self._on_settings_changed(partition)

    def _mode_of(self, partition: Partition) -> Mode | None:
        config, topics = partition.log.config, self._context.topics
        if config.remote_storage_enable:
            return Mode.TIERED
        if partition.log.has_unexplained_note:
            return Mode.UNEXPLAINED
        if config.remote_log_delete_on_disable:
            return Mode.TURNED_OFF
        # With ZooKeeper these values stand in for a missing znode (rule no-default-setting).
        own = topics.image.topic_config(partition.topic_partition.topic)
        return Mode.UNEXPLAINED if topics.has_stale_configs and KEEP_EVERYTHING.items() <= own.items() else None

    def _on_elected(self, partition: Partition) -> None:
        mode = self._mode_of(partition)
        # ZooKeeper's controller does not wait until a broker has read the settings.
        if mode is not Mode.TIERED and self._context.topics.has_stale_configs and partition.leader_epoch > 0:
            mode = Mode.UNCONFIRMED
        self._set_mode(partition, mode, is_new_leader=True)

    def _on_settings_changed(self, partition: Partition) -> None:
        mode, rounds = self._mode_of(partition), self._rounds.get(partition.topic_partition)
        before = None if rounds is None else rounds.archive.mode
        if mode is None and before in (Mode.TURNED_OFF, Mode.UNEXPLAINED):
            mode = Mode.UNEXPLAINED  # It finishes the deletion of the objects.
        is_same = mode is before and mode is not Mode.UNEXPLAINED
        if rounds is not None and (is_same or (before is Mode.UNCONFIRMED and mode is not Mode.TIERED)):
            rounds.archive.on_settings_changed()
            rounds.start()
        else:
            self._set_mode(partition, mode, is_new_leader=before is Mode.UNCONFIRMED)

    def _on_finished(self, rounds: Rounds) -> None:
        archive = rounds.archive
        if not archive.has_ended:
            mode = self._mode_of(archive.partition) if archive.mode is Mode.UNCONFIRMED else None
            self._set_mode(archive.partition, mode, is_new_leader=True)

    def _set_mode(self, partition: Partition, mode: Mode | None, *, is_new_leader: bool) -> None:
        key = partition.topic_partition
        ended = self._end(key)
        partition.archive = None
        if mode is not None:
            archive = Archive(self.shared, partition, mode)
            archive.led_at_switch = not is_new_leader
            partition.archive = None if mode is Mode.TURNED_OFF else archive
            if mode is Mode.TIERED and is_new_leader:
                claiming.hold_clients(archive)
            follows_claim = ended is not None and ended.claim.number > 0
            rounds = self._rounds[key] = Rounds(archive, self._on_finished, follows_claim=follows_claim)
            rounds.start()
        if ended is not None:
            self._context.effects.fetches.on_leader_change(key)

    def _end(self, key: TopicPartition) -> Archive | None:
        if (rounds := self._rounds.pop(key, None)) is None:
            return None
        rounds.archive.end()
        rounds.cancel()
        return rounds.archive

    # --- background work ---

    async def tend(self) -> None:
        """Starts the rounds that are due, and lets each replica delete its segments below the local start."""
        logs, clock = self._context.replicas.logs, self._context.clock
        self.shared.calls.warn_of_hang()
        self.shared.replays.forget_idle()
        due = self._agenda.due_logs(clock.now_ms(), clock.monotonic_ms())
        if self._context.backend.has_other_brokers and not self._is_stopped:
            self._switches.tend(due)
        if released := list(filter(_has_released_segment, due)):
            logs.begin_retention(released)
        for log in due:
            log.store_tiered_note()
            rounds = self._rounds.get(log.topic_partition)
            if not (rounds is not None and rounds.tend()) and not _has_released_segment(log):
                self._agenda.postpone(log, LONG_MAX if rounds is None else rounds.due_ms)
        if clock.monotonic_ms() >= self._disks_due_ms or any(log_dir.space.is_full for log_dir in logs.dirs):
            self._tend_full_disks(clock.monotonic_ms())

    def _tend_full_disks(self, monotonic_ms: int) -> None:
        """The logs of such partitions may not change any more, so the agenda does not list them."""
        self._disks_due_ms = monotonic_ms + FOLLOWER_CHECK_MS
        for rounds in self._rounds.values():
            if rounds.archive.may_have_full_disk:
                rounds.tend()

    async def run_all_rounds(self) -> None:
        """Runs a round for each archive without its interval, and waits for them. For callers that move the clock."""
        for _ in range(2):  # A round that is running may have looked at the clock already.
            for rounds in self._rounds.values():
                rounds.archive.wanted_limits.end_delay(self._context.clock.monotonic_ms())
                rounds.start()
            if tasks := [rounds.task for rounds in self._rounds.values() if rounds.task is not None]:
                await asyncio.wait(tasks)
            if tasks := [rounds.deletion for rounds in self._rounds.values() if rounds.deletion is not None]:
                await asyncio.wait(tasks)
        with suppress(KafkaError):
            await deleted_topics.sweep(self.shared)
        await self.tend()

    # --- requests that change settings ---

    def check_new_topic(self, name: str, configs: Mapping[str, str]) -> None:
        """Raises InvalidConfigError."""
        topic_rules.check_settings(name, {}, configs, self._context)

    async def prepare_changes(self, changes: Mapping[str, topic_rules.Change]) -> topic_rules.ChangeCheck:
        """Asks the store what the check of these topics' changes needs to know. Raises KafkaError."""
        check = topic_rules.ChangeCheck(self.shared)
        await check.prepare(changes)
        if self._context.backend.has_other_brokers:
            self._switches.on_settings_read(changes)
        return check


def _has_released_segment(log: PartitionLog) -> bool:
    if log.tiered_note is None or log.log_dir.failure is not None:  # A failed truncation may have left no segment.
        return False
    first = log.segments.first
    return first.base_offset < log.end_of(first) <= log.log_start_offset
