"""The connections to the controllers, and the knowledge of their leader, which `observer` keeps up to date.

Each purpose has a connection of its own, because a controller handles the requests of a connection one by one.
"""

import asyncio
import logging
from functools import partial
from itertools import cycle
from typing import TYPE_CHECKING

from kstore.client.broker_client import BrokerClient, FindSecurity
from kstore.client.identity import check_controller
from kstore.cluster import host_names
from kstore.cluster.image import KRAFT_VERSION, BrokerEndpoint
from kstore.errors import BrokerUnreachableError, NotControllerError
from kstore.model import NO_LEADER
from kstore.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kstore.protocol.schema import Message, RequestMessage
from kstore.server.config.cluster.controllers import ControllerAddress, Controllers

if TYPE_CHECKING:
    from kstore.security.client_security import ClientSecurity

log = logging.getLogger(__name__)

API_VERSIONS_VERSION = 3
# For requests that a controller answers at once (controller.quorum.request.timeout.ms).
QUICK_TIMEOUT_MS = 2000
# The pause before a request is repeated.
RETRY_S = 0.05


class Quorum:
    def __init__(self, controllers: Controllers, node_id: int, security: FindSecurity) -> None:
        self._controllers = controllers
        self._node_id = node_id
        self._find_security = security
        self._last_security: ClientSecurity | None = None
        # Set when the start has found it. From then on each connection checks its controller (rule known-peer).
        self.cluster_id: str | None = None
        self.leader_id = NO_LEADER
        self.leader: ControllerAddress | None = None
        self._has_leader = asyncio.Event()
        # The configured addresses, and those of later leaders, because the voters of a dynamic quorum change.
        self._addresses = dict.fromkeys(controllers.addresses)
        self._candidates = cycle(list(self._addresses))
        self._clients: dict[str, tuple[ControllerAddress, BrokerClient]] = {}
        self._is_closed = False
        # The last response of a controller to ApiVersions.
        self.versions = ApiVersionsResponse()

    def _security(self, listener: str) -> ClientSecurity | None:
        self._last_security = self._find_security(listener)
        return self._last_security

    def for_other_thread(self) -> Quorum:
        """A quorum with its own connections. It does not look for new certificates, because their disk may hang."""
        other = Quorum(self._controllers, self._node_id, lambda _listener: self._last_security)
        other.cluster_id = self.cluster_id
        return other

    def look_up_names(self) -> None:
        """Begins the look-ups, so that a later change of the leader does not wait for a slow name server."""
        for address in self._addresses:
            host_names.look_up(address.host)

    @property
    def addresses(self) -> list[ControllerAddress]:
        """All known addresses, with that of the last leader first."""
        return sorted(self._addresses.copy(), key=lambda address: address != self.leader)

    def next_candidate(self) -> ControllerAddress:
        return next(self._candidates)

    def on_leader(self, leader_id: int, address: ControllerAddress) -> None:
        """Fails the requests to other controllers at once, because those may be paused."""
        if (leader_id, address) == (self.leader_id, self.leader):
            return
        log.info("active controller, id=%d address=%s", leader_id, address)
        self.leader_id, self.leader = leader_id, address
        self._has_leader.set()
        if address not in self._addresses:
            self._addresses[address] = None
            self._candidates = cycle(list(self._addresses))
        for purpose in [each for each, (known, _) in self._clients.items() if known != address]:
            self._clients.pop(purpose)[1].close()

    async def ask_at[ResponseType: Message](
        self,
        address: ControllerAddress,
        purpose: str,
        request: RequestMessage[ResponseType],
        version: int,
        timeout_ms: int,
    ) -> ResponseType:
        """The timeout includes connecting. Raises BrokerUnreachableError."""
        client = self._client(address, purpose)
        try:
            async with asyncio.timeout(timeout_ms / 1000):
                return await client.ask(request, version, timeout_ms=2 * timeout_ms)
        except TimeoutError:
            raise BrokerUnreachableError(f"{address} did not respond within {timeout_ms} ms") from None

    async def ask[ResponseType: Message](
        self, purpose: str, request: RequestMessage[ResponseType], version: int, timeout_ms: int
    ) -> ResponseType:
        """Asks the last known leader. Raises BrokerUnreachableError."""
        if self.leader is None:
            try:
                await asyncio.wait_for(self._has_leader.wait(), min(timeout_ms, QUICK_TIMEOUT_MS) / 1000)
            except TimeoutError:
                raise BrokerUnreachableError("no controller is known to be active") from None
        assert self.leader is not None
        response = await self.ask_at(self.leader, purpose, request, version, timeout_ms)
        if getattr(response, "error_code", None) == NotControllerError.code:
            self.disconnect(purpose)
        return response

    def disconnect(self, purpose: str) -> None:
        """Makes the next request connect again, because one address may lead to several controllers."""
        if purpose in self._clients:
            self._clients.pop(purpose)[1].close()

    @property
    def is_dynamic(self) -> bool:
        """True if the metadata log has the voters and their addresses (KIP-853)."""
        return any(each.name == KRAFT_VERSION and each.max_version_level for each in self.versions.finalized_features)

    async def read_versions(self, address: ControllerAddress, purpose: str) -> None:
        """Raises BrokerUnreachableError."""
        request = ApiVersionsRequest(client_software_name="kstore", client_software_version="1")
        self.versions = await self.ask_at(address, purpose, request, API_VERSIONS_VERSION, QUICK_TIMEOUT_MS)

    def _client(self, address: ControllerAddress, purpose: str) -> BrokerClient:
        if self._is_closed:
            raise BrokerUnreachableError("this broker is stopping")
        if purpose in self._clients and self._clients[purpose][0] != address:
            self._clients.pop(purpose)[1].close()
        if purpose not in self._clients:
            endpoint = BrokerEndpoint(self._controllers.listener, *address, self._controllers.protocol)
            check = None if self.cluster_id is None else partial(check_controller, self.cluster_id)
            name = f"broker-{self._node_id}-{purpose}"
            client = BrokerClient.to(endpoint, self._security, client_id=name, check_peer=check)
            self._clients[purpose] = address, client
        return self._clients[purpose][1]

    def close(self) -> None:
        self._is_closed = True
        while self._clients:
            self._clients.popitem()[1][1].close()
