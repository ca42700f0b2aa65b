"""The back end of a cluster with ZooKeeper: it connects the parts of `ClusterMember` with the broker."""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from functools import cached_property
from typing import TYPE_CHECKING

from kstore.cluster.access.rules import AccessRules
from kstore.cluster.image import ClusterImage, PartitionImage
from kstore.cluster.zk import stalled
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.open_znodes import find_open_znode, refuse_open_secrets
from kstore.cluster.zk.session import ZkSession
from kstore.errors import SessionLostError
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition
from kstore.protocol.api_keys import Api
from kstore.server.apis import APIS, CLUSTER_APIS, KRAFT_APIS, SHARE_APIS, Apis
from kstore.server.backends.in_cluster import ClusterBackend
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from kstore.server.backends.zookeeper.cluster_topics import ClusterTopics
from kstore.server.backends.zookeeper.controller_contact import ASK_MS, ControllerContact
from kstore.server.backends.zookeeper.registries.access import ZooKeeperAcls, ZooKeeperUsers
from kstore.server.backends.zookeeper.registries.quotas import ZooKeeperQuotas
from kstore.server.backends.zookeeper.stamp_keeper import LAST_STAMP_S, RAISE_MS
from kstore.server.config.server_config import GROUP_PROTOCOLS
from kstore.server.context import Context
from kstore.server.metadata.backend import Dispatch, Periodic, Reconfigure, Registries, Results, Status, Targets
from kstore.server.metadata.contact import LostContact
from kstore.server.metadata.dialect import ZOOKEEPER
from kstore.server.metadata.producer_ids import ProducerIds
from kstore.server.quotas.client_quotas import ClientQuotas

if TYPE_CHECKING:
    from kazoo.client import KazooClient

log = logging.getLogger(__name__)


class ZooKeeperBackend(ClusterBackend):
    """It loads all logs without a check for strays. `leftover_logs.py` decides on them later."""

    may_have_eligible_replicas = False

    def __init__(self, context: Context, *, boot_id: str | None, zookeeper: KazooClient | None) -> None:
        self.member = ClusterMember(context, context.config, boot_id=boot_id, zookeeper=zookeeper)
        super().__init__(context, self.member, self.member.fetchers)
        self._controller_contact = ControllerContact(context, self.member)
        # Off by default, because a broker of Kafka 3.9 can take none of their roles.
        self._has_share_groups = "share" in context.config.value(GROUP_PROTOCOLS)
        self.dialect = ZOOKEEPER._replace(has_group_configs=self._has_share_groups)

    # --- start and end ---

    async def open(self, logs: LogManager, undo: ExitStack) -> ClusterImage:
        undo.callback(self.member.session.give_up)
        await self.member.connect(logs)
        return self.member.image

    def attach(self, reconfigure: Reconfigure) -> None:
        context, member = self._context, self.member
        member.controller_request_handler.on_brokers_failed = self.attach_replication(member).on_brokers_failed
        member.controller_request_handler.on_topics_deleted = context.groups.on_topics_deleted
        member.config_listener.reconfigure_broker = reconfigure
        context.topics = ClusterTopics(context, member, member.controller.api, member.config_listener)
        context.producer_ids = ProducerIds(member.claim_producer_ids)

    async def load_registries(self, rules: AccessRules | None, quotas: ClientQuotas) -> Registries:
        context, session, on_connected = self._context, self.member.session, self.member.on_connected
        acls = None
        if rules is not None:
            acls = ZooKeeperAcls(session, rules, context.clock, context.start_task)
            await session.with_retries(acls.start)
            on_connected.append(acls.update_soon)
        users = ZooKeeperUsers(session, context.clock, context.start_task, lambda: context.on_users_changed())
        if any(protocol.startswith("SASL") for protocol in context.config.protocols.values()):
            await session.with_retries(users.update)
            on_connected.append(users.update_soon)
        if context.config.zookeeper_security.set_acl:
            await session.with_retries(lambda: refuse_open_secrets(session))
            context.start_task(_warn_of_open_znodes(session))
        quota_registry = ZooKeeperQuotas(session, quotas, context.clock, context.start_task)
        await session.with_retries(quota_registry.update)
        on_connected.append(quota_registry.update_soon)
        return Registries(acls, users, quota_registry)

    def guard(self, dispatch: Dispatch) -> Dispatch:
        return self.member.first_metadata.before(dispatch)

    async def load_logs(self, load: Callable[[], None]) -> None:
        self.member.incarnation.keep(await self.member.session.with_retries(self.member.stamps.read))
        load()
        self.member.config_listener.on_logs_loaded()

    async def join(self, accept_connections: Callable[[], None]) -> None:
        """Registers before it accepts connections. Requests of the controller for an earlier registration, which may
        still exist, must not reach this broker, because its logs may have lost records since."""
        await self.member.session.with_retries(self.member.register)
        await self.member.session.with_retries(lambda: self.member.stamps.publish(self.member.incarnation.stamp))
        accept_connections()
        await self.member.session.with_retries(self.member.join)

    async def hand_over(self) -> None:
        await self.member.controlled_shutdown()
        await self.member.finish_controller()
        self.member.stop()

    async def leave(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_STAMP_S):
                await self.member.raise_stamp()
        await self.member.close()

    # --- events ---

    def periodic_tasks(self) -> Iterable[Periodic]:
        yield from super().periodic_tasks()
        yield ASK_MS, self._controller_contact.ask
        yield RAISE_MS, self.member.raise_stamp

    async def on_space_checked(self, *, has_space_again: bool) -> None:
        self.member.full_disk_handover.check(has_space_again=has_space_again)

    def on_log_dir_failure(self) -> None:
        self.member.on_log_dir_failure()
        super().on_log_dir_failure()

    # --- a hung disk ---

    def hand_over_stalled(self) -> None:
        super().hand_over_stalled()
        self.member.full_disk_handover.check(has_space_again=False)

    async def leave_stalled(self, confirm: Callable[[], bool]) -> bool:
        session = self.member.session.for_loop(asyncio.get_running_loop())
        return await stalled.leave(session, self._context.node_id, confirm)

    def on_left(self) -> None:
        self.member.on_unregistered("a disk hangs")

    async def read_states(self, topics: Collection[str]) -> ClusterImage:
        cluster_znodes = ClusterZnodes(self.member.session.for_loop(asyncio.get_running_loop()))
        return ClusterImage(topics=await cluster_znodes.topics(sorted(topics)))

    async def prepare_return(self) -> bool:
        return await stalled.prepare_return(self.member.session, self._context.node_id)

    def on_returned(self) -> None:
        self.on_left()  # A registration that was in flight may have ended since.
        self._context.start_task(self.member.rejoin())

    # --- requests ---

    @cached_property
    def apis(self) -> Apis:
        features = APIS[Api.UPDATE_FEATURES]._replace(handler="backends.zookeeper.handlers.update_features")
        own = {**CLUSTER_APIS, Api.UPDATE_FEATURES: features}
        absent = KRAFT_APIS.union(() if self._has_share_groups else SHARE_APIS)
        return {key: api for key, api in APIS.items() if key not in absent} | own

    @property
    def share_version(self) -> int:
        return super().share_version if self._has_share_groups else 0

    @property
    def may_lead(self) -> bool:
        return self.member.is_confirmed and not self._context.hung_disks.is_leaving

    @property
    def has_lease(self) -> bool:
        session_s = self._context.config.zookeeper_session_timeout_ms / 1000
        return self.may_lead and self.member.config_listener.was_updated_within(session_s)

    @property
    def is_controller(self) -> bool:
        return self.member.controller.is_active

    @property
    def controller_id(self) -> int:
        return self.member.image.controller_id

    async def elect_leaders(self, election_type: int, keys: Collection[TopicPartition] | None) -> Results:
        return await self.member.controller.api.elect_leaders(election_type, keys)

    async def reassign(self, targets: Targets, *, keeps_counts: bool = False) -> Results:
        return await self.member.controller.api.reassign(targets, keeps_counts=keeps_counts)

    async def reassignments(self) -> Mapping[TopicPartition, PartitionImage]:
        return await self.member.controller.api.reassignments()

    @property
    def has_metadata(self) -> bool:
        return self.member.first_metadata.has_arrived and self.member.is_registered

    @property
    def has_current_settings(self) -> bool:
        return self.member.config_listener.is_current

    def waiting_deletions(self) -> Mapping[str, str]:
        awaited = self.member.controller.api.awaited_by_deletions()
        return {
            topic: f"its deletion waits for broker{'s' * (len(ids) > 1)} {', '.join(map(str, ids))}"
            for topic, ids in awaited.items()
        }

    def has_controller(self) -> bool:
        return self.may_lead and self.member.session.is_connected

    def lost_control_contacts(self) -> Iterator[LostContact]:
        yield from self._controller_contact.losses()
        yield from self.member.alter_partitions.contact.losses()
        yield from self.member.controller.executor.lost_contacts()

    def status(self) -> Status:
        member = self.member
        return (
            super()
            .status()
            ._replace(
                reassigning=member.controller_request_handler.reassigning,
                controller_image=member.controller.api.image,
                zookeeper_session=member.session,
            )
        )


def member_of(context: Context) -> ClusterMember:
    """For the handlers of this back end."""
    assert isinstance(context.backend, ZooKeeperBackend)
    return context.backend.member


async def _warn_of_open_znodes(session: ZkSession) -> None:
    """Runs beside the start, because it reads some znodes for each topic, user and ACL."""
    try:
        path = await find_open_znode(session)
    except SessionLostError as error:
        if not session.is_closed:
            log.warning("the ACLs of the znodes were not checked: %s", error)
        return
    if path is not None:
        log.warning(
            "zookeeper.set.acl protects only new znodes, and %r is open to every client of ZooKeeper. When all brokers"
            " have that key, run: kstore cluster close-zookeeper --server-config FILE",
            path,
        )
