from abc import abstractmethod
from typing import ClassVar, NamedTuple

from kstore._native.codec.wire import Program
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.protocol.messages.add_partitions_to_txn import AddPartitionsToTxnRequest
from kstore.server.connections.connection import Request
from kstore.server.context import Context

class PartitionResult(NamedTuple):
    partition_index: int
    partition_error_code: int

class TopicResult(NamedTuple):
    name: str
    results_by_partition: list[PartitionResult]

class ProducerAdditionCore:
    context: Context
    request: Request
    transactional_id: str
    partitions: PartitionSet
    def __init__(self, context: Context, request: Request, asked: AddPartitionsToTxnRequest) -> None: ...
    def start(self) -> object: ...
    def complete(self, error: KafkaError | None) -> None: ...
    def response(self, code: int, other_codes: dict[TopicPartition, int] | None) -> bytes: ...

    # The steps that `ProducerAddition` in `add_partitions_to_txn.py` adds:

    producer_type: ClassVar[type[ProducerEpoch]]
    internal_topics: ClassVar[frozenset[str]]

    @staticmethod
    @abstractmethod
    def response_program(version: int, /) -> Program:
        """The program of AddPartitionsToTxnResponse."""

    @abstractmethod
    def refuse(self) -> bytes | None:
        """The response if the client lacks a permission, or names an internal or unknown partition. Else None."""

    @abstractmethod
    def error_code(self, error: KafkaError) -> int:
        """The code of the coordinator's error in the version of the request."""
