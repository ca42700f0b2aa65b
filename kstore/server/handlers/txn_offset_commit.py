"""TxnOffsetCommit

API 28, versions 0-6
KIP-98, KIP-447 members (3), KIP-890 the broker adds the partition to the transaction (5)
KIP-1319 topic ids, and the errors of the consumer protocol (6)
Kafka: KafkaApis.handleTxnOffsetCommitRequest, TxnOffsetCommitRequest.json
"""

from typing import TYPE_CHECKING

from kstore.coordinator.group.decision_context import commit_append_error
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.group.results import ErrorCodes
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    KafkaError,
)
from kstore.errors.frames import drop_frames
from kstore.model import GROUPS_TOPIC
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest, TxnOffsetCommitResponse
from kstore.protocol.schema import as_structs
from kstore.replica.partition import Partition
from kstore.server.access.actions import READ_GROUP, READ_TOPIC, WRITE_TRANSACTIONAL_ID
from kstore.server.access.authorizer import Authorizer
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.offset_commit_core import CheckedOffsets, name_topics
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond, run_for
from kstore.server.transactions.verification import client_error

if TYPE_CHECKING:
    from kstore.server.transactions.addition import Addition
    from kstore.server.transactions.verification import Verification

# Clients of earlier versions may crash after COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296).
LOADING_FROM = 2
ABORTABLE_FROM = 4
ADDITION_FROM = 5
IDS_FROM = 6


def handle(context: Context, request: Request) -> object:
    asked = TxnOffsetCommitRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= IDS_FROM:
        name_topics(context, asked.topics)
    checked = CheckedOffsets(context, asked.topics, denials_of(context.authorizer, request, asked))
    if not checked.offsets:
        return respond(request, answer(checked, [], request.api_version))
    pending = PendingResponse(request, lambda outcome: answer(checked, outcome, request.api_version))
    commit = CommitRequest(
        group_id=asked.group_id,
        member_id=asked.member_id,
        group_instance_id=asked.group_instance_id,
        generation_id=asked.generation_id,
        offsets=checked.offsets,
        producer=ProducerEpoch(asked.producer_id, asked.producer_epoch),
        knows_group_errors=request.api_version >= IDS_FROM,
    )
    return TransactionalCommit(context, request, asked.transactional_id, commit, pending).start()


def denials_of(authorizer: Authorizer, request: Request, asked: TxnOffsetCommitRequest) -> dict[str, KafkaError]:
    """The topics whose offsets the client may not commit."""
    topics = [topic.name for topic in asked.topics]
    denial = authorizer.denial(request, WRITE_TRANSACTIONAL_ID, asked.transactional_id)
    if denial := denial or authorizer.denial(request, READ_GROUP, asked.group_id):
        return dict.fromkeys(topics, denial)
    return authorizer.denials(request, READ_TOPIC, (name for name in topics if name is not None))


class TransactionalCommit:
    """Commits offsets if the partition of the group belongs to the transaction. Since version 5 it adds the partition
    first, because the producer does not."""

    def __init__(
        self,
        context: Context,
        request: Request,
        transactional_id: str,
        commit: CommitRequest,
        pending: PendingResponse,
    ) -> None:
        self._context = context
        self._request = request
        self._transactional_id = transactional_id
        self._commit = commit
        self._pending = pending
        self._addition: Addition | None = None

    def start(self) -> object:
        if self._request.api_version >= ADDITION_FROM:
            run_for(self._context, self._request, self._add_first())
        else:
            self._verify_and_write()
        return self._pending.response_or_pending()

    async def _add_first(self) -> None:
        try:
            await self._add_partition()
        except KafkaError as error:
            self._refuse(error)
        else:
            self._verify_and_write()

    def _verify_and_write(self) -> None:
        try:
            verification = self._verify()
        except KafkaError as error:
            self._refuse(error)
        else:
            if verification is None:
                self._write()
            else:
                run_for(self._context, self._request, self._write_after(verification))

    async def _write_after(self, verification: Verification) -> None:
        await self._context.transactions.ask_other_coordinator(self._transactional_id, [verification])
        try:
            verification.check()
        except KafkaError as error:
            self._refuse(error)
        else:
            self._write()
            self._context.effects.end_turn()

    def _refuse(self, error: KafkaError) -> None:
        self._pending.complete(commit_append_error(drop_frames(error)))

    def _partition(self) -> Partition:
        index = self._context.groups.partition_for(self._commit.group_id)
        return self._context.replicas.get(GROUPS_TOPIC, index)

    def _verify(self) -> Verification | None:
        """Checks that the group's partition belongs to the transaction.

        Raises KafkaError: see `TransactionCoordinator.verify`.
        """
        assert self._commit.producer is not None
        return self._context.transactions.verify(
            self._partition(),
            self._transactional_id,
            self._commit.producer,
            self._addition,
            knows_abortable=self._request.api_version >= ABORTABLE_FROM,
        )

    async def _add_partition(self) -> None:
        """Adds the group's partition to the transaction. Raises KafkaError."""
        assert self._commit.producer is not None
        addition = self._addition = self._context.transactions.add_partitions(
            self._transactional_id, self._commit.producer, [self._partition()]
        )
        if addition is not None:
            await addition.finish()
            if addition.error is not None:
                raise client_error(addition.error, knows_abortable=True)

    def _write(self) -> None:
        commit, pending = self._commit, self._pending
        self._context.groups.decide(
            commit.group_id, pending, lambda shard, monotonic_ms: shard.commit_offsets(pending, commit, monotonic_ms)
        )


def answer(checked: CheckedOffsets, outcome: ErrorCodes | KafkaError, version: int) -> TxnOffsetCommitResponse:
    if isinstance(outcome, CoordinatorLoadInProgressError) and version < LOADING_FROM:
        outcome = CoordinatorNotAvailableError(str(outcome))
    topics = as_structs(TxnOffsetCommitResponse.TxnOffsetCommitResponseTopic, checked.results(outcome))
    return TxnOffsetCommitResponse(topics=topics)
