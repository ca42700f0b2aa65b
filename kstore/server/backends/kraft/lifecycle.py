"""The registration of this broker, its heartbeats and its controlled shutdown (BrokerLifecycleManager.java).

A broker is fenced from its registration until it asks to be unfenced, and again when its heartbeats stay away for
broker.session.timeout.ms. The controller gives a fenced broker no leadership and takes it out of the ISRs.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable
from contextlib import closing, suppress

from kstore.cluster.image import PROTOCOL_IDS
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import NONE, BrokerUnreachableError, ConfigError
from kstore.errors.names import error_codes, error_name
from kstore.log.dirs.incarnation import Claim
from kstore.model import uuid_from_text
from kstore.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
from kstore.protocol.messages.broker_registration import BrokerRegistrationRequest
from kstore.server.backends.kraft.features import SUPPORTED
from kstore.server.backends.kraft.quorum import QUICK_TIMEOUT_MS, RETRY_S, Quorum
from kstore.server.config.server_config import ServerConfig
from kstore.server.context import Context
from kstore.server.metadata.contact import Contact
from kstore.server.metadata.member import NO_CONTROLLER_S

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

PURPOSE = "heartbeats"
# Older versions leave out features whose range begins at 0.
REGISTRATION_VERSION = 4
HEARTBEAT_VERSION = 1
# The interval of heartbeats while the broker waits to be unfenced, or for its shutdown.
EAGER_INTERVAL_S = 0.1
SHUTDOWN_TIMEOUT_S = 60
# The contact with the controllers is lost when a heartbeat is overdue for this long.
SILENCE_S = 10
NEW_CONTROLLER = error_codes("NOT_CONTROLLER", "REQUEST_TIMED_OUT")
REPLACED = error_codes("STALE_BROKER_EPOCH", "BROKER_ID_NOT_REGISTERED")
REPLACED_TEXT = "broker {} was unregistered, or another process has registered with its node.id"


def registration_request(context: Context, claim: Claim) -> BrokerRegistrationRequest:
    """The previous epoch proves complete data, with which the broker stays an eligible leader (KIP-966)."""
    kind, config, logs = BrokerRegistrationRequest, context.config, context.replicas.logs
    return kind(
        broker_id=config.node_id,
        cluster_id=context.cluster_id,
        incarnation_id=uuid_from_text(claim.registration),
        listeners=[
            kind.Listener(name=name, host=host, port=port, security_protocol=PROTOCOL_IDS[config.protocols[name]])
            for name, host, port in context.advertised.values()
        ],
        features=[
            kind.Feature(name=name, min_supported_version=levels.lowest, max_supported_version=levels.highest)
            for name, levels in SUPPORTED.items()
        ],
        rack=config.broker_rack,
        log_dirs=[logs.directory_ids[each.path] for each in logs.live_dirs],
        previous_broker_epoch=claim.previous_epoch,
    )


class Lifecycle:
    """`metadata_offset` is that of the last record that has taken effect. `offline_dirs` are the ids of failed ones.

    `is_leaving` is true while the broker is to stay fenced because of a hung disk.
    """

    def __init__(
        self,
        quorum: Quorum,
        config: ServerConfig,
        *,
        metadata_offset: Callable[[], int],
        offline_dirs: Callable[[], list[bytes]],
        is_leaving: Callable[[], bool],
    ) -> None:
        self._quorum = quorum
        self._node_id = config.node_id
        self._interval_s: float = config.value("broker.heartbeat.interval.ms") / 1000
        self._metadata_offset = metadata_offset
        self._offline_dirs = offline_dirs
        self.broker_epoch = -1
        self._is_leaving = is_leaving
        self._is_ready = False
        self._wants_shutdown = False
        self._is_fenced = True
        self._may_shut_down = False
        self._last_response_s = 0.0
        self._is_due = asyncio.Event()
        self.contact = Contact(None, "sending heartbeats to")

    async def register(self, request: BrokerRegistrationRequest) -> int:
        """One attempt. Returns the error code. Raises BrokerUnreachableError."""
        response = await self._quorum.ask(PURPOSE, request, REGISTRATION_VERSION, 5 * QUICK_TIMEOUT_MS)
        if response.error_code == NONE:
            self.broker_epoch = response.broker_epoch
            message = "registered, broker=%d previous_epoch=%d broker_epoch=%d"
            log.info(message, self._node_id, request.previous_broker_epoch, self.broker_epoch)
        return response.error_code

    @property
    def has_controller(self) -> bool:
        return asyncio.get_running_loop().time() < self._last_response_s + self._interval_s + SILENCE_S

    @property
    def _wants_fence(self) -> bool:
        return not self._is_ready or self._is_leaving()

    def beat_now(self) -> None:
        self._is_due.set()

    def unfence(self) -> None:
        self._is_ready = True
        self.beat_now()

    async def run(self) -> None:
        """Sends heartbeats, and never returns. Raises ConfigError if the registration has ended."""
        while True:
            self._is_due.clear()
            is_waiting = not await self._beat() or self._wants_shutdown or self._is_fenced != self._wants_fence
            with suppress(TimeoutError):
                async with asyncio.timeout(min(EAGER_INTERVAL_S, self._interval_s) if is_waiting else self._interval_s):
                    await self._is_due.wait()

    async def fence_from_other_thread(self, confirm: Callable[[], bool]) -> bool:
        """True if a controller has fenced this broker. The end of its session would do that later (rule hang-leave)."""
        with closing(self._quorum.for_other_thread()) as quorum:
            for address in self._quorum.addresses:
                if not confirm():
                    break
                with suppress(BrokerUnreachableError):
                    request = self._heartbeat()
                    response = await quorum.ask_at(address, PURPOSE, request, HEARTBEAT_VERSION, QUICK_TIMEOUT_MS)
                    if response.error_code == NONE:
                        return response.is_fenced
        return False

    def _heartbeat(self) -> BrokerHeartbeatRequest:
        return BrokerHeartbeatRequest(
            broker_id=self._node_id,
            broker_epoch=self.broker_epoch,
            current_metadata_offset=self._metadata_offset(),
            want_fence=self._wants_fence,
            want_shut_down=self._wants_shutdown,
            offline_log_dirs=self._offline_dirs(),
        )

    async def _beat(self) -> bool:
        request, sent_s = self._heartbeat(), asyncio.get_running_loop().time()
        try:
            response = await self._quorum.ask(PURPOSE, request, HEARTBEAT_VERSION, 2 * QUICK_TIMEOUT_MS)
        except BrokerUnreachableError as error:
            rarely.log(None, logging.WARNING, "heartbeat failed: %s", error)
            self.contact.on_failure(error, sent_s)
            return False
        if response.error_code in REPLACED:
            raise ConfigError(REPLACED_TEXT.format(self._node_id))
        if response.error_code:
            level = logging.INFO if response.error_code in NEW_CONTROLLER else logging.ERROR
            name = error_name(response.error_code)
            rarely.log(name, level, "heartbeat failed, error=%s", name)
            self.contact.on_failure(name, sent_s)
            return False
        self.contact.on_success()
        self._last_response_s = asyncio.get_running_loop().time()
        self._is_fenced, self._may_shut_down = response.is_fenced, response.should_shut_down
        return True

    async def shut_down(self) -> None:
        """Waits until the controller has moved the leaderships, and all other brokers know that."""
        self._wants_shutdown = True
        self.beat_now()
        now_s = asyncio.get_running_loop().time
        began_s = now_s()
        while not self._may_shut_down:
            is_silent = not self.has_controller or now_s() > max(began_s, self._last_response_s) + NO_CONTROLLER_S
            if is_silent or now_s() > began_s + SHUTDOWN_TIMEOUT_S:
                log.warning("controlled shutdown: given up, some partitions may be without a leader for a while")
                return
            await sleep(RETRY_S)
