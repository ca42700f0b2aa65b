"""Keeps asking the controller for a sign of life.

With ZooKeeper a broker sends nothing to the controller until an ISR changes or it shuts down. It would notice a blocked
port only then, and its connection might by then be one that can no longer be opened.
"""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore.errors import BrokerUnreachableError, InvalidRequestError
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.server.metadata.contact import Contact, LostContact
from kstore.server.metadata.member import Member
from kstore.server.replication.alter_partition_manager import TIMEOUT_MS

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

ASK_MS = 3000


class ControllerContact:
    def __init__(self, context: CoreContext, member: Member) -> None:
        self._context = context
        self._member = member
        self._contact = Contact(None, "asking")
        self._sent_s = math.inf

    async def ask(self) -> None:
        """Does not wait for the response, because a stop waits for the periodic tasks."""
        if self._sent_s == math.inf and not self._member.is_stopping:
            self._sent_s = self._context.loop.time()
            self._context.start_task(self._ask())

    async def _ask(self) -> None:
        try:
            if not self._member.is_stopping:
                await self._member.ask_controller(ApiVersionsRequest(), 0, timeout_ms=TIMEOUT_MS)
            self._contact.on_success()
        except (BrokerUnreachableError, InvalidRequestError) as error:
            self._contact.on_failure(error, self._sent_s)
        finally:
            self._sent_s = math.inf

    def losses(self) -> Iterator[LostContact]:
        return self._contact.losses(self._sent_s)
