"""Tells other brokers which replicas lie on a full disk here, and asks which of theirs have space (rule full-disk).

An answer also proves that its broker is alive, which a place in the ISR does not. Kafka and kstore 0.9 do not look at
their disks, so their replicas count as having space unless they are offline.
"""

import asyncio
from collections.abc import Mapping, Set
from typing import TYPE_CHECKING, NamedTuple

from kstore.client.broker_client import BrokerClient
from kstore.errors import NONE, BrokerUnreachableError, InvalidRequestError, KafkaStorageError
from kstore.log.storage.log_dir import LogDir
from kstore.model import TopicPartition
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.replica.full_replicas import REPORT_MS, VALID_MS
from kstore.replica.peer_questions import SPACE_VERSION, full_in, space_client_id, space_request, with_space_in
from kstore.server.metadata.member import Member
from kstore.server.replication.peers import client_to

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# The partitions to ask a broker about, each with whether the disk of this broker's replica is full.
type Question = Mapping[TopicPartition, bool]


class Answer(NamedTuple):
    asked_ms: int
    with_space: Set[TopicPartition]


class PeerSpace:
    def __init__(self, context: CoreContext, member: Member) -> None:
        self._context = context
        self._member = member
        self._clients: dict[int, BrokerClient] = {}
        self._asking: set[int] = set()
        self._next_ms: dict[int, int] = {}
        # The last question to each broker, if it has reported a full disk.
        self._reports: dict[int, Question] = {}
        self._answers: dict[int, Answer] = {}
        # The answers to earlier questions do not count.
        self._since_ms = 0
        self._is_closed = False

    def forget_answers(self) -> None:
        self._since_ms = self._context.clock.monotonic_ms()
        self._next_ms.clear()

    def answers(self) -> dict[int, Set[TopicPartition]]:
        """The brokers that have answered lately, each with its replicas that have space."""
        earliest_ms = max(self._since_ms, self._context.clock.monotonic_ms() - VALID_MS)
        return {broker: each.with_space for broker, each in self._answers.items() if each.asked_ms >= earliest_ms}

    def ask(self, questions: Mapping[int, Question]) -> None:
        """Starts the questions that are due, by broker id, and closes the connections to all other brokers."""
        now_ms = self._context.clock.monotonic_ms()
        # One more question takes a report back, so that producers need not wait until it has expired.
        ended = {broker: dict.fromkeys(old, False) for broker, old in self._reports.items() if broker not in questions}
        questions = {**ended, **questions}
        for broker_id in sorted(self._clients.keys() - questions.keys() - self._asking):
            self._drop(broker_id)
        for broker_id, question in questions.items():
            if not self._is_closed and broker_id not in self._asking and now_ms >= self._next_ms.get(broker_id, now_ms):
                self._asking.add(broker_id)
                self._next_ms[broker_id] = now_ms + REPORT_MS
                self._reports[broker_id] = question
                if not any(question.values()):
                    del self._reports[broker_id]
                self._context.start_task(self._ask(broker_id, question, now_ms))

    def close(self) -> None:
        self._is_closed = True
        for broker_id in list(self._clients):
            self._drop(broker_id)

    async def _ask(self, broker_id: int, question: Question, asked_ms: int) -> None:
        try:
            if not self._is_closed:
                async with asyncio.timeout(VALID_MS / 1000):
                    request = space_request(question)
                    response = await self._client_of(broker_id).ask(request, SPACE_VERSION, timeout_ms=VALID_MS)
                self._answers[broker_id] = Answer(asked_ms, with_space_in(response))
        except BrokerUnreachableError, InvalidRequestError, TimeoutError:
            self._drop(broker_id)
        finally:
            self._asking.discard(broker_id)

    def _client_of(self, broker_id: int) -> BrokerClient:
        """Raises BrokerUnreachableError if the broker is not known to be alive."""
        if broker_id not in self._clients:
            context, endpoint = self._context, self._member.endpoint_of(broker_id)
            self._clients[broker_id] = client_to(context, broker_id, endpoint, space_client_id(context.node_id))
        return self._clients[broker_id]

    def _drop(self, broker_id: int) -> None:
        self._answers.pop(broker_id, None)
        if (client := self._clients.pop(broker_id, None)) is not None:
            client.close()


async def answer_space_question(context: CoreContext, broker_id: int, asked: ListOffsetsRequest) -> ListOffsetsResponse:
    """Notes the sender's full replicas, and gives an error for each replica here that could not take more records."""
    replicas = context.replicas
    replicas.full_replicas.on_report(broker_id, full_in(asked), context.clock.monotonic_ms())
    stalled = context.hung_disks.stalled_paths
    with_space: list[LogDir] = []
    for log_dir in replicas.logs.live_dirs:
        # The last check of an idle disk may be seconds old, and the disks of a cluster often fill together.
        if log_dir.path not in stalled and await context.loop.run_in_executor(None, log_dir.space.confirm_margin):
            with_space.append(log_dir)

    def result_of(topic: str, index: int) -> ListOffsetsResponse.ListOffsetsPartitionResponse:
        partition = replicas.partitions.get((topic, index))
        code = NONE if partition is not None and partition.log.log_dir in with_space else KafkaStorageError.code
        return ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=index, error_code=code)

    return ListOffsetsResponse(
        topics=[
            ListOffsetsResponse.ListOffsetsTopicResponse(
                name=topic.name, partitions=[result_of(topic.name, each.partition_index) for each in topic.partitions]
            )
            for topic in asked.topics
        ]
    )
