"""The term in which this broker is the active controller. It handles one event at a time.

An event that fails ends the term, because it is unknown what was written. So does the loss of the ZooKeeper session or
another controller. The next controller, which may be this broker again, reads the whole state of the cluster (rules
compare-and-set, controller-epoch and session-expiry).
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

from kstore.cluster.controller.controller_decisions import ControllerDecisions
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.fencing import ControllerMovedError
from kstore.cluster.zk.znodes import ControllerEpoch
from kstore.errors import KafkaError, KstoreError, NotControllerError, SessionLostError
from kstore.server.backends.zookeeper.interfaces import ClusterBroker

log = logging.getLogger(__name__)

# After a failure, other brokers get this long to become the controller.
PAUSE_S = 5


class ControllerTerm:
    """Runs the events of the active controller, one at a time. The events get a `ControllerDecisions`. A new term has a
    new one, so an event that belongs to an earlier term is recognized by it.

    `on_ended` is called when the term ends, `check_later` when a new controller may be needed.
    """

    def __init__(self, broker: ClusterBroker, *, on_ended: Callable[[], None], check_later: Callable[[], None]) -> None:
        self._broker = broker
        self._on_ended = on_ended
        self._check_later = check_later
        self._decisions: ControllerDecisions | None = None
        self._elected: ControllerEpoch | None = None
        self._paused_until = 0.0
        # Held during an event.
        self.lock = asyncio.Lock()
        self.is_stopping = False

    @property
    def is_active(self) -> bool:
        return self._decisions is not None

    @property
    def is_paused(self) -> bool:
        return asyncio.get_running_loop().time() < self._paused_until

    def is_current(self, decisions: ControllerDecisions) -> bool:
        return self._decisions is decisions

    def decisions(self) -> ControllerDecisions:
        """The `ControllerDecisions` of the current term. Raises NotControllerError."""
        if self._decisions is None:
            raise NotControllerError("this broker is not the controller")
        return self._decisions

    @property
    def controller_epoch(self) -> ControllerEpoch:
        """The controller epoch of this term. Raises NotControllerError."""
        self.decisions()
        assert self._elected is not None
        return self._elected

    def start(self, decisions: ControllerDecisions, controller_epoch: ControllerEpoch) -> None:
        self._decisions, self._elected = decisions, controller_epoch

    def end(self, reason: str) -> None:
        if self._decisions is not None:
            log.info("this broker is no longer the controller: %s", reason)
            self._decisions = None
            self._on_ended()

    def stop(self) -> None:
        self.is_stopping = True
        self._decisions = None
        self._on_ended()

    @asynccontextmanager
    async def event(self) -> AsyncIterator[ControllerDecisions]:
        """The event of a request. Raises RequestTimedOutError without ZooKeeper, and otherwise as `_event`.

        Without the refusal, requests would pile up during an outage, and be executed long after their clients gave up.
        """
        async with zookeeper_call():
            await self._broker.session.client_calls.wait_for_connection()
        async with self._event(refusals=KafkaError) as decisions:
            yield decisions

    @asynccontextmanager
    async def _event(self, *, refusals: type[KafkaError]) -> AsyncIterator[ControllerDecisions]:
        """Waits for earlier events, then gives access to the decisions.

        Raises NotControllerError if there is no term, or if the event ended it. Errors of the class `refusals` pass
        through and do not end the term.
        """
        async with self.lock:
            if self.is_stopping:
                raise NotControllerError("this broker stops")
            decisions = self.decisions()
            async with self.ends_on_failure(refusals=refusals):
                yield decisions

    @asynccontextmanager
    async def ends_on_failure(self, *, refusals: type[KafkaError]) -> AsyncIterator[None]:
        """Ends the term if the block fails, and raises NotControllerError."""
        try:
            yield
        except SessionLostError as error:
            self.end(str(error))
            self._check_later()
            raise NotControllerError(str(error)) from None
        except ControllerMovedError as error:
            self.end(str(error))
            self._check_later()
            raise
        except refusals:
            raise
        except Exception as error:
            # End the term on unexpected errors too. Otherwise this broker would stay the controller, but decide
            # nothing.
            is_expected = isinstance(error, KstoreError)
            shown = error if is_expected else repr(error)
            log.error("this broker cannot be the controller: %s", shown, exc_info=not is_expected)
            self.end("an event failed")
            self._paused_until = asyncio.get_running_loop().time() + PAUSE_S
            self._check_later()
            with suppress(SessionLostError):
                await self._broker.cluster_znodes.step_down()
            raise NotControllerError(str(error)) from None

    async def run(
        self, event: Callable[[ControllerDecisions], Awaitable[object]], *, only_for: ControllerDecisions | None = None
    ) -> None:
        """Runs an event that nothing waits for. With `only_for`, it is dropped if their term has ended."""
        with suppress(NotControllerError):
            async with self._event(refusals=NotControllerError) as decisions:
                if only_for is None or only_for is decisions:
                    await event(decisions)
