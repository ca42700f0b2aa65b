"""A stopping broker asks the controller to move its leaderships (KafkaServer.controlledShutdown).

Unlike Kafka it tries again only while that can help. When a whole cluster stops, the last brokers have no successor,
and their service manager kills them if they wait.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable
from enum import Enum, auto
from typing import TYPE_CHECKING

from kstore.errors import BrokerUnreachableError, InvalidRequestError
from kstore.errors.names import error_name
from kstore.protocol.messages.controlled_shutdown import ControlledShutdownRequest
from kstore.server.metadata.member import NO_CONTROLLER_S, Member

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

VERSION = 3
POLL_S = 0.25
# A follower may take over if it has fetched within this time, in addition to its wait and its backoff.
FETCH_SLACK_MS = 1000
# The number of partitions that a log line names.
NAMED = 10


class Outcome(Enum):
    COMPLETE = auto()
    STILL_LEADING = auto()
    NO_CONTROLLER = auto()


class ControlledShutdown:
    def __init__(self, context: CoreContext, member: Member, has_zookeeper: Callable[[], bool]) -> None:
        self._context = context
        self._member = member
        self._has_zookeeper = has_zookeeper
        self._logged = ""

    async def run(self) -> None:
        config = self._context.config
        for left in reversed(range(config.controlled_shutdown_max_retries)):
            outcome = await self._ask_any_controller()
            if outcome is Outcome.COMPLETE:
                return
            if outcome is Outcome.NO_CONTROLLER or not left:
                break
            if not await self._pause(config.controlled_shutdown_retry_backoff_ms / 1000):
                log.info("controlled shutdown: no other broker can take over")
                return
        log.warning("controlled shutdown: given up, some partitions may be without a leader for a while")

    async def _ask_any_controller(self) -> Outcome:
        """The controller may be stopping too."""
        config, now_s = self._context.config, self._context.loop.time
        all_pauses_s = (config.controlled_shutdown_max_retries - 1) * config.controlled_shutdown_retry_backoff_ms / 1000
        deadline_s = now_s() + min(NO_CONTROLLER_S, all_pauses_s)
        while (outcome := await self._ask()) is Outcome.NO_CONTROLLER and now_s() < deadline_s:
            await sleep(POLL_S)
        return outcome

    async def _ask(self) -> Outcome:
        if not self._has_zookeeper():
            self._warn("no connection to ZooKeeper, so no other leader can be elected")
            return Outcome.NO_CONTROLLER
        request = ControlledShutdownRequest(broker_id=self._context.node_id, broker_epoch=self._member.broker_epoch)
        try:
            async with asyncio.timeout(NO_CONTROLLER_S):  # It includes the connect.
                response = await self._member.ask_controller(request, VERSION, timeout_ms=2000 * NO_CONTROLLER_S)
        except TimeoutError:
            self._warn(f"the controller has not responded within {NO_CONTROLLER_S} s")
            is_busy = self._member.image.controller_id in {self._context.node_id, *self._followers()}
            # If ZooKeeper has stopped during the request, the controller is waiting for it.
            return Outcome.STILL_LEADING if is_busy and self._has_zookeeper() else Outcome.NO_CONTROLLER
        except (BrokerUnreachableError, InvalidRequestError) as error:
            self._warn(str(error))
            return Outcome.NO_CONTROLLER
        left = [f"{each.topic_name}-{each.partition_index}" for each in response.remaining_partitions]
        if not response.error_code and not left:
            return Outcome.COMPLETE
        self._warn(f"error={error_name(response.error_code)} count={len(left)} remaining={left[:NAMED]}")
        return Outcome.NO_CONTROLLER if response.error_code else Outcome.STILL_LEADING

    def _warn(self, reason: str) -> None:
        if reason != self._logged:
            self._logged = reason
            log.warning("controlled shutdown: %s", reason)

    async def _pause(self, seconds: float) -> bool:
        """Gives the followers time to join their ISRs. Returns False as soon as none is left."""
        now_s = self._context.loop.time
        deadline_s = now_s() + seconds
        while self._followers():
            if now_s() >= deadline_s:
                return True
            await sleep(min(POLL_S, deadline_s - now_s()))
        return False

    def _followers(self) -> set[int]:
        """The brokers that fetch from this one. A broker that is stopping fetches no more."""
        context, config = self._context, self._context.config
        silence_ms = config.replica_fetch_wait_max_ms + config.replica_fetch_backoff_ms + FETCH_SLACK_MS
        since_ms = context.clock.monotonic_ms() - silence_ms
        return {
            broker_id
            for partition in context.replicas
            if (leader := partition.leader) is not None
            for broker_id, each in leader.followers.items()
            if broker_id in self._member.image.brokers
            and max(each.last_fetch_ms, leader.elected_monotonic_ms) > since_ms
        }
