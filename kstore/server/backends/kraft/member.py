"""This broker as a member of a cluster with KRaft controllers: how it joins, and its view of the others."""

import asyncio
import logging
import os
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection, Coroutine
from functools import partial

from kstore.client.broker_client import FindSecurity
from kstore.cluster.image import BrokerEndpoint, ClusterImage
from kstore.cluster.metadata_log.metadata_follower import Update
from kstore.cluster.registrations import Registration, registrations
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    ClusterAuthorizationError,
    ConfigError,
    KstoreError,
    NotControllerError,
)
from kstore.errors.names import error_name
from kstore.log.dirs.incarnation import NO_EPOCH, Claim, Incarnation
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition, random_uuid
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.schema import Message, RequestMessage
from kstore.server.backends.kraft.features import check_features
from kstore.server.backends.kraft.lifecycle import REPLACED_TEXT, Lifecycle, registration_request
from kstore.server.backends.kraft.losses import may_have_lost_disk, refuse_empty_directory
from kstore.server.backends.kraft.observer import Observer
from kstore.server.backends.kraft.quorum import QUICK_TIMEOUT_MS, RETRY_S, Quorum
from kstore.server.config.cluster.controllers import ControllerAddress, Controllers
from kstore.server.config.control_plane import inter_broker_endpoint
from kstore.server.context import Context
from kstore.server.metadata.contact import LOST_AFTER_S, Contact
from kstore.server.metadata.lost_logs import judge_data, log_lost_replicas, lost_logs
from kstore.server.metadata.tiered_refusals import refuse_tiered

log = logging.getLogger(__name__)

PURPOSE = "start"
REGISTRATION_TIMEOUT = "initial.broker.registration.timeout.ms"
REGISTRATION_RETRY_S = 0.25
DESCRIBE_CLUSTER_VERSION = 1
CONTROLLER_ENDPOINTS = 2

# The errors that end the start at once.
REFUSALS = {
    "CLUSTER_AUTHORIZATION_FAILED": "the controllers deny this broker ClusterAction; add it to their super.users",
    "INCONSISTENT_CLUSTER_ID": "the log directories belong to another cluster; check log.dirs and controller.quorum.*",
    "INVALID_REGISTRATION": "another broker has registered one of these log directories; do not use copies of them",
    "UNSUPPORTED_VERSION": "the cluster has a feature level that kstore does not support",
}
DUPLICATE = "DUPLICATE_BROKER_REGISTRATION"


class KraftMember:
    """`on_failure` is called if the broker cannot stay in the cluster."""

    def __init__(self, context: Context, controllers: Controllers, on_failure: Callable[[str], None]) -> None:
        self._context = context
        self._controllers = controllers
        self._on_failure = on_failure
        self.image = ClusterImage()
        self.registrations: dict[int, Registration] = {}
        # Each API has its own connection, which may fail to open while the heartbeats continue on theirs.
        self.contacts: dict[str, Contact] = {}
        self.is_stopping = False
        # True if the logs that the start has found have to be compared before they lead (rule compare-before-leading).
        self.has_uncompared_logs = False
        # Makes an image take effect. It is set when the logs are loaded.
        self.apply: Callable[[Collection[TopicPartition] | None], Awaitable[None]] | None = None
        self.applying = asyncio.Lock()
        self._applied_offset = -1
        self._failure: str | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self.quorum = Quorum(controllers, context.config.node_id, self._security())

    def _security(self) -> FindSecurity:
        if self._controllers.protocol == "PLAINTEXT":
            return lambda _listener: None
        # Imported only with TLS or SASL.
        from kstore.server.backends.kraft.security import ControllerSecurity

        return ControllerSecurity(self._controllers, lambda: self._context.config, os.environ)

    @property
    def broker_epoch(self) -> int:
        return self.lifecycle.broker_epoch

    # --- joining ---

    async def connect(self, logs: LogManager) -> None:
        """Reads the metadata up to the high watermark of the controllers. Raises ConfigError."""
        config, deadline_s = self._context.config, self._deadline_s()
        self.quorum.look_up_names()
        address = await self._first_contact(deadline_s)
        while (cluster_id := await self._cluster_id(address, logs, deadline_s)) is None:
            await sleep(REGISTRATION_RETRY_S)
            address = await self._first_contact(deadline_s)
        self._check_features(address)
        self.observer = Observer(
            self.quorum,
            self._controllers.voters,
            node_id=config.node_id,
            cluster_id=cluster_id,
            on_update=self._on_update,
        )
        self.lifecycle = Lifecycle(
            self.quorum,
            config,
            metadata_offset=lambda: self._applied_offset,
            offline_dirs=partial(_offline_dirs, logs),
            is_leaving=lambda: self._context.hung_disks.is_leaving,
        )
        self._keep_running(self.observer.run())
        logs.set_owner(cluster_id, config.node_id)
        await self._catch_up()
        self.quorum.cluster_id = cluster_id
        check_features(self.image.features, self.quorum.leader or address)
        refuse_tiered(config, self.image, config.node_id)
        others = (each for each in self.image.brokers.values() if each.id != config.node_id)
        endpoints = (each.endpoint_of(config.inter_broker_listener) for each in others)
        config.require_listeners_for(each.host for each in endpoints if each)
        unformatted = [each.path for each in logs.live_dirs if each.path not in logs.directory_ids]
        if unformatted or logs.has_clean_dir:
            # Other replicas lead only after the previous process is fenced. And if that process lives on, the start
            # fails before loading has removed the mark of a clean shutdown, which Kafka would need.
            deadline_s = self._deadline_s()
            while config.node_id in self.image.brokers:
                self._check_attempt(DUPLICATE, deadline_s)
                await sleep(RETRY_S)
        if unformatted:
            refuse_empty_directory(unformatted[0], logs, self.image)
            logs.directory_ids.update((path, random_uuid()) for path in unformatted)

    async def _catch_up(self) -> None:
        """The timeout begins again with each piece of the log."""
        follower, offset, deadline_s = self.observer.follower, -1, 0.0
        while not 0 < follower.high_watermark <= self.image.offset + 1:
            if follower.fetch_offset != offset:
                offset, deadline_s = follower.fetch_offset, self._deadline_s()
            code = self.observer.error_code
            self._check_attempt(error_name(code) if code else "no metadata", deadline_s)
            await sleep(RETRY_S / 5)

    async def register(self, logs: LogManager, incarnation: Incarnation) -> None:
        """Registers with the loaded logs, and reads the metadata up to that record. Raises ConfigError.

        A duplicate is retried, because the session of the previous process lasts for broker.session.timeout.ms.
        """
        deadline_s, logged = self._deadline_s(), ""
        while True:
            claim, lost = self._judge(logs, incarnation)
            incarnation.announce(claim)
            try:
                code = self.observer.error_code or await self.lifecycle.register(
                    registration_request(self._context, claim)
                )
                reason = error_name(code)
            except BrokerUnreachableError as error:
                code, reason = NotControllerError.code, str(error)
            if code == NONE:
                break
            self._check_attempt(reason, deadline_s)
            if reason != logged:
                logged = reason
                log.warning("registration failed, retrying: %s", reason)
            await sleep(REGISTRATION_RETRY_S)
        log_lost_replicas(logs, {key: state for key in lost if (state := self.image.partition(key))})
        has_lost_flushed = self._context.config.is_durable and claim.previous_epoch == NO_EPOCH
        self.has_uncompared_logs = incarnation.is_uncompared or has_lost_flushed
        incarnation.confirm(claim, self.broker_epoch, is_uncompared=self.has_uncompared_logs)
        logs.write_owner(self._context.cluster_id, logs.node_id)
        logs.broker_epoch = self.broker_epoch
        self._keep_running(self.lifecycle.run())
        await self.wait_until(lambda: self.own_registration is not None)

    def _judge(self, logs: LogManager, incarnation: Incarnation) -> tuple[Claim, list[TopicPartition]]:
        """The claim by the latest metadata, and the logs that are lost."""
        previous = self.registrations.get(logs.node_id)
        lost = lost_logs(logs, self.image.topics.values(), may_join_isr=logs.node_id in self.image.brokers)
        has_lost_disk = previous is not None and may_have_lost_disk(previous, logs, was_closed=incarnation.was_closed)
        return judge_data(incarnation, logs, lost, has_lost_disk=has_lost_disk), lost

    def _deadline_s(self) -> float:
        timeout_ms: int = self._context.config.value(REGISTRATION_TIMEOUT)
        return self._context.loop.time() + timeout_ms / 1000

    async def _first_contact(self, deadline_s: float) -> ControllerAddress:
        errors: dict[ControllerAddress, str] = {}
        while True:
            address = self.quorum.next_candidate()
            try:
                await self.quorum.read_versions(address, PURPOSE)
            except BrokerUnreachableError as error:
                if address not in errors:
                    log.warning("waiting for the controllers: %s", error)
                errors[address] = str(error)
            else:
                return address
            if self._context.loop.time() > deadline_s:
                raise ConfigError(
                    f"no controller is reachable ({'; '.join(errors.values())}); start the controllers, or check"
                    f" controller.quorum.* and the protocol of the listener {self._controllers.listener}"
                )
            await sleep(RETRY_S)

    def _check_features(self, address: ControllerAddress) -> None:
        """A controller that has not loaded its metadata yet has no epoch, and names the lowest metadata.version."""
        versions = self.quorum.versions
        if versions.finalized_features_epoch >= 0:
            check_features({each.name: each.max_version_level for each in versions.finalized_features}, address)

    async def _cluster_id(self, address: ControllerAddress, logs: LogManager, deadline_s: float) -> str | None:
        """New directories get the id of the controllers, which tell it only to a client with Alter on the cluster.

        Returns None if it has to be asked again, because a new quorum tells it only after its first election.
        """
        is_denied = False
        request = DescribeClusterRequest(endpoint_type=CONTROLLER_ENDPOINTS)
        try:
            response = await self.quorum.ask_at(
                address, PURPOSE, request, DESCRIBE_CLUSTER_VERSION, 5 * QUICK_TIMEOUT_MS
            )
            theirs, reason = response.cluster_id, response.error_message or error_name(response.error_code)
            is_denied = response.error_code == ClusterAuthorizationError.code
        except BrokerUnreachableError as error:
            theirs, reason = "", str(error)
        path = logs.live_dirs[0].path
        if logs.cluster_id and theirs not in ("", logs.cluster_id):
            raise ConfigError(
                f"{path} belongs to cluster {logs.cluster_id}, and the controller {address} to cluster {theirs};"
                " check log.dirs and controller.quorum.*"
            )
        if not (logs.cluster_id or theirs):
            if not is_denied and self._context.loop.time() < deadline_s:
                return None
            raise ConfigError(
                f"{path} has no cluster id, and {address} did not report its cluster id ({reason}); start a majority"
                " of the controllers, or run kafka-storage.sh format"
            )
        return logs.cluster_id or theirs

    def _check_attempt(self, reason: str, deadline_s: float) -> None:
        """Raises ConfigError if a step of the start that has failed for this reason is not to be repeated."""
        self._raise_failure()
        if reason in REFUSALS:
            self._check_features(self.quorum.leader or self._controllers.addresses[0])
            raise ConfigError(f"the registration is refused with {reason}: {REFUSALS[reason]}")
        if self._context.loop.time() > deadline_s:
            if reason == DUPLICATE:
                node_id = self._context.config.node_id
                raise ConfigError(f"node.id {node_id} is in use: stop that broker, or choose another id")
            raise ConfigError(
                f"not registered within {REGISTRATION_TIMEOUT} ({reason}); start a majority of the controllers"
            )

    @property
    def own_registration(self) -> Registration | None:
        """The registration of this process, if the image has it."""
        found = self.registrations.get(self._context.config.node_id)
        return found if found is not None and found.broker.epoch == self.broker_epoch else None

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """For the start. Raises ConfigError if the broker has failed."""
        while not condition():
            self._raise_failure()
            await sleep(RETRY_S / 5)

    # --- the tasks of observer and lifecycle ---

    def _keep_running(self, work: Coroutine[object, None, None]) -> None:
        task = self._context.loop.create_task(work)
        task.add_done_callback(self._on_task_ended)
        self._tasks.append(task)

    def _on_task_ended(self, task: asyncio.Task[None]) -> None:
        if task.cancelled():
            return
        error = task.exception()
        if not isinstance(error, KstoreError):
            log.error("a task of the cluster member failed", exc_info=error)
        self._failure = str(error)
        self._on_failure(self._failure)

    @property
    def has_failed(self) -> bool:
        return self._failure is not None

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise ConfigError(self._failure)

    async def _on_update(self, update: Update) -> None:
        async with self.applying:
            brokers = self.image.brokers
            if update.image.kept is not self.image.kept:
                self.registrations = registrations(update.image)
                brokers = {id: each.broker for id, each in self.registrations.items() if not each.is_fenced}
            before, self.image = self.image, update.image._replace(brokers=brokers)
            if self.apply is not None:
                if self.own_registration is None:
                    raise ConfigError(REPLACED_TEXT.format(self._context.config.node_id))
                await self.apply(update.changed)
            self._applied_offset = self.image.offset
        is_news = self.image.topics is not before.topics or self.image.kept is not before.kept
        if is_news and any(each.is_shutting_down and not each.is_fenced for each in self.registrations.values()):
            self.lifecycle.beat_now()  # that shutdown waits until all brokers have reported this offset

    def stop(self) -> None:
        self.is_stopping = True
        for task in self._tasks:
            task.cancel()
        self.quorum.close()

    async def wait_stopped(self) -> None:
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def outdate_snapshots(self) -> None:
        """Does nothing, because the controllers take a new stamp only with a registration."""

    # --- other nodes ---

    def endpoint_of(self, broker_id: int) -> BrokerEndpoint:
        broker = self.image.brokers.get(broker_id)
        endpoint = None if broker is None else inter_broker_endpoint(self._context.config, broker)
        if endpoint is None:
            raise BrokerUnreachableError(f"broker {broker_id} is not alive, according to the controller")
        return endpoint

    async def ask_controller[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, *, timeout_ms: int
    ) -> ResponseType:
        purpose = api_name(type(request).api_key)
        contact = self.contacts.setdefault(purpose, Contact(None, f"sending {purpose} to", lapse_s=LOST_AFTER_S))
        try:
            response = await self.quorum.ask(purpose, request, version, timeout_ms)
        except BrokerUnreachableError as error:
            contact.on_failure(error)
            raise
        contact.on_success()
        return response

    async def read_committed_metadata(self) -> None:
        """Waits until the image has all that the controllers have committed. Raises BrokerUnreachableError."""
        end_offset = await self.observer.committed_offset()
        while self.image.offset + 1 < end_offset:
            if self.is_stopping:
                raise BrokerUnreachableError("this broker is stopping")
            await sleep(RETRY_S / 5)

    async def deleted_partitions(self, partitions: Collection[TopicPartition]) -> set[TopicPartition]:
        """The image tells it, because a coordinator has the metadata up to its own election."""
        return {key for key in partitions if not self.image.has_partition(key)}


def _offline_dirs(logs: LogManager) -> list[bytes]:
    failed = [each.path for each in logs.dirs if each.failure is not None]
    return [logs.directory_ids[path] for path in failed if path in logs.directory_ids]
