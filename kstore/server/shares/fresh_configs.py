"""Brings configurations up to date before a decision that cannot be undone.

A broker of a cluster hears of a confirmed change a little later. One question to ZooKeeper or the controller is under
way at a time, and all later callers share the next one. An outage delays its callers only once.
"""

import asyncio
import logging
from asyncio.tasks import sleep

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import KafkaError
from kstore.server.shares.state_client import LONGEST_BACKOFF_S, StateClient

rarely = RateLimitedLogger(logging.getLogger(__name__))

PATIENCE_S = 3


class FreshConfigs:
    def __init__(self, client: StateClient) -> None:
        self._client = client
        self._context = client.context
        self._wanted: set[tuple[int, str]] = set()
        self._waiting: list[asyncio.Future[bool]] = []  # the oldest first
        self._is_asking = False
        self._is_overdue = False

    async def refresh(self, resource_type: int, name: str) -> bool:
        """True if the image now has each change that was confirmed before. Otherwise it has the last known values."""
        context = self._context
        if not context.backend.has_other_brokers:
            return True
        if self._is_overdue:
            return False
        self._wanted.add((resource_type, name))
        self._waiting.append(answer := context.loop.create_future())
        if not self._is_asking:
            self._is_asking = True
            context.start_task(self._ask_all())
        return bool(await answer)

    async def _ask_all(self) -> None:
        try:
            while self._waiting:
                wanted, self._wanted, count = sorted(self._wanted), set(), len(self._waiting)
                timer = self._context.loop.call_later(PATIENCE_S, self._on_overdue)
                try:
                    self._answer(count, is_fresh=await self._ask(wanted))
                finally:
                    timer.cancel()
        finally:
            self._is_asking = self._is_overdue = False
            self._answer(len(self._waiting), is_fresh=False)

    async def _ask(self, wanted: list[tuple[int, str]]) -> bool:
        while not self._client.is_stopping:
            try:
                await self._context.topics.refresh_configs(wanted)
            except KafkaError as error:
                rarely.log(None, logging.WARNING, "share groups have only their last known settings: %s", error)
                await sleep(LONGEST_BACKOFF_S)
            else:
                return True
        return False

    def _on_overdue(self) -> None:
        self._is_overdue = True
        self._answer(len(self._waiting), is_fresh=False)

    def _answer(self, count: int, *, is_fresh: bool) -> None:
        for answer in self._waiting[:count]:
            if not answer.done():
                answer.set_result(is_fresh)
        del self._waiting[:count]
