"""The first batch of a transaction in a partition: a Produce request adds the partition, or verifies it (KIP-890)."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import OutOfOrderSequenceError, TransactionalIdAuthorizationError
from kstore.model import INTERNAL_TOPICS
from kstore.replica.partition import Partition
from kstore.replica.refused_batches import producer_fields
from kstore.server.handlers.produce_core import ADDITION_FROM, ProduceCore, is_transactional
from kstore.server.transactions.transaction_coordinator import has_begun

if TYPE_CHECKING:
    from kstore.server.transactions.addition import Addition
    from kstore.server.transactions.verification import Verification

ABORTABLE_FROM = 11


def add_partitions(operation: ProduceCore) -> Addition | None:
    """Adds the partitions of the request to its transaction. None if there is nothing to add."""
    context, payload, buffer = operation.handler.context, operation.payload, operation.buffer
    found = [
        (partition, position)
        for topic, index, position, size in payload
        if topic not in (operation.denials or ())
        and topic not in INTERNAL_TOPICS
        and (partition := context.replicas.partitions.get((topic, index))) is not None
        and is_transactional(buffer, position, size)
    ]
    if not found or payload.transactional_id is None:
        return None
    _, position = found[0]
    batch = producer_fields(buffer, position)
    producer = ProducerEpoch(batch.producer_id, batch.epoch)
    return context.transactions.add_partitions(payload.transactional_id, producer, [each for each, _ in found])


def verify_transaction(operation: ProduceCore, partition: Partition, position: int, size: int) -> Verification | None:
    """Raises KafkaError if the batch is transactional and the partition does not belong to the transaction. Returns a
    Verification if another broker has to be asked.

    `ProduceCore.is_added` skips this call for a batch that passes all checks here, so it needs each new check too.
    """
    if not is_transactional(operation.buffer, position, size):
        return None
    transactional_id, version = operation.payload.transactional_id, operation.request.api_version
    if transactional_id is None:
        raise TransactionalIdAuthorizationError("a transactional batch needs a transactional id")
    batch = producer_fields(operation.buffer, position)
    producer = ProducerEpoch(batch.producer_id, batch.epoch)
    knows_abortable = version >= ABORTABLE_FROM
    addition = operation.addition
    if addition is not None and addition.error is not None and not has_begun(partition, producer):
        from kstore.server.transactions.verification import client_error

        raise client_error(addition.error, knows_abortable=knows_abortable)
    transactions = operation.handler.context.transactions
    found = transactions.verify(partition, transactional_id, producer, addition, knows_abortable=knows_abortable)
    # Since transaction version 2 the first batch of a producer in a partition has sequence 0. So a later batch cannot
    # overtake one that was refused.
    if version >= ADDITION_FROM and batch.sequence != 0 and producer.id not in partition.log.producer_state.producers:
        raise OutOfOrderSequenceError(f"the first batch of producer {producer.id} has sequence {batch.sequence}, not 0")
    return found


async def ask_coordinator(operation: ProduceCore, verifications: Sequence[Verification]) -> None:
    if verifications:
        transactional_id = operation.payload.transactional_id
        assert transactional_id is not None
        await operation.handler.context.transactions.ask_other_coordinator(transactional_id, verifications)
