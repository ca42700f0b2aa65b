"""This broker as a member of a cluster: its registration in ZooKeeper, and its requests to other brokers.

The parts of a member are here too: the controller, the fetchers, and the handler of the controller's requests.
"""

import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.system import calls
from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import BROKER_RESOURCE, BrokerEndpoint, BrokerImage, ClusterImage, PartitionImage
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.cluster.tiered import tiered_topics
from kstore.cluster.zk.admin_znodes import AdminZnodes
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.configs import ConfigZnodes
from kstore.cluster.zk.connection.client import sasl_options_of
from kstore.cluster.zk.session import CONNECTED, LOST, NO_CLUSTER, SUSPENDED, ZkSession
from kstore.cluster.zk.znodes import LOG_DIR_EVENT_PREFIX, TopicAssignment, log_dir_event_json
from kstore.errors import (
    BrokerUnreachableError,
    ConfigError,
    CorruptMetadataError,
    SessionLostError,
)
from kstore.log.dirs.contents import has_partition
from kstore.log.dirs.incarnation import NO_EPOCH, Incarnation
from kstore.log.dirs.manager import LogManager
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.model import TopicPartition
from kstore.protocol.schema import Message, RequestMessage
from kstore.replica.effects import IsrProposed
from kstore.server.backends.zookeeper.config_listener import ConfigListener
from kstore.server.backends.zookeeper.controlled_shutdown import ControlledShutdown
from kstore.server.backends.zookeeper.controller.controller_election import ControllerElection
from kstore.server.backends.zookeeper.controller_request_handler import ControllerRequestHandler
from kstore.server.backends.zookeeper.dead_brokers import outlast_dead_brokers
from kstore.server.backends.zookeeper.first_metadata import FirstMetadata
from kstore.server.backends.zookeeper.full_disk_handover import FullDiskHandover
from kstore.server.backends.zookeeper.leftover_logs import set_aside_at_startup
from kstore.server.backends.zookeeper.only_replicas import keep_lost_replicas_offline
from kstore.server.backends.zookeeper.peer_check import check_peers
from kstore.server.backends.zookeeper.stamp_keeper import StampKeeper
from kstore.server.config.control_plane import control_plane_endpoint, inter_broker_endpoint
from kstore.server.config.server_config import ServerConfig
from kstore.server.config.stored_passwords import with_new_secret
from kstore.server.metadata.lost_logs import is_missing, judge_data, log_lost_replicas, lost_logs
from kstore.server.metadata.tiered_refusals import refuse_tiered
from kstore.server.replication.alter_partition_manager import AlterPartitionManager
from kstore.server.replication.peers import client_to
from kstore.server.replication.replica_fetchers import ReplicaFetchers

if TYPE_CHECKING:
    from kazoo.client import KazooClient

    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

REGISTER_RETRY_S = 0.5


class ControllerAddress(NamedTuple):
    broker_id: int
    host: str
    port: int


class ClusterMember:
    incarnation: Incarnation

    def __init__(
        self,
        context: CoreContext,
        config: ServerConfig,
        *,
        boot_id: str | None = None,
        zookeeper: KazooClient | None = None,
    ) -> None:
        assert config.zookeeper_connect is not None
        self._boot_id = boot_id or calls.boot_id()
        # Id of the data on the disks: it changes when unflushed records may have been lost.
        self._incarnation_id = ""
        # Ids of the locks of the log directories, which no other process has while this one lives.
        self._lock_ids: list[str] = []
        self._context = context
        self._config = config
        self.image = ClusterImage()
        self.broker_epoch = -1
        self.is_stopping = False
        self._is_handing_over = False
        self.is_registered = False
        # True after the first LeaderAndIsr for the current registration. Until then another broker may lead the
        # partitions that this one led before its session expired (rule session-expiry).
        self.is_confirmed = False
        self._is_connected = False
        # Called after each new connection to ZooKeeper.
        self.on_connected: list[Callable[[], None]] = []
        # Connections to controllers.
        self._clients: dict[ControllerAddress, BrokerClient] = {}
        self.session = ZkSession(
            config.zookeeper_connect,
            loop=context.loop,
            timeout_ms=config.zookeeper_session_timeout_ms,
            connection_timeout_ms=config.zookeeper_connection_timeout_ms,
            changed=self._on_session_state,
            security=config.zookeeper_security,
            client=zookeeper,
        )
        self.cluster_znodes = ClusterZnodes(self.session)
        self.configs = ConfigZnodes(self.session)
        self.stamps = StampKeeper(context, self.session)
        self.admin_znodes = AdminZnodes(self.session)
        self.controller = ControllerElection(context, self)
        self.first_metadata = FirstMetadata(context.loop, lambda: context.effects.end_turn())
        self.controller_request_handler = ControllerRequestHandler(context, self)
        self.config_listener = ConfigListener(context, self, self.controller.watches.on_configs_changed)
        self.fetchers = ReplicaFetchers(context, self)
        self.full_disk_handover = FullDiskHandover(context, self, self.session)
        self.alter_partitions = AlterPartitionManager(context, self)

    # --- registration ---

    async def connect(self, logs: LogManager) -> None:
        """Reads the metadata that loading the logs needs. Raises ConfigError, CorruptMetadataError."""
        refuse_standalone(self._config, [live.path for live in logs.live_dirs])
        await self.session.start(makes_chroot=not logs.cluster_id)
        cluster_id = await self.session.with_retries(lambda: self._find_cluster_id(logs))
        await self.session.with_retries(self.cluster_znodes.prepare)
        logs.set_owner(cluster_id, await self.session.with_retries(lambda: self._find_broker_id(logs)))
        lock_ids = logs.lock_ids(self._boot_id)
        self._lock_ids = list(lock_ids.values())
        self.incarnation = Incarnation(logs.dirs, self._boot_id, lock_ids, flushes=self._config.is_durable)
        if self._config.value("password.encoder.old.secret"):
            await self.session.with_retries(lambda: self._encrypt_with_new_secret(logs.node_id))
        await self.session.with_retries(lambda: self.config_listener.read_all(logs.node_id))
        if tiered := tiered_topics(self.image):
            topics = await self.session.with_retries(lambda: self.cluster_znodes.topics(tiered))
            refuse_tiered(self._config, self.image._replace(topics=topics), logs.node_id)

    async def _find_cluster_id(self, logs: LogManager) -> str:
        """Writes nothing into the ZooKeeper of another cluster, or into an empty one that awaits its backup."""
        found = await (self.cluster_znodes.stored_cluster_id() if logs.cluster_id else self.cluster_znodes.cluster_id())
        if found is None or logs.cluster_id not in (None, "", found):
            raise ConfigError(
                f"{logs.live_dirs[0].path} belongs to cluster {logs.cluster_id}, and zookeeper.connect leads to"
                f" {found or NO_CLUSTER}"
            )
        self.session.belongs_to(found)
        return found

    async def _encrypt_with_new_secret(self, broker_id: int) -> None:
        resource = (BROKER_RESOURCE, str(broker_id))
        while True:
            stored = (await self.configs.read([resource]))[resource]
            configs = with_new_secret(stored.configs, self._config)
            if configs == stored.configs or await self.configs.write(resource, configs, stored.version):
                return

    async def _find_broker_id(self, logs: LogManager) -> int:
        """The id from the configuration or the log directories, else a new one (KafkaServer.getOrGenerateBrokerId)."""
        config = self._config
        if logs.node_id >= 0:
            return logs.node_id
        if not config.broker_id_generation_enable:
            raise ConfigError("broker.id: none is given, and broker.id.generation.enable is false")
        broker_id = await self.cluster_znodes.generate_broker_id(config.reserved_broker_max_id)
        log.info("generated a broker id, broker=%d", broker_id)
        return broker_id

    async def register(self) -> None:
        """Registers the broker. The controller may send requests from then on. Raises ConfigError."""
        logs = self._context.replicas.logs
        brokers = await self.cluster_znodes.brokers()
        await check_peers(brokers.values(), self._context.config, partial(client_to, self._context))
        all_names = set(await self.cluster_znodes.topic_names())
        names = sorted(all_names - set(await self.cluster_znodes.topics_to_delete()))
        self.first_metadata.has_topics = bool(names)
        assignments = await self.cluster_znodes.assignments(names)
        lost = await self._lost_logs(logs, assignments)
        log_lost_replicas(logs, lost)
        keep_lost_replicas_offline(logs, lost, assignments, self.image)
        claim = judge_data(self.incarnation, logs, lost)
        self._incarnation_id = claim.incarnation
        await self._register(has_rebooted=any(each.may_have_lost_pages for each in logs.dirs))
        self.incarnation.confirm(claim, NO_EPOCH)
        logs.write_owner(self._context.cluster_id, logs.node_id, version=0)
        logs.set_aside_strays()
        set_aside_at_startup(self._context, all_names, assignments)

    async def _lost_logs(
        self, logs: LogManager, assignments: dict[str, TopicAssignment]
    ) -> dict[TopicPartition, PartitionImage]:
        """Reads the states only of topics with a missing log, because a cluster may have many partitions."""
        incomplete = {
            name
            for name, assignment in assignments.items()
            for index, replicas in assignment.partitions.items()
            if logs.node_id in replicas and is_missing(logs, TopicPartition(name, index))
        }
        if not incomplete:
            return {}
        topics = await self.cluster_znodes.topics(sorted(incomplete))
        return {key: topics[key.topic].partitions[key.partition] for key in lost_logs(logs, topics.values())}

    async def join(self) -> None:
        """Watches the cluster, and becomes the controller if there is none. The broker has to be registered."""
        await self.config_listener.update()
        await self.controller.check()

    async def _register(self, *, has_rebooted: bool = False) -> None:
        endpoints = [
            BrokerEndpoint(each.listener, each.host, each.port, self._config.protocols[each.listener])
            for each in self._context.advertised.values()
        ]
        # Retry for two session timeouts, because the znode of a process whose death cannot be proven, for example
        # after a reboot, stays until its session expires.
        loop = self._context.loop
        deadline = loop.time() + 2 * self._config.zookeeper_session_timeout_ms / 1000
        while True:
            if has_rebooted:
                await outlast_dead_brokers(self._context, self.cluster_znodes)
            expirations = self.session.expirations
            try:
                epoch = await self.cluster_znodes.register(
                    self._context.node_id,
                    endpoints,
                    rack=self._config.broker_rack,
                    incarnation=self._incarnation_id,
                    lock_ids=self._lock_ids,
                    now_ms=self._context.clock.now_ms(),
                )
            except ConfigError as error:
                if loop.time() > deadline:
                    raise
                log.warning("registration failed, retrying: %s", error)
                await sleep(REGISTER_RETRY_S)
            else:
                if self.session.expirations != expirations:
                    # The registration expired with its session, and the next session has none.
                    raise SessionLostError("the ZooKeeper session expired during the registration")
                self.broker_epoch, self.is_registered = epoch, True
                log.info("registered, broker=%d broker_epoch=%d", self._context.node_id, self.broker_epoch)
                return

    async def controlled_shutdown(self) -> None:
        self.full_disk_handover.stop()
        if self._config.controlled_shutdown_enable and not self.is_out:
            self._is_handing_over = True
            await ControlledShutdown(self._context, self, lambda: self._is_connected).run()

    async def finish_controller(self) -> None:
        """Waits until the other brokers have the requests of this controller."""
        if self._is_connected:
            await self.controller.finish()

    def stop(self) -> None:
        """Stops fetching and closes the connections to other brokers."""
        self.is_stopping = True
        self.fetchers.stop()
        self.controller.stop()
        for client in self._clients.values():
            client.close()
        self._clients.clear()

    async def raise_stamp(self) -> None:
        if self.is_registered and self._is_connected:
            await self.stamps.raise_if_changed()

    async def outdate_snapshots(self) -> None:
        while not self.is_stopping:
            if self.is_registered and self._is_connected and await self.stamps.raise_now():
                return
            await sleep(REGISTER_RETRY_S)

    async def close(self) -> None:
        """Closes the session, and with it the registration."""
        await self.session.close()

    # --- ZooKeeper session ---

    def _on_session_state(self, state: str) -> None:
        log.info("ZooKeeper session: %s", state)
        self._is_connected = state == CONNECTED
        if state == SUSPENDED or self.is_stopping:
            return
        if state == LOST:
            self.on_unregistered("the ZooKeeper session has expired")
        elif state == CONNECTED and self._context.loop.is_running():
            self._context.start_task(self.rejoin())
            for callback in self.on_connected:
                callback()

    def on_unregistered(self, reason: str) -> None:
        self.is_registered = self.is_confirmed = False
        self.controller.resign(reason)

    @property
    def is_out(self) -> bool:
        """True while the broker stays out of the cluster because of a hung disk (rule hang-leave)."""
        return self._context.hung_disks.has_left

    async def rejoin(self) -> None:
        """Sets watches again, and registers again if the session had expired (rule session-expiry)."""
        if self.broker_epoch < 0:
            return  # the first connection
        while self._is_connected and not self.is_stopping:
            try:
                if not self.is_registered:
                    await self._register_again()
                await self.config_listener.update()
                await self.controller.check(reconnected=True)
            except (SessionLostError, CorruptMetadataError) as error:
                # Retry here, because no other event would register this broker while the connection lasts.
                log.warning("rejoining the cluster failed, retrying: %s", error)
                await sleep(REGISTER_RETRY_S)
            else:
                return

    async def _register_again(self) -> None:
        """Registers the broker in a new session.

        Retries until it succeeds: another broker may have the id or the address for a while. Raises SessionLostError.
        """
        while not (self.is_registered or self.is_stopping or self.is_out):
            try:
                await self._register()
            except ConfigError as error:
                log.error("registration failed, retrying: %s", error)
                await sleep(REGISTER_RETRY_S)

    # --- other brokers ---

    def endpoint_of(self, broker_id: int) -> BrokerEndpoint:
        """The address of a broker. Raises BrokerUnreachableError if it is not known to be alive."""
        return self._find_endpoint(broker_id, inter_broker_endpoint)

    def _find_endpoint(
        self, broker_id: int, find: Callable[[ServerConfig, BrokerImage], BrokerEndpoint | None]
    ) -> BrokerEndpoint:
        broker = self.image.brokers.get(broker_id)
        endpoint = None if broker is None else find(self._config, broker)
        if endpoint is None:
            raise BrokerUnreachableError(f"broker {broker_id} is not alive, according to the controller")
        return endpoint

    async def ask_controller[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, *, timeout_ms: int
    ) -> ResponseType:
        """Sends a request to the controller and returns its response. Raises BrokerUnreachableError."""
        controller_id = self.controller.known_id
        if controller_id is None:
            controller_id = self.image.controller_id
        endpoint = self._find_endpoint(controller_id, control_plane_endpoint)
        key = ControllerAddress(controller_id, endpoint.host, endpoint.port)
        client = self._clients.get(key)
        if client is None:
            name = f"broker-{self._context.node_id}-to-controller"
            client = self._clients[key] = client_to(self._context, controller_id, endpoint, name)
        return await client.ask(request, version, timeout_ms=timeout_ms)

    def on_controller_changed(self, controller_id: int) -> None:
        """Closes the connections to earlier controllers, because they may be paused, and their responses no longer
        count."""
        for key in [key for key in self._clients if key.broker_id != controller_id]:
            self._clients.pop(key).close()

    async def claim_producer_ids(self) -> int:
        """The first id of a new block, directly from ZooKeeper, as the controller would do it. Raises KafkaError."""
        async with zookeeper_call():
            return await self.cluster_znodes.claim_producer_ids(
                self._context.node_id, now_ms=self._context.clock.now_ms()
            )

    async def deleted_partitions(self, partitions: Collection[TopicPartition]) -> set[TopicPartition]:
        """The partitions that do not exist, according to ZooKeeper, because this broker may not know a new topic yet.

        The znodes of a deleted topic stay while one of its replicas is down. Raises SessionLostError.
        """
        cluster_znodes, known = self.cluster_znodes, self.image.topics
        names = {key.topic for key in partitions}
        # A deletion counts when the controller has removed the topic from the metadata, because it may refuse it.
        if known and not names <= known.keys():
            names -= set(await cluster_znodes.topics_to_delete()) - known.keys()
        topics = await cluster_znodes.topics(sorted(names))
        existing = {TopicPartition(topic.name, index) for topic in topics.values() for index in topic.partitions}
        return set(partitions) - existing

    # --- effects of the replica layer ---

    def start_fetching(self, topic_partition: TopicPartition, leader_id: int) -> None:
        if self._is_handing_over:
            # Do not fetch, or the new leader would wait for this broker to join the ISR again.
            self.fetchers.remove(topic_partition)
        else:
            self.fetchers.add(topic_partition, leader_id)

    def stop_fetching(self, topic_partition: TopicPartition) -> None:
        self.fetchers.remove(topic_partition)

    def propose_isr(self, proposal: IsrProposed) -> None:
        self.alter_partitions.add(proposal)

    def on_log_dir_failure(self) -> None:
        """Notifies the controller, and retries until ZooKeeper has the event."""

        async def notify() -> None:
            while not self.is_stopping:
                try:
                    await self.session.create(
                        LOG_DIR_EVENT_PREFIX, log_dir_event_json(self._context.node_id), sequential=True
                    )
                except SessionLostError as error:
                    log.warning("log directory failure not reported to the controller yet: %s", error)
                    await sleep(REGISTER_RETRY_S)
                else:
                    return

        self._context.start_task(notify())


def check_member(config: ServerConfig, paths: list[str]) -> None:
    """The steps of the start that need no ZooKeeper. Raises ConfigError."""
    sasl_options_of(config.zookeeper_security.login)
    refuse_standalone(config, paths)


def refuse_standalone(config: ServerConfig, paths: list[str]) -> None:
    """Raises ConfigError for the directories of a standalone broker, also while it is joining a cluster."""
    command = "`kstore cluster join --server-config FILE`"
    for path in paths:
        found = read_meta_properties(path)
        if found is not None and found.version != 0:
            raise ConfigError(
                f"{path} contains the metadata of its own topics (meta.properties version {found.version}). To turn"
                f" this standalone broker into the first broker of a cluster, run {command}. For a further broker, name"
                " an empty directory in log.dirs"
            )
    for path in (*paths, config.metadata_dir):
        if has_partition(path, METADATA_PARTITION):
            raise ConfigError(f"{path} still contains {METADATA_PARTITION}: finish {command} with --execute")
