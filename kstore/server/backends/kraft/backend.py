"""The back end under KRaft controllers: each image of their metadata log takes effect in this broker.

The order of the start is: catch up, load the logs, register, take up the roles, be unfenced, accept clients. Kafka
registers first (BrokerServer.scala), and so claims complete data before it has seen the logs.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack

from kstore._native.system import calls
from kstore.cluster.access.rules import AccessRules
from kstore.cluster.image import (
    BROKER_RESOURCE,
    GROUP_VERSION,
    KRAFT_VERSION,
    SHARE_VERSION,
    BrokerImage,
    ClusterImage,
    PartitionImage,
)
from kstore.cluster.tiered import may_have_archive
from kstore.errors import BrokerUnreachableError, CoordinatorLoadInProgressError, NotControllerError
from kstore.errors.names import error_name
from kstore.log.dirs.incarnation import Incarnation
from kstore.log.dirs.manager import IsStray, LogManager
from kstore.log.dirs.stamp import NO_STAMP, stamp_in
from kstore.model import TopicPartition
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.allocate_producer_ids import AllocateProducerIdsRequest
from kstore.replica.effects import IsrProposed
from kstore.server.apis import APIS, Apis, Served
from kstore.server.backends.in_cluster import ClusterBackend
from kstore.server.backends.kraft.directories import Directories
from kstore.server.backends.kraft.features import SUPPORTED
from kstore.server.backends.kraft.member import KraftMember
from kstore.server.backends.kraft.rebooted_logs import RebootedLogs
from kstore.server.backends.kraft.registries import ONLY_CONTROLLERS, FollowedAcls, FollowedQuotas, FollowedUsers
from kstore.server.backends.kraft.replicas import all_partitions, apply_partitions, check_strays, stray_check_at_start
from kstore.server.backends.kraft.topics import KraftTopics
from kstore.server.config.cluster.controllers import Controllers
from kstore.server.config.dynamic_config import unusable_values
from kstore.server.config.usable_values import MIN_ISR
from kstore.server.context import Context
from kstore.server.metadata.backend import Features, Reconfigure, Registries, Results, Status, Targets
from kstore.server.metadata.catalog import apply_configs
from kstore.server.metadata.contact import LostContact
from kstore.server.metadata.dialect import KRAFT
from kstore.server.metadata.producer_ids import ProducerIds
from kstore.server.quotas.client_quotas import ClientQuotas
from kstore.server.replication.alter_partition_manager import AlterPartitionManager
from kstore.server.replication.full_disks import FullDisks
from kstore.server.replication.replica_directories import sync_replica_directories
from kstore.server.replication.replica_fetchers import ReplicaFetchers

log = logging.getLogger(__name__)

PRODUCER_IDS_TIMEOUT_MS = 5000
# The requests that the controller handles, with the module that forwards each. Delegation tokens are not among them,
# because no client could log in to kstore with one.
FORWARDED: dict[int, str] = dict.fromkeys(
    (
        Api.DELETE_TOPICS,
        Api.CREATE_ACLS,
        Api.DELETE_ACLS,
        Api.CREATE_PARTITIONS,
        Api.ELECT_LEADERS,
        Api.ALTER_PARTITION_REASSIGNMENTS,
        Api.LIST_PARTITION_REASSIGNMENTS,
        Api.ALTER_CLIENT_QUOTAS,
        Api.ALTER_USER_SCRAM_CREDENTIALS,
        Api.DESCRIBE_QUORUM,
        Api.UPDATE_FEATURES,
        Api.UNREGISTER_BROKER,
        Api.ADD_RAFT_VOTER,
        Api.REMOVE_RAFT_VOTER,
        Api.UNREGISTER_CONTROLLER,
    ),
    "backends.kraft.forwarding",
) | dict.fromkeys((Api.ALTER_CONFIGS, Api.INCREMENTAL_ALTER_CONFIGS), "backends.kraft.forward_configs")
FORWARDED[Api.CREATE_TOPICS] = "backends.kraft.forward_topics"


class KraftBackend(ClusterBackend):
    dialect = KRAFT

    _incarnation: Incarnation

    def __init__(
        self, context: Context, controllers: Controllers, on_failure: Callable[[str], None], *, boot_id: str | None
    ) -> None:
        member = self.member = KraftMember(context, controllers, on_failure)
        super().__init__(context, member, ReplicaFetchers(context, member))
        self._alter_partitions = AlterPartitionManager(context, member)
        # Half of a session, because the last heartbeat may be older than the metadata.
        self._lease_s: float = context.config.value("broker.session.timeout.ms") / 2000
        self._full_disks = FullDisks(context, member)
        self._directories = Directories(context, member, self._full_disks)
        self._rebooted_logs = RebootedLogs(
            context, member, lead=self._lead_compared, on_compared=self._on_logs_compared
        )
        self._boot_id = boot_id or calls.boot_id()
        # The image that has taken effect, and the registries that follow it.
        self._applied = ClusterImage()
        self._registries: list[FollowedAcls | FollowedQuotas] = []
        self._logged_values: set[str] = set()

    # --- start and end ---

    async def open(self, logs: LogManager, undo: ExitStack) -> ClusterImage:
        undo.callback(self.member.stop)
        await self.member.connect(logs)
        lock_ids, flushes = logs.lock_ids(self._boot_id), self._context.config.is_durable
        self._incarnation = Incarnation(logs.dirs, self._boot_id, lock_ids, flushes=flushes)
        self._applied = self.member.image
        self._log_unusable_values(self._applied)
        return self._applied

    def stray_check(self) -> IsStray:
        return stray_check_at_start(self._applied, self._context.node_id)

    async def load_logs(self, load: Callable[[], None]) -> None:
        """In a thread, because the metadata is followed during a long recovery."""
        previous = self.member.registrations.get(self._context.node_id)
        self._incarnation.keep(NO_STAMP if previous is None else stamp_in(previous.id))
        await asyncio.to_thread(load)

    def attach(self, reconfigure: Reconfigure) -> None:
        context = self._context
        self._reconfigure = reconfigure
        self._other_brokers = self.attach_replication(self)
        context.topics = KraftTopics(context, self.member)
        context.producer_ids = ProducerIds(self._claim_producer_ids)

    async def load_registries(self, rules: AccessRules | None, quotas: ClientQuotas) -> Registries:
        acls, quota_registry = None if rules is None else FollowedAcls(rules), FollowedQuotas(quotas)
        self._registries = [quota_registry] if acls is None else [quota_registry, acls]
        self._apply_kept(self._applied)
        return Registries(acls, FollowedUsers(lambda: self.member.image), quota_registry)

    async def join(self, accept_connections: Callable[[], None]) -> None:
        member, logs = self.member, self._context.replicas.logs
        await member.register(logs, self._incarnation)
        async with member.applying:
            check_strays(logs.refused, member.image, logs.node_id)
            deleted_ids = member.observer.follower.replay.deleted_topic_ids(member.image)
            logs.delete_strays(deleted_ids, now_ms=self._context.clock.now_ms())
            logs.set_aside_strays()
            if member.has_uncompared_logs:
                self._rebooted_logs.begin()
            await self._apply(None)
            member.apply = self._apply
        # The controller elects this broker when it is unfenced, but only for replicas in a directory that it knows.
        await member.wait_until(lambda: self._directories.is_reported)
        member.lifecycle.unfence()
        await member.wait_until(lambda: self._context.node_id in self._applied.brokers)
        accept_connections()

    async def hand_over(self) -> None:
        if self._context.config.controlled_shutdown_enable and not self.member.has_failed:
            await self.member.lifecycle.shut_down()
        self._fetchers.stop()
        self._full_disks.close()
        self.member.stop()

    async def leave(self) -> None:
        await self.member.wait_stopped()

    # --- images ---

    async def _apply(self, changed: Collection[TopicPartition] | None) -> None:
        """Makes the image of the member take effect. `changed` is None if any partition may have changed."""
        context, before, image = self._context, self._applied, self.member.image
        if image.kept is not before.kept:
            self._apply_kept(image)
        if image.configs is not before.configs:
            self._log_unusable_values(image)
            apply_configs(before, image, context.replicas, context.effects, lambda: context.config, self._reconfigure)
            self._report_offline()
        keys = set(all_partitions(context, image)) if changed is None else changed
        await apply_partitions(context, before, image, keys, self._rebooted_logs, self._directories.check)
        await sync_replica_directories(context)
        if image.topic_names is not before.topic_names:
            self._apply_deletions(before, image)
        self._applied = image
        context.effects.end_turn()

    async def _lead_compared(self, keys: Collection[TopicPartition]) -> None:
        async with self.member.applying:
            if keys and not self.member.is_stopping:
                await self._apply(keys)

    def _on_logs_compared(self) -> None:
        self._context.loop.run_in_executor(self._context.cold_reads, self._incarnation.confirm_comparison)

    def _apply_deletions(self, before: ClusterImage, image: ClusterImage) -> None:
        """Each broker marks the archives, because the controller deletes a topic even if all its replicas are down."""
        deleted = {topic_id: name for topic_id, name in before.topic_names.items() if topic_id not in image.topic_names}
        if deleted:
            self._context.groups.on_topics_deleted(list(deleted.values()))
        for topic_id, name in deleted.items():
            if self._context.tiering is not None and may_have_archive(before.topic_config(name)):
                self._context.tiering.on_topic_deleted(name, topic_id)

    def _apply_kept(self, image: ClusterImage) -> None:
        """Registrations, ACLs, users and quotas."""
        context, alive = self._context, self._context.replicas.alive
        for registry in self._registries:
            registry.update(image)
        context.on_users_changed()
        assert alive is not None
        active = {id for id, each in self.member.registrations.items() if each.is_active}
        has_lost_broker = not active >= alive
        alive.clear()
        alive.update(active)
        self._other_brokers.on_brokers_failed(
            {id for id, broker in self._applied.brokers.items() if image.brokers.get(id) != broker}
        )
        if has_lost_broker:
            # A failed follower that was about to join an ISR no longer holds back the high watermark.
            for partition in list(context.replicas):
                if partition.leader is not None:
                    context.effects.deliver(partition.leader.advance_high_watermark())

    def _log_unusable_values(self, image: ClusterImage) -> None:
        """The controller stores values that kstore would have refused, for Kafka's brokers."""
        config = self._context.config
        faults = unusable_values(image, config.node_id)
        found = {f"a value in the metadata log has no effect: {fault}" for fault in faults}
        stored, own = image.configs.get((BROKER_RESOURCE, ""), {}).get(MIN_ISR), config.static.get(MIN_ISR)
        if stored is not None and own is not None and stored != str(own):
            found.add(f"{MIN_ISR}={own} in the file has no effect, because the cluster has {stored}")
        for text in sorted(found - self._logged_values):
            log.warning("%.350s", text)
        self._logged_values = found

    # --- effects of the replica layer ---

    def start_fetching(self, topic_partition: TopicPartition, leader_id: int) -> None:
        self._fetchers.add(topic_partition, leader_id)

    def stop_fetching(self, topic_partition: TopicPartition) -> None:
        self._fetchers.remove(topic_partition)

    def propose_isr(self, proposal: IsrProposed) -> None:
        self._alter_partitions.add(proposal)

    # --- events ---

    async def on_space_checked(self, *, has_space_again: bool) -> None:
        self._directories.check_full_disks()
        if has_space_again and (missing := self._context.replicas.without_log):
            async with self.member.applying:
                if not self.member.is_stopping:
                    await self._apply([TopicPartition(*key) for key in missing])

    def on_log_dir_failure(self) -> None:
        super().on_log_dir_failure()
        self.member.lifecycle.beat_now()
        self._report_offline()

    def _report_offline(self) -> None:
        for key in self._context.replicas.offline:
            self._directories.check(TopicPartition(*key))

    def on_log_moved(self, key: TopicPartition) -> None:
        self._directories.check(key)

    # --- a hung disk ---

    def hand_over_stalled(self) -> None:
        super().hand_over_stalled()
        self._directories.check_full_disks()

    async def leave_stalled(self, confirm: Callable[[], bool]) -> bool:
        return await self.member.lifecycle.fence_from_other_thread(confirm)

    def has_timed_out(self, blocked_ms: int) -> bool:
        return blocked_ms >= int(self._context.config.value("broker.session.timeout.ms"))

    def on_left(self) -> None:
        self.member.lifecycle.beat_now()

    async def prepare_return(self) -> bool:
        """The replicas have given up their old roles when the image with the fence has taken effect."""
        return self._context.node_id not in self._applied.brokers

    def on_returned(self) -> None:
        self.member.lifecycle.beat_now()

    # --- requests ---

    @property
    def may_lead(self) -> bool:
        return not self._context.hung_disks.is_leaving

    @property
    def has_lease(self) -> bool:
        return self.may_lead and self.member.observer.was_complete_within(self._lease_s)

    @property
    def apis(self) -> Apis:
        """A forwarded request has only the versions that the controller has too."""
        apis = {key: api for key, api in APIS.items() if key not in FORWARDED}
        for offered in self.member.quorum.versions.api_keys:
            if (key := offered.api_key) in FORWARDED:
                _, lowest, highest = APIS.get(key, ("", offered.min_version, offered.max_version))
                apis[key] = Served(FORWARDED[key], max(lowest, offered.min_version), min(highest, offered.max_version))
        return apis

    @property
    def is_controller(self) -> bool:
        return False

    @property
    def controller_id(self) -> int:
        """Any live broker, because each forwards admin requests to the controller (KRaftMetadataCache)."""
        node_id, brokers = self._context.node_id, self.live_brokers
        return node_id if node_id in brokers else min(brokers, default=-1)

    @property
    def fenced_brokers(self) -> Collection[BrokerImage]:
        return [each.broker for each in self.member.registrations.values() if each.is_fenced]

    @property
    def liveness(self) -> object:
        return super().liveness, dict(self.member.registrations)

    def offline_replicas(self, partition: PartitionImage) -> list[int]:
        known = self.member.registrations
        return [
            id for id in partition.replicas if id not in known or not known[id].is_online(partition.directory_of(id))
        ]

    def features(self) -> Features:
        """All finalized features are listed, because the Java producer takes those of one broker for all."""
        image = self.member.image
        levels = {**image.features, KRAFT_VERSION: self.member.observer.follower.replay.kraft_version}
        return Features(SUPPORTED, {name: level for name, level in levels.items() if level}, image.offset)

    @property
    def consumer_protocol_switch(self) -> str | None:
        return (
            None if self.member.image.features.get(GROUP_VERSION) else f"the feature {GROUP_VERSION}=1 in the cluster"
        )

    @property
    def may_share_with_kafka(self) -> bool:
        return True

    @property
    def share_version(self) -> int:
        return self.member.image.features.get(SHARE_VERSION, 0)

    async def _claim_producer_ids(self) -> int:
        """Raises an error after which the producer asks again."""
        request = AllocateProducerIdsRequest(broker_id=self._context.node_id, broker_epoch=self.member.broker_epoch)
        try:
            response = await self.member.ask_controller(request, 0, timeout_ms=PRODUCER_IDS_TIMEOUT_MS)
        except BrokerUnreachableError as error:
            raise CoordinatorLoadInProgressError(f"no producer ids from the controller: {error}") from None
        if response.error_code:
            raise CoordinatorLoadInProgressError(
                f"no producer ids from the controller: {error_name(response.error_code)}"
            )
        return response.producer_id_start

    async def elect_leaders(self, election_type: int, keys: Collection[TopicPartition] | None) -> Results:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def reassign(self, targets: Targets, *, keeps_counts: bool = False) -> Results:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def reassignments(self) -> Mapping[TopicPartition, PartitionImage]:
        raise NotControllerError(ONLY_CONTROLLERS)

    @property
    def hears_controller(self) -> bool:
        return self.member.lifecycle.has_controller

    @property
    def has_current_settings(self) -> bool:
        return self.member.observer.is_current

    def has_controller(self) -> bool:
        return self.member.lifecycle.has_controller and self.member.observer.is_current

    def lost_control_contacts(self) -> Iterator[LostContact]:
        member = self.member
        steady = (member.lifecycle.contact, member.observer.contact, self._alter_partitions.contact)
        for contact in (*steady, *member.contacts.values()):
            yield from contact.losses()

    def status(self) -> Status:
        image = self.member.image
        reassigning = {
            each.topic_partition
            for each in self._context.replicas
            if (state := image.partition(each.topic_partition)) and (state.adding_replicas or state.removing_replicas)
        }
        is_first = self._context.node_id == min(image.brokers, default=None)
        return (
            super()
            .status()
            ._replace(
                reassigning=reassigning,
                metadata_offset=self._applied.offset,
                reports_for_controller=is_first and self.member.lifecycle.has_controller,
            )
        )


def member_of(context: Context) -> KraftMember:
    """For the handlers of this back end."""
    assert isinstance(context.backend, KraftBackend)
    return context.backend.member
