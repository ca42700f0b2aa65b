"""Reads the settings of topics again, before a step that outdated ones must not cause (rule explicit-off)."""

import asyncio

from kstore.cluster.image import TOPIC_RESOURCE
from kstore.server.core_context import CoreContext


class SettingsCheck:
    """All callers that wait share the next read, because an election may concern thousands of partitions."""

    def __init__(self, context: CoreContext) -> None:
        self._context = context
        self._turn = asyncio.Lock()
        self._waiting: dict[object, str] = {}

    async def confirm(self, topic: str) -> None:
        """Returns when the image has all changes from before this call. Raises KafkaError."""
        ticket = object()
        self._waiting[ticket] = topic
        try:
            async with self._turn:
                if ticket in self._waiting:
                    served = dict(self._waiting)
                    names = sorted(set(served.values()))
                    await self._context.topics.refresh_configs([(TOPIC_RESOURCE, name) for name in names])
                    for each in served:
                        self._waiting.pop(each, None)
        finally:
            self._waiting.pop(ticket, None)
