"""Refused batches that their producers will send again. Later batches of the same producer wait for them.

An idempotent producer has up to five batches in flight for a partition. If the first is refused, two things go wrong
without this rule (rule refused-batch-first; VerificationStateEntry.java has it for transactions only):

- A partition that does not know the producer accepts the second batch, because an unknown producer may start at any
  sequence. librdkafka takes that for the acknowledgement of the first, whose records are lost.
- A partition that knows the producer responds OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka starts a new producer epoch, and
  sends batches again that other partitions have stored.

The table belongs to the broker and not to a log, because a batch may be refused before its partition is here.
"""

from collections import OrderedDict
from struct import Struct
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.batches.batch import HEADER_SIZE
from kstore.errors import KafkaError, KafkaStorageError, MessageTooLargeError, NotEnoughReplicasError, RetriableError
from kstore.log.producers.producer_state import ProducerState

if TYPE_CHECKING:
    from collections.abc import Buffer

# A producer has sent its batch again after this time, or has given it up (message.timeout.ms of librdkafka).
REMEMBERED_MS = 5 * 60 * 1000
# Limits of the table's memory. No topic has a longer name.
MAX_REFUSALS = 50_000
MAX_TOPIC_LENGTH = 249

# The end of a batch's header (DefaultRecordBatch.java).
_PRODUCER_FIELDS = Struct(">qhii")


class ProducerBatch(NamedTuple):
    producer_id: int
    epoch: int
    sequence: int
    record_count: int


class Refusal(NamedTuple):
    epoch: int
    sequence: int
    error_of_later: type[KafkaError]
    until_ms: int


def producer_fields(buffer: Buffer, position: int) -> ProducerBatch:
    """The fields of the batch whose whole header is at `position`."""
    return ProducerBatch(*_PRODUCER_FIELDS.unpack_from(buffer, position + HEADER_SIZE - _PRODUCER_FIELDS.size))


def producer_batch(buffer: Buffer, position: int, size: int) -> ProducerBatch | None:
    """The header fields of an idempotent producer's batch, None for other bytes."""
    if size < HEADER_SIZE:
        return None
    batch = producer_fields(buffer, position)
    return batch if batch.producer_id >= 0 and batch.sequence >= 0 else None


def unknown_topic(topic_id: bytes) -> str:
    """Stands for the name of a topic whose id this broker does not know yet. No topic can have it."""
    return f"id {topic_id.hex()}"


def is_sent_again(batch: ProducerBatch, error: KafkaError) -> bool:
    """True if a client repeats the sequence after this error. Java's producer splits a batch that is too large."""
    return isinstance(error, RetriableError) or (isinstance(error, MessageTooLargeError) and batch.record_count > 1)


class RefusedBatches:
    """The lowest refused sequence of each producer in each partition."""

    __slots__ = ("waiting",)

    def __init__(self) -> None:
        # (topic, partition, producer id) -> refusal, the oldest first. While it is empty, `check` has nothing to do.
        self.waiting: OrderedDict[tuple[str, int, int], Refusal] = OrderedDict()

    def add(
        self,
        topic_partition: tuple[str, int],
        batch: ProducerBatch,
        error: KafkaError,
        producers: ProducerState | None,
        monotonic_ms: int,
    ) -> None:
        """Records a refusal. `producers` is None if this broker has no log of the partition."""
        topic, _ = topic_partition
        if not is_sent_again(batch, error) or len(topic) > MAX_TOPIC_LENGTH:
            return
        key = (*topic_partition, batch.producer_id)
        known = self._current(key, producers, monotonic_ms)
        if known is not None and (known.epoch > batch.epoch or _comes_before(known, batch)):
            return
        if producers is not None and _is_passed(producers, batch.producer_id, batch.epoch, batch.sequence):
            return
        later = NotEnoughReplicasError if isinstance(error, NotEnoughReplicasError) else KafkaStorageError
        self.waiting[key] = Refusal(batch.epoch, batch.sequence, later, monotonic_ms + REMEMBERED_MS)
        self.waiting.move_to_end(key)
        if len(self.waiting) > MAX_REFUSALS:
            self.waiting.popitem(last=False)

    def check(
        self, batch: ProducerBatch, producers: ProducerState, monotonic_ms: int, topic_id: bytes | None = None
    ) -> None:
        """Raises a retriable error if the batch would overtake a refused one. Clients then retry both in order."""
        topic, index = producers.topic_partition
        for name in (topic, unknown_topic(topic_id or b"")):
            refusal = self._current((name, index, batch.producer_id), producers, monotonic_ms)
            if refusal is not None and _comes_before(refusal, batch):
                raise refusal.error_of_later(
                    f"producer {batch.producer_id}: sequence {batch.sequence} must wait for sequence"
                    f" {refusal.sequence}, which was refused"
                )

    def _current(self, key: tuple[str, int, int], producers: ProducerState | None, monotonic_ms: int) -> Refusal | None:
        """The refusal of a batch that is still expected. Refusals that are over are removed."""
        waiting = self.waiting
        while waiting and next(iter(waiting.values())).until_ms <= monotonic_ms:
            waiting.popitem(last=False)
        refusal = waiting.get(key)
        *_, producer_id = key
        if refusal and producers is not None and _is_passed(producers, producer_id, refusal.epoch, refusal.sequence):
            del waiting[key]
            return None
        return refusal


def _comes_before(refusal: Refusal, batch: ProducerBatch) -> bool:
    return refusal.epoch == batch.epoch and refusal.sequence < batch.sequence


def _is_passed(producers: ProducerState, producer_id: int, epoch: int, sequence: int) -> bool:
    """True if the log has this sequence or a later epoch, so that the batch is never appended."""
    return producers.is_stored(producer_id, epoch, sequence) or producers.has_fenced(producer_id, epoch)
