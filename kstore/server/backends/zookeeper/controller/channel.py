"""Sends the controller's requests to one broker: one at a time, in order, and again until the broker responds.

Kafka: RequestSendThread in ControllerChannelManager.scala.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cluster.controller.broker_requests import BrokerRequest, ControllerResponse
from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.errors import BrokerUnreachableError, ClusterAuthorizationError, InvalidRequestError
from kstore.errors.names import error_name
from kstore.server.metadata.contact import Contact
from kstore.server.replication.peers import client_to

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_MS = 30_000
RETRY_S = 0.1
# The broker logs each denial, and only an operator can end them.
DENIED_RETRY_S = 1

# Called with broker id, request and response.
type ResponseHandler = Callable[[int, BrokerRequest, ControllerResponse], None]


class Channel:
    """The queue of requests to one registration of a broker. A broker that registers again gets a new channel."""

    def __init__(
        self, context: CoreContext, broker: BrokerImage, endpoint: BrokerEndpoint, on_response: ResponseHandler
    ) -> None:
        self.broker_epoch = broker.epoch
        self.endpoint = endpoint
        self._broker_id = broker.id
        self._on_response = on_response
        self._loop = context.loop
        self._client = client_to(context, broker.id, endpoint, f"controller-{context.node_id}")
        self._queue: asyncio.Queue[tuple[BrokerRequest, asyncio.Future[ControllerResponse]]] = asyncio.Queue()
        # Responses that have not arrived yet, in the order of their requests.
        self.pending: dict[asyncio.Future[ControllerResponse], None] = {}
        self.contact = Contact(broker.id, "sending the controller's requests to")
        self._stopped = False
        self._task = context.start_task(self._run())

    def send(self, request: BrokerRequest) -> asyncio.Future[ControllerResponse]:
        response: asyncio.Future[ControllerResponse] = self._loop.create_future()
        self.pending[response] = None
        self._queue.put_nowait((request, response))
        return response

    def stop(self) -> None:
        # asyncio drops the cancellation if a response arrives in the same loop iteration, so the flag is needed too.
        self._stopped = True
        self._task.cancel()
        self._client.close()
        for response in self.pending:
            response.cancel()
        self.pending.clear()

    async def _run(self) -> None:
        while not self._stopped:
            request, response = await self._queue.get()
            body = await self._send_until_answered(request)
            self.contact.on_success()
            self.pending.pop(response, None)
            if body is None or self._stopped:
                return
            if not response.done():
                response.set_result(body)
            self._on_response(self._broker_id, request, body)

    async def _send_until_answered(self, request: BrokerRequest) -> ControllerResponse | None:
        """Repeats a request until the broker responds. Returns the response, or None if this channel is stopped.

        Unlike Kafka, it also repeats a denied request, or the broker would never learn of that change.
        """
        logged = ""
        while not self._stopped:
            sent_s = self._loop.time()
            try:
                response = await self._client.ask(request.message, request.version, timeout_ms=REQUEST_TIMEOUT_MS)
            except (BrokerUnreachableError, InvalidRequestError) as error:
                failure, pause_s = str(error), RETRY_S
            else:
                if response.error_code != ClusterAuthorizationError.code:
                    return response
                failure, pause_s = error_name(response.error_code), DENIED_RETRY_S
            self.contact.on_failure(failure, sent_s)
            if failure != logged and not self._stopped:
                logged = failure
                log.info("broker %d: retrying a request of the controller: %s", self._broker_id, failure)
            await sleep(pause_s)
        return None
