"""Finds the controller of the cluster. If there is none, this broker tries to become it.

Kafka: KafkaController.elect, onControllerFailover.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore.cluster.controller.broker_requests import BrokerRequest, ControllerResponse
from kstore.cluster.controller.controller_decisions import ControllerDecisions
from kstore.cluster.zk.znodes import ControllerEpoch
from kstore.errors import NotControllerError
from kstore.server.backends.zookeeper.controller.controller_api import ControllerApi
from kstore.server.backends.zookeeper.controller.executor import LAST_RESPONSES_S, PlanExecutor
from kstore.server.backends.zookeeper.controller.responses import BrokerResponses
from kstore.server.backends.zookeeper.controller.term import ControllerTerm
from kstore.server.backends.zookeeper.controller.watches import ControllerWatches
from kstore.server.backends.zookeeper.interfaces import ClusterBroker

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

CHECK_AGAIN_S = 1
# A new controller waits this long before it first elects preferred leaders (KafkaController.onControllerFailover).
FIRST_REBALANCE_S = 5


class ControllerElection:
    def __init__(self, context: CoreContext, broker: ClusterBroker) -> None:
        self._context = context
        self._broker = broker
        # The broker that is the controller, if known.
        self.known_id: int | None = None
        self._rebalancing: asyncio.Task[None] | None = None
        self._check_is_scheduled = False
        self.term = ControllerTerm(broker, on_ended=self._on_term_ended, check_later=self._check_later)
        self.executor = PlanExecutor(context, broker, self.term, self._on_response)
        self.watches = ControllerWatches(context, broker, self.term, self.executor)
        self.api = ControllerApi(context, broker, self.term, self.executor, self.watches)
        self._responses = BrokerResponses(context, broker, self.term, self.executor)

    @property
    def is_active(self) -> bool:
        return self.term.is_active

    async def check(self, *, reconnected: bool = False) -> None:
        """Reads which broker is the controller. If there is none, this broker tries to become it.

        `reconnected`: watches may have been lost, so a controller also reads everything that it watches.
        """
        async with self.term.lock:
            self._check_is_scheduled = False
            if self.term.is_stopping:
                return
            with suppress(NotControllerError):
                async with self.term.ends_on_failure(refusals=NotControllerError):
                    await self._check()
                    if reconnected and self.is_active:
                        await self.watches.check_all()

    async def _check(self) -> None:
        cluster_znodes, me = self._broker.cluster_znodes, self._context.node_id
        self.known_id = await cluster_znodes.controller_id(watcher=self._on_controller_changed)
        if self.known_id == me and not self.is_active:
            # Give up /controller, which names this broker although it is not active. The znode is left from a failed
            # term, from an election whose response was lost, or from an earlier session, which will expire.
            await cluster_znodes.step_down()
            self._check_later()
            return
        if self.known_id is not None:
            self._broker.on_controller_changed(self.known_id)
            if self.known_id != me:
                self.term.end(f"broker {self.known_id} is the controller")
            return
        self.term.end("the cluster has no controller")
        if self.term.is_paused or self._context.hung_disks.is_leaving:
            self._check_later()
            return
        controller_epoch = await cluster_znodes.elect(me, self._context.clock.now_ms())
        if controller_epoch is None:
            self._check_later()
            return
        self.known_id = me
        await self._start_term(controller_epoch)

    async def _start_term(self, controller_epoch: ControllerEpoch) -> None:
        log.info("this broker is the controller, controller_epoch=%d", controller_epoch.epoch)
        decisions = ControllerDecisions(broker_id=self._context.node_id, epoch=controller_epoch.epoch)
        await self.watches.start_term(decisions, controller_epoch)
        if self._context.config.auto_leader_rebalance_enable:
            self._rebalancing = self._context.start_task(self._rebalance_leaders(decisions))

    async def _rebalance_leaders(self, term: ControllerDecisions) -> None:
        config = self._context.config

        async def rebalance(decisions: ControllerDecisions) -> None:
            plan = decisions.rebalance_leaders(config.leader_imbalance_per_broker_percentage)
            await self.executor.execute(plan)

        await sleep(FIRST_REBALANCE_S)
        while self.term.is_current(term):
            await self.term.run(rebalance, only_for=term)
            await sleep(config.leader_imbalance_check_interval_seconds)

    def resign(self, reason: str) -> None:
        """Ends the term at once. Pending requests to brokers are dropped."""
        self.term.end(reason)

    async def finish(self) -> None:
        """Handles no more events, and waits until the other brokers have responded to the last requests.

        The znode /controller goes with the session.
        """
        self.term.is_stopping = True
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_RESPONSES_S):
                async with self.term.lock:
                    pass  # wait for the end of the current event
                await self.executor.wait_for_last_responses()

    def stop(self) -> None:
        self.term.stop()

    # --- callbacks ---

    def _on_term_ended(self) -> None:
        if self._rebalancing is not None:
            self._rebalancing.cancel()
            self._rebalancing = None
        self.executor.close()

    def _on_response(self, broker_id: int, request: BrokerRequest, response: ControllerResponse) -> None:
        self._responses.handle(broker_id, request, response)

    def _on_controller_changed(self) -> None:
        """Schedules a single `check` of the controller.

        Several watches may fire at once, because each check sets one.
        """
        if not self.term.is_stopping and not self._check_is_scheduled:
            self._check_is_scheduled = True
            self._context.start_task(self.check())

    def _check_later(self) -> None:
        async def later() -> None:
            await sleep(CHECK_AGAIN_S)
            await self.check()

        if not self.term.is_stopping:
            self._context.start_task(later())
