"""Asks leaders for the latest offsets of a topic, with ListOffsets requests of its own.

librdkafka's `get_watermark_offsets` is no judge of an end offset: after a retry it may return the log start as the end.
"""

import asyncio
from itertools import cycle

from kstore.client.broker_client import BrokerClient
from kstore.errors import BrokerUnreachableError, InvalidRequestError
from kstore.model import LATEST_TIMESTAMP
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.schema import Message, RequestMessage
from kstore.replica.partition import CONSUMER

METADATA_VERSION, LIST_VERSION = 9, 5
TIMEOUT_MS = 2000

Address = tuple[str, int]


class LatestOffsets:
    """Keeps asking a leader until it fails or refuses, as a client with cached metadata does."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        addresses = (each.rpartition(":") for each in bootstrap.split(","))
        self._bootstrap = cycle([(host, int(port)) for host, _, port in addresses])
        self._topic = topic
        self._leaders: dict[int, Address] = {}
        self._clients: dict[Address, BrokerClient] = {}

    async def ask(self, partition: int, isolation_level: int, replica_id: int = CONSUMER) -> int | None:
        """The latest offset, or None if this attempt has failed."""
        if partition not in self._leaders:
            await self._find_leaders()
        if (leader := self._leaders.get(partition)) is None:
            return None
        kind = ListOffsetsRequest
        asked = kind.ListOffsetsPartition(partition_index=partition, timestamp=LATEST_TIMESTAMP)
        topics = [kind.ListOffsetsTopic(name=self._topic, partitions=[asked])]
        request = kind(replica_id=replica_id, isolation_level=isolation_level, topics=topics)
        response = await self._send(leader, request, LIST_VERSION)
        if response is None or response.topics[0].partitions[0].error_code:
            del self._leaders[partition]
            return None
        return response.topics[0].partitions[0].offset

    def close(self) -> None:
        for client in self._clients.values():
            client.close()

    async def _find_leaders(self) -> None:
        topics = [MetadataRequest.MetadataRequestTopic(name=self._topic)]
        request = MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        if (response := await self._send(next(self._bootstrap), request, METADATA_VERSION)) is not None:
            brokers = {each.node_id: (each.host, each.port) for each in response.brokers}
            for each in response.topics[0].partitions:
                if each.leader_id in brokers:
                    self._leaders.setdefault(each.partition_index, brokers[each.leader_id])

    async def _send[ResponseType: Message](
        self, address: Address, request: RequestMessage[ResponseType], version: int
    ) -> ResponseType | None:
        if address not in self._clients:
            self._clients[address] = BrokerClient(*address, client_id="latest-offsets")
        try:
            async with asyncio.timeout(TIMEOUT_MS / 1000):
                return await self._clients[address].ask(request, version, timeout_ms=TIMEOUT_MS)
        except BrokerUnreachableError, InvalidRequestError, TimeoutError:
            self._clients.pop(address).close()
            return None
