"""Handles the brokers' responses to the controller: deleted replicas, and replicas whose log directory has failed.

Kafka: KafkaController.processLeaderAndIsrResponseReceived, processTopicDeletionStopReplicaResponseReceived.
"""

import logging
from collections.abc import Sequence
from itertools import batched
from typing import TYPE_CHECKING

from kstore.cluster.controller.broker_requests import BrokerRequest, ControllerResponse
from kstore.cluster.controller.controller_decisions import ControllerDecisions
from kstore.cluster.zk.cluster_znodes import TOPICS_DELETED_AT_ONCE
from kstore.errors import NONE, KafkaStorageError
from kstore.errors.names import error_name
from kstore.model import TopicPartition
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.leader_and_isr import LeaderAndIsrResponse
from kstore.protocol.messages.stop_replica import StopReplicaRequest, StopReplicaResponse
from kstore.server.backends.zookeeper.controller.executor import PlanExecutor
from kstore.server.backends.zookeeper.controller.term import ControllerTerm
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.time_slices import in_slices

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)


class BrokerResponses:
    def __init__(
        self, context: CoreContext, broker: ClusterBroker, term: ControllerTerm, executor: PlanExecutor
    ) -> None:
        self._context = context
        self._broker = broker
        self._term = term
        self._executor = executor
        self._waiting_updates = 0

    def handle(self, broker_id: int, request: BrokerRequest, response: ControllerResponse) -> None:
        api_key = type(request.message).api_key
        if response.error_code != NONE:
            error = error_name(response.error_code)
            log.warning("broker %d refuses a request of the controller: %s, %s", broker_id, api_name(api_key), error)
        elif not self._term.is_active:
            return
        elif isinstance(request.message, StopReplicaRequest) and isinstance(response, StopReplicaResponse):
            self._on_replicas_stopped(broker_id, request.message, response)
        elif isinstance(response, LeaderAndIsrResponse):
            self._on_leader_and_isr(broker_id, response)

    def _on_replicas_stopped(self, broker_id: int, request: StopReplicaRequest, response: StopReplicaResponse) -> None:
        decisions = self._term.decisions()
        failed = {(each.topic_name, each.partition_index) for each in response.partition_errors if each.error_code}
        deleted = (
            TopicPartition(topic.topic_name, state.partition_index)
            for topic in request.topic_states
            for state in topic.partition_states
            if state.delete_partition
        )
        names = decisions.on_replicas_deleted(broker_id, (key for key in deleted if key not in failed))
        if names:
            self._remove_topics(names)

    def _remove_topics(self, names: Sequence[str]) -> None:
        """Deletes the znodes of topics after all their replicas are deleted."""

        async def remove(decisions: ControllerDecisions) -> None:
            removed = [name for name in names if name in decisions.deleting]
            for chunk in batched(removed, TOPICS_DELETED_AT_ONCE):
                await self._broker.cluster_znodes.delete_topics(chunk, self._term.controller_epoch)
                for name in chunk:
                    log.info("topic %s: deleted", name)
            decisions.on_topics_removed(removed)

        self._context.start_task(self._term.run(remove))

    def _on_leader_and_isr(self, broker_id: int, response: LeaderAndIsrResponse) -> None:
        """Handles a LeaderAndIsr response.

        Replicas with KAFKA_STORAGE_ERROR are offline. Earlier ones that report no error are online again.
        """
        decisions = self._term.decisions()
        names = decisions.image.topic_names
        online: list[TopicPartition] = []
        offline: list[TopicPartition] = []
        for topic in response.topics:
            name = names.get(topic.topic_id)
            if name is not None:
                for part in topic.partition_errors:
                    key = TopicPartition(name, part.partition_index)
                    if part.error_code == KafkaStorageError.code:
                        offline.append(key)
                    elif part.error_code == NONE:
                        online.append(key)
        # An update that waits for its turn may be about to mark the same replicas as offline.
        if offline or decisions.offline.get(broker_id) or self._waiting_updates:
            self._update_replicas(decisions, broker_id, online, offline)

    def _update_replicas(
        self,
        term: ControllerDecisions,
        broker_id: int,
        online: Sequence[TopicPartition],
        offline: Sequence[TopicPartition],
    ) -> None:
        async def update(decisions: ControllerDecisions) -> None:
            plan = await in_slices(decisions.on_replica_states(broker_id, online=online, offline=offline))
            if plan.sends_live_brokers:
                await self._executor.execute_and_follow_up(plan)

        async def run() -> None:
            try:
                await self._term.run(update, only_for=term)
            finally:
                self._waiting_updates -= 1

        self._waiting_updates += 1
        self._context.start_task(run())
