"""A producer with a transactional id: it writes one transaction after the other, retries requests as Java's producer
does, and may die in a transaction or be replaced by another one with its id (TransactionManager.java).
"""

import asyncio
import random
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore._native.batches.builder import BatchBuilder
from kstore.client.broker_client import BrokerClient
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import (
    BrokerUnreachableError,
    ConcurrentTransactionsError,
    CoordinatorLoadInProgressError,
    CoordinatorNotAvailableError,
    KafkaStorageError,
    LeaderNotAvailableError,
    NotCoordinatorError,
    NotEnoughReplicasAfterAppendError,
    NotEnoughReplicasError,
    NotLeaderOrFollowerError,
    OperationNotAttemptedError,
    ReplicaNotAvailableError,
    RequestTimedOutError,
    UnknownTopicOrPartitionError,
    UnstableOffsetCommitError,
)
from kstore.model import NO_PRODUCER_EPOCH, NO_PRODUCER_ID, TopicPartition
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest
from kstore.protocol.messages.produce import ProduceRequest
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from tests.sim.broker import PORT
from tests.sim.clients import INIT_VERSION, TIMEOUT_MS, Client
from tests.sim.invariants import Violation
from tests.sim.transactions import GROUPS_PARTITION, Transaction

if TYPE_CHECKING:
    from tests.sim.world import World

# The last versions before transaction version 2 (KIP-890).
ADD_PARTITIONS_VERSION, ADD_OFFSETS_VERSION, OFFSET_COMMIT_VERSION, END_VERSION, PRODUCE_VERSION = 3, 3, 4, 4, 11
FIND_VERSION, OFFSET_FETCH_VERSION = 4, 7
GROUP, TRANSACTION = 0, 1

NO_RESPONSE = -1
COORDINATOR_MOVED = {
    NO_RESPONSE,
    CoordinatorNotAvailableError.code,
    NotCoordinatorError.code,
    RequestTimedOutError.code,
}
COORDINATOR_BUSY = {
    ConcurrentTransactionsError.code,
    CoordinatorLoadInProgressError.code,
    UnknownTopicOrPartitionError.code,
    UnstableOffsetCommitError.code,
}
STALE_COORDINATOR_S = 5.0
# Share of the requests that arrive late.
LATE_SHARE = 0.02

PRODUCE_AGAIN = {
    NO_RESPONSE,
    KafkaStorageError.code,
    LeaderNotAvailableError.code,
    NotEnoughReplicasAfterAppendError.code,
    NotEnoughReplicasError.code,
    NotLeaderOrFollowerError.code,
    ReplicaNotAvailableError.code,
    RequestTimedOutError.code,
    UnknownTopicOrPartitionError.code,
}


class ProducerFailed(Exception):
    """This producer cannot go on: it was fenced, or it died. A new one may start with the same transactional id."""


class TransactionFailed(Exception):
    """The transaction has to be aborted."""


class Reply(NamedTuple):
    code: int
    response: Any
    is_repeated: bool  # an earlier request may have had an effect


class TransactionalProducer(Client):
    """`number` counts the producers with the same transactional id. Its group has the same name as the id."""

    def __init__(self, world: World, transactional_id: str, number: int, *, transactions: int | None = None) -> None:
        """`transactions` is the number of transactions to run. With None, the producer runs until the faults end."""
        name = f"{transactional_id}.{number}"
        super().__init__(world, name, random.Random(f"transactional producer {world.plan.seed} {name}"))
        self.transactional_id = transactional_id
        self.is_replaced = False
        self._number = number
        self._left = transactions
        self._late_share = LATE_SHARE
        self._producer = ProducerEpoch(NO_PRODUCER_ID, NO_PRODUCER_EPOCH)
        self._timeout_ms = self.choose.choice((3000, 8000, 20_000))
        self._coordinators: dict[int, str] = {}
        self._sequences: dict[TopicPartition, int] = {}

    async def run(self) -> None:
        is_initialized = False
        while self._has_more():
            try:
                if not is_initialized:
                    await self._initialize(ProducerEpoch(NO_PRODUCER_ID, NO_PRODUCER_EPOCH))
                    await self._check_offsets()
                    is_initialized = True
                await self._run_transaction()
                await asyncio.sleep(self.choose.choice((0, 0, 2)) * self.choose.random())
            except ProducerFailed:
                if self.is_replaced:
                    return
                is_initialized = False
        if not is_initialized:
            # This aborts a transaction that was left open. Its offsets would be unstable until its time-out.
            with suppress(ProducerFailed):
                await self._initialize(ProducerEpoch(NO_PRODUCER_ID, NO_PRODUCER_EPOCH))
        await self._check_offsets()

    def _has_more(self) -> bool:
        if self._left is None:
            return not self.world.is_quiet
        self._left -= 1
        return self._left >= 0

    async def ask(self, host: str, request: Any, version: int) -> Any:
        """Sometimes the request is held up in the network, and the producer repeats it over a new connection."""
        if self.world.is_quiet or self.choose.random() >= self._late_share:
            return await super().ask(host, request, version)
        asyncio.get_running_loop().create_task(self._arrive_late(host, request, version))
        return None

    async def _arrive_late(self, host: str, request: Any, version: int) -> None:
        with self.world.transactions.late_request(self._producer, type(request)):
            await asyncio.sleep(self.choose.choice((0.01, 0.5, 3.0)) * self.choose.random())
            client = BrokerClient(host, PORT, client_id=self.name)
            with suppress(BrokerUnreachableError):
                await client.ask(request, version, timeout_ms=TIMEOUT_MS)
            client.close()

    # --- one transaction ---

    async def _run_transaction(self) -> None:
        choose, book = self.choose, self.world.transactions
        transaction = book.begin(self.transactional_id, self.name, self._producer, self._timeout_ms / 1000)
        gives_up_at_s = self.world.loop.now + choose.choice((4, 10, 30))
        keys = choose.sample(self.world.transaction_keys, choose.randint(1, 3))
        try:
            await self._add_partitions(keys)
            await self._write(transaction, keys, gives_up_at_s)
            if choose.random() < 0.4:
                await self._commit_offsets(transaction)
        except TransactionFailed as error:
            book.counts[f"failed: {error}"] += 1
            self.world.trace(f"{transaction.name} fails: {error}")
            await self._end(transaction, commit=False)
            # Batches without a response leave a gap in the sequence (KIP-360).
            await self._initialize(self._producer)
            return
        await self._maybe_be_replaced()
        await self._end(transaction, commit=choose.random() < 0.7)

    async def _write(self, transaction: Transaction, keys: list[TopicPartition], gives_up_at_s: float) -> None:
        choose = self.choose
        for _ in range(choose.choice((1, 1, 2, 4))):
            await self._produce(transaction, choose.choice(keys), gives_up_at_s)
            if choose.random() < 0.4:  # so that faults find open transactions
                await asyncio.sleep(2 * choose.random())

    async def _maybe_be_replaced(self) -> None:
        """Sometimes the producer dies and leaves its transaction open, or another one starts with its id while it goes
        on, now or after a pause."""
        chance = self.choose.random()
        if chance < 0.06:
            self.world.transactions.counts["left open"] += 1
            self.world.trace(f"{self.name} dies and leaves its transaction open")
            downtime_s = 15 * self.choose.random()
            self.world.producer_downtime_s += downtime_s
            await asyncio.sleep(downtime_s)
            raise ProducerFailed("died")
        if chance < 0.12 and not self.is_replaced:
            self.is_replaced = True
            self.world.trace(f"{self.name} is replaced")
            self.world.start_transactional_producer(self.transactional_id, self._number + 1)
            await asyncio.sleep(self.choose.choice((0.0, 0.02, 10.0)) * self.choose.random())

    async def _add_partitions(self, keys: list[TopicPartition]) -> None:
        topics: dict[str, list[int]] = {}
        for topic, partition in keys:
            topics.setdefault(topic, []).append(partition)
        request = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=self.transactional_id,
            v3_and_below_producer_id=self._producer.id,
            v3_and_below_producer_epoch=self._producer.epoch,
            v3_and_below_topics=[
                AddPartitionsToTxnRequest.AddPartitionsToTxnTopic(name=topic, partitions=partitions)
                for topic, partitions in topics.items()
            ],
        )
        self._check((await self._ask_coordinator(TRANSACTION, request, ADD_PARTITIONS_VERSION)).code, request)

    async def _produce(self, transaction: Transaction, key: TopicPartition, gives_up_at_s: float) -> None:
        """Sends one batch until it is acknowledged."""
        choose, sequence = self.choose, self._sequences.get(key, 0)
        values = [
            f"{transaction.name}:{sequence + number}:".encode() + b"x" * choose.choice((4, 40, 200))
            for number in range(choose.choice((1, 1, 3)))
        ]
        self.world.ledger.sent += len(values)
        while (code := await self._send(transaction, key, sequence, values)) in PRODUCE_AGAIN:
            if self.world.loop.now > gives_up_at_s or choose.random() < 0.1:
                raise TransactionFailed("no response to Produce")
            self.forget_leader(key)
            await self.back_off()
        if code:
            raise TransactionFailed(f"Produce {code}")
        self.world.ledger.is_next(self.name, key, values)
        self._sequences[key] = sequence + len(values)

    async def _send(self, transaction: Transaction, key: TopicPartition, sequence: int, values: list[bytes]) -> int:
        leader = await self.leader_of(key)
        if leader is None:
            return NO_RESPONSE
        batch = BatchBuilder(
            producer_id=self._producer.id,
            producer_epoch=self._producer.epoch,
            base_sequence=sequence,
            is_transactional=True,
        )
        for value in values:
            batch.append(self.clock.now_ms(), None, value)
        part = ProduceRequest.PartitionProduceData(index=key.partition, records=bytes(batch.build()))
        request = ProduceRequest(
            transactional_id=self.transactional_id,
            acks=-1,
            timeout_ms=TIMEOUT_MS - 1000,
            topic_data=[ProduceRequest.TopicProduceData(name=key.topic, partition_data=[part])],
        )
        response = await self.ask(leader[0], request, PRODUCE_VERSION)
        if response is None:
            return NO_RESPONSE
        result = response.responses[0].partition_responses[0]
        code: int = result.error_code
        if code == 0:
            self.world.ledger.was_acknowledged(self.name, key, result.base_offset, values)
            transaction.partitions.add(key)
        return code

    async def _commit_offsets(self, transaction: Transaction) -> None:
        """The offset is the number of the transaction."""
        identity = {
            "transactional_id": self.transactional_id,
            "producer_id": self._producer.id,
            "producer_epoch": self._producer.epoch,
            "group_id": self.transactional_id,
        }
        adding = AddOffsetsToTxnRequest(**identity)
        self._check((await self._ask_coordinator(TRANSACTION, adding, ADD_OFFSETS_VERSION)).code, adding)
        part = TxnOffsetCommitRequest.TxnOffsetCommitRequestPartition(
            partition_index=0, committed_offset=transaction.number, committed_metadata=transaction.name
        )
        topic = TxnOffsetCommitRequest.TxnOffsetCommitRequestTopic(name=self.world.keys[0].topic, partitions=[part])
        committing = TxnOffsetCommitRequest(**identity, topics=[topic])
        self._check((await self._ask_coordinator(GROUP, committing, OFFSET_COMMIT_VERSION)).code, committing)
        transaction.partitions.add(GROUPS_PARTITION)

    def _check(self, code: int, request: Any) -> None:
        if code:
            raise TransactionFailed(f"{type(request).__name__} {code}")

    async def _end(self, transaction: Transaction, *, commit: bool) -> None:
        book = self.world.transactions
        transaction.may_commit = commit
        request = EndTxnRequest(
            transactional_id=self.transactional_id,
            producer_id=self._producer.id,
            producer_epoch=self._producer.epoch,
            committed=commit,
        )
        reply = await self._ask_coordinator(TRANSACTION, request, END_VERSION)
        self.world.trace_only("end", transaction.name, commit, reply.code)
        if reply.code == 0:
            if commit:
                book.on_commit_acknowledged(transaction)
            return
        if commit and not reply.is_repeated:
            book.on_commit_refused(transaction)
        book.counts[f"EndTxn {reply.code}"] += 1
        self.world.trace(f"{transaction.name} is not ended: error {reply.code}")
        raise ProducerFailed(f"EndTxn {reply.code}")

    # --- its id, its coordinators and its offsets ---

    async def _initialize(self, producer: ProducerEpoch) -> None:
        """Gets the producer id and a new epoch. `producer` is the present one, if the same producer continues."""
        request = InitProducerIdRequest(
            transactional_id=self.transactional_id,
            transaction_timeout_ms=self._timeout_ms,
            producer_id=producer.id,
            producer_epoch=producer.epoch,
        )
        reply = await self._ask_coordinator(TRANSACTION, request, INIT_VERSION)
        if reply.code:
            raise ProducerFailed(f"InitProducerId {reply.code}")
        self._producer = ProducerEpoch(reply.response.producer_id, reply.response.producer_epoch)
        self._sequences = {}

    async def _check_offsets(self) -> None:
        """Offsets of a transaction are there as soon as its commit is acknowledged. Only a coordinator that was paused
        may return older ones for a moment (docs/reference/promises.md, 2.6)."""
        patient_until_s = self.world.loop.now + STALE_COORDINATOR_S
        while True:
            try:
                return await self._compare_offsets()
            except Violation:
                if self.world.loop.now > patient_until_s:
                    raise
            self._coordinators.pop(GROUP, None)
            await self.back_off()

    async def _compare_offsets(self) -> None:
        book = self.world.transactions
        acknowledged = book.acknowledged_offsets.get(self.transactional_id, -1)
        topic = OffsetFetchRequest.OffsetFetchRequestTopic(name=self.world.keys[0].topic, partition_indexes=[0])
        request = OffsetFetchRequest(group_id=self.transactional_id, topics=[topic], require_stable=True)
        reply = await self._ask_coordinator(GROUP, request, OFFSET_FETCH_VERSION)
        if reply.code:
            raise Violation(f"{self.name} cannot read its offsets: error {reply.code}")
        found = reply.response.topics[0].partitions[0].committed_offset
        book.check_offset(self.name, self.transactional_id, found, acknowledged)

    async def _ask_coordinator(self, kind: int, request: Any, version: int) -> Reply:
        """Repeats the request while the coordinator has moved, is busy or is silent."""
        is_repeated = False
        while True:
            host = await self._coordinator(kind)
            if host is not None:
                response = await self.ask(host, request, version)
                code = NO_RESPONSE if response is None else error_code(response)
                if code not in COORDINATOR_MOVED and code not in COORDINATOR_BUSY:
                    return Reply(code, response, is_repeated)
                is_repeated = True
                if code in COORDINATOR_MOVED:
                    del self._coordinators[kind]
            await self.back_off()

    async def _coordinator(self, kind: int) -> str | None:
        if kind not in self._coordinators:
            request = FindCoordinatorRequest(key_type=kind, coordinator_keys=[self.transactional_id])
            response = await self.ask(self.some_broker(), request, FIND_VERSION)
            if response is None or response.coordinators[0].error_code:
                return None
            self._coordinators[kind] = response.coordinators[0].host
        return self._coordinators[kind]


def error_code(response: Any) -> int:
    """The first error of the response or of its partitions, or 0. OPERATION_NOT_ATTEMPTED does not count: the reason is
    at another partition."""
    codes = [getattr(response, "error_code", 0)]
    for topic in getattr(response, "results_by_topic_v3_and_below", ()):
        codes += [each.partition_error_code for each in topic.results_by_partition]
    for topic in getattr(response, "topics", ()):
        codes += [each.error_code for each in topic.partitions]
    return next((code for code in codes if code not in (0, OperationNotAttemptedError.code)), 0)
