"""The client of the year. It repeats each request until it succeeds, and then changes the model."""

import random
from collections.abc import Callable, Mapping
from itertools import count
from typing import Any

from kstore._native.batches.builder import BatchBuilder
from kstore.coordinator.writes import ProducerEpoch
from kstore.model import TopicPartition
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.produce import ProduceRequest
from tests.aging.model import Model
from tests.sim.admin import DELETE_RECORDS_VERSION
from tests.sim.clients import INIT_VERSION, PRODUCE_VERSION, Client
from tests.sim.transactional_producer import ADD_PARTITIONS_VERSION, END_VERSION, FIND_VERSION, TRANSACTION, error_code
from tests.sim.world import World

KEYS = 30
VALUE_BYTES = 60


class Writer(Client):
    def __init__(self, world: World, models: Mapping[TopicPartition, Model]) -> None:
        super().__init__(world, "writer", random.Random(f"writer {world.plan.seed}"))
        self._models = models
        # Each batch and each transaction has a producer of its own, so brokers must forget them.
        self._numbers = count(1)
        self._transactional_id = ""
        self._producer = ProducerEpoch(-1, -1)

    async def write(self, batches: int, tombstones: float) -> None:
        for key in self._models:
            for _ in range(batches):
                await self._produce(key, ProducerEpoch(2**62 + next(self._numbers), 0), tombstones, None)

    async def begin_transaction(self) -> None:
        name = self._transactional_id = f"t{next(self._numbers)}"
        request = InitProducerIdRequest(transactional_id=name, transaction_timeout_ms=900_000)
        response = await self._ask_coordinator(request, INIT_VERSION)
        self._producer = ProducerEpoch(response.producer_id, response.producer_epoch)
        topic = AddPartitionsToTxnRequest.AddPartitionsToTxnTopic
        adding = AddPartitionsToTxnRequest(
            v3_and_below_transactional_id=name,
            v3_and_below_producer_id=self._producer.id,
            v3_and_below_producer_epoch=self._producer.epoch,
            v3_and_below_topics=[topic(name=key.topic, partitions=[key.partition]) for key in self._models],
        )
        await self._ask_coordinator(adding, ADD_PARTITIONS_VERSION)
        for key in self._models:
            await self._produce(key, self._producer, 0.2, name)

    async def end_transaction(self) -> None:
        commit, (producer_id, epoch) = self.choose.random() < 0.5, self._producer
        request = EndTxnRequest(
            transactional_id=self._transactional_id, producer_id=producer_id, producer_epoch=epoch, committed=commit
        )
        await self._ask_coordinator(request, END_VERSION)
        for model in self._models.values():
            model.end_transaction(producer_id, self.clock.now_ms(), commit=commit)

    async def delete_records(self) -> None:
        for key, model in self._models.items():
            if model.config.delete:
                offset = max(0, max(model.records) - self.choose.randrange(10))
                part = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=key.partition, offset=offset)
                topic = DeleteRecordsRequest.DeleteRecordsTopic(name=key.topic, partitions=[part])
                request = DeleteRecordsRequest(topics=[topic], timeout_ms=4000)
                await self._ask_leader(key, request, DELETE_RECORDS_VERSION, lambda r: r.topics[0].partitions[0])
                model.delete_before(offset, self.clock.now_ms())

    async def _produce(self, key: TopicPartition, producer: ProducerEpoch, tombstones: float, name: str | None) -> None:
        choose, now_ms = self.choose, self.clock.now_ms()
        records = [
            (b"k%d" % choose.randrange(KEYS), None if choose.random() < tombstones else choose.randbytes(VALUE_BYTES))
            for _ in range(choose.randint(1, 8))
        ]
        batch = BatchBuilder(
            producer_id=producer.id, producer_epoch=producer.epoch, base_sequence=0, is_transactional=bool(name)
        )
        for record in records:
            batch.append(now_ms, *record)
        part = ProduceRequest.PartitionProduceData(index=key.partition, records=bytes(batch.build()))
        topic = ProduceRequest.TopicProduceData(name=key.topic, partition_data=[part])
        request = ProduceRequest(transactional_id=name, acks=-1, timeout_ms=4000, topic_data=[topic])
        result = await self._ask_leader(key, request, PRODUCE_VERSION, lambda r: r.responses[0].partition_responses[0])
        for offset, record in enumerate(records, result.base_offset):
            self._models[key].append(offset, *record, now_ms, producer.id if name else None)

    async def _ask_leader(self, key: TopicPartition, request: Any, version: int, part: Callable[[Any], Any]) -> Any:
        while True:
            leader = await self.leader_of(key)
            response = None if leader is None else await self.ask(leader[0], request, version)
            if response is not None and not part(response).error_code:
                return part(response)
            self.forget_leader(key)
            await self.back_off()

    async def _ask_coordinator(self, request: Any, version: int) -> Any:
        finding = FindCoordinatorRequest(key_type=TRANSACTION, coordinator_keys=[self._transactional_id])
        while True:
            found = await self.ask(self.some_broker(), finding, FIND_VERSION)
            if found is not None and not found.coordinators[0].error_code:
                response = await self.ask(found.coordinators[0].host, request, version)
                if response is not None and not error_code(response):
                    return response
            await self.back_off()
