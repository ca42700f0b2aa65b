"""Requests of coordinators, leaders and repairs to other brokers, in a cluster."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple

from kstore.client.broker_client import CONNECT_TIMEOUT_S, BrokerClient, NewClient
from kstore.cluster.image import BrokerEndpoint
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import NONE, BrokerUnreachableError, CoordinatorNotAvailableError, InvalidRequestError, error_of
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.api_keys import api_name
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.protocol.schema import Message, RequestMessage
from kstore.replica.peer_questions import marker_client_id
from kstore.server.metadata.contact import Contact, LostContact
from kstore.server.metadata.member import Member

# A connection can break without notice, and consumers wait for the markers on it. So it is replaced after a short
# time, if a new one can be opened. That time is twice what the last request has waited, because the other broker may
# only be slow.
FIRST_TIMEOUT_MS = 3000
LONGEST_TIMEOUT_MS = 30_000
RECONNECT_PAUSE_S = 1
# Failed requests stop counting as a lost contact after this time. It is longer than an attempt to connect.
LAPSE_S = CONNECT_TIMEOUT_S + 5
ADD_PARTITIONS_VERSION = 4


class Purpose(NamedTuple):
    broker_id: int
    api_key: int


class Link(NamedTuple):
    endpoint: BrokerEndpoint
    client: BrokerClient


class OtherBrokers:
    def __init__(self, cluster: Member, node_id: int, new_client: NewClient) -> None:
        self._new_client = new_client
        self._cluster = cluster
        self._node_id = node_id
        # Broker id and API -> client. A broker handles the requests of a connection in order, and a marker waits for
        # replicas. So a verification has a connection of its own.
        self._clients: dict[Purpose, Link] = {}
        self._timeouts_ms: dict[Purpose, int] = {}
        self._contacts: dict[Purpose, Contact] = {}
        self._link_numbers = count()
        self._is_closed = False

    def leader_of(self, key: TopicPartition) -> int:
        topic = self._cluster.image.topics.get(key.topic)
        partition = None if topic is None else topic.partitions.get(key.partition)
        return NO_LEADER if partition is None else partition.leader

    def by_leader(self, partitions: PartitionSet) -> dict[int, PartitionSet]:
        return partitions.by_leader(self._cluster.image.topics)

    async def deleted(self, partitions: Collection[TopicPartition]) -> set[TopicPartition]:
        """Raises SessionLostError."""
        return await self._cluster.deleted_partitions(partitions)

    async def add_partitions(
        self,
        coordinator: TopicPartition,
        transactional_id: str,
        producer: ProducerEpoch,
        partitions: Collection[TopicPartition],
        *,
        verify_only: bool,
    ) -> dict[TopicPartition, int]:
        """Sends AddPartitionsToTxn to the leader of `coordinator`, to add the partitions or only to verify them.

        Returns their error codes. Raises KafkaError.
        """
        topics: dict[str, list[int]] = {}
        for topic, index in partitions:
            topics.setdefault(topic, []).append(index)
        request = AddPartitionsToTxnRequest(
            transactions=[
                AddPartitionsToTxnRequest.AddPartitionsToTxnTransaction(
                    transactional_id=transactional_id,
                    producer_id=producer.id,
                    producer_epoch=producer.epoch,
                    verify_only=verify_only,
                    topics=[
                        AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=name, partitions=indexes)
                        for name, indexes in topics.items()
                    ],
                )
            ]
        )
        leader = self.leader_of(coordinator)
        try:
            if leader == NO_LEADER:
                raise BrokerUnreachableError(f"{coordinator} has no known leader")
            response = await self.ask(leader, request, ADD_PARTITIONS_VERSION)
        except BrokerUnreachableError as error:
            raise CoordinatorNotAvailableError(str(error)) from None
        if response.error_code != NONE:
            raise error_of(response.error_code, f"broker {leader} refuses to look at transactions")
        return {
            TopicPartition(topic.name, partition.partition_index): partition.partition_error_code
            for result in response.results_by_transaction
            for topic in result.topic_results
            for partition in topic.results_by_partition
        }

    async def ask[ResponseType: Message](
        self, broker_id: int, request: RequestMessage[ResponseType], version: int
    ) -> ResponseType:
        """Sends a request to another broker and returns its response. Raises BrokerUnreachableError."""
        if self._is_closed:
            raise BrokerUnreachableError("this broker is stopping")
        endpoint = self._cluster.endpoint_of(broker_id)
        purpose = Purpose(broker_id, type(request).api_key)
        known = self._clients.get(purpose)
        if known is None or known.endpoint != endpoint:
            if known is not None:
                known.client.close()
            known = self._clients[purpose] = self._new_link(broker_id, endpoint)
        loop, timeout_ms = asyncio.get_running_loop(), self._timeouts_ms.get(purpose, FIRST_TIMEOUT_MS)
        began_s = loop.time()
        replacing: asyncio.TimerHandle | asyncio.Task[None]

        def replace() -> None:
            nonlocal replacing
            replacing = loop.create_task(self._replace(purpose, known, timeout_ms))

        replacing = loop.call_later(timeout_ms / 1000, replace)
        try:
            response = await known.client.ask(request, version, timeout_ms=LONGEST_TIMEOUT_MS)
        except BrokerUnreachableError as error:
            if self._clients.get(purpose) is known:
                if purpose not in self._contacts:
                    sending = f"sending {api_name(purpose.api_key)} to"
                    self._contacts[purpose] = Contact(broker_id, sending, lapse_s=LAPSE_S)
                self._contacts[purpose].on_failure(error, began_s)
                self._clients.pop(purpose).client.close()  # the next connection gets the next number
            raise
        finally:
            replacing.cancel()
            waited_ms = min(round(1000 * (loop.time() - began_s)), timeout_ms)
            self._timeouts_ms[purpose] = min(max(FIRST_TIMEOUT_MS, 2 * waited_ms), LONGEST_TIMEOUT_MS)
        self._contacts.pop(purpose, None)
        return response

    def lost_contacts(self) -> Iterator[LostContact]:
        return (lost for contact in self._contacts.values() for lost in contact.losses())

    def _new_link(self, broker_id: int, endpoint: BrokerEndpoint) -> Link:
        client_id = marker_client_id(self._node_id, self._cluster.broker_epoch, next(self._link_numbers))
        return Link(endpoint, self._new_client(broker_id, endpoint, client_id))

    async def _replace(self, purpose: Purpose, silent: Link, timeout_ms: int) -> None:
        """Fails the requests on a silent connection as soon as a new one is open."""
        link = self._new_link(purpose.broker_id, silent.endpoint)
        while True:
            with suppress(BrokerUnreachableError, InvalidRequestError):
                await link.client.connect()
                break
            await sleep(RECONNECT_PAUSE_S)
        if self._clients.get(purpose) is silent and not self._is_closed:
            self._clients[purpose] = link
            silent.client.close(f"{link.client.host}:{link.client.port} did not respond within {timeout_ms} ms")
        else:
            link.client.close()

    def on_brokers_failed(self, broker_ids: Collection[int]) -> None:
        """Fails the requests to these brokers at once, because their partitions have other leaders now."""
        for purpose in [each for each in self._clients if each.broker_id in broker_ids]:
            self._clients.pop(purpose).client.close()
        self._contacts = {key: each for key, each in self._contacts.items() if key.broker_id not in broker_ids}

    def close(self) -> None:
        self._is_closed = True
        for _, client in self._clients.values():
            client.close()
