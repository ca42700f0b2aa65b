"""The producers of one partition: duplicates, sequence gaps, fenced epochs and open transactions (rules producer-state
and last-stable-offset).

`log/producers/producer_state.py` adds expiry and snapshots (ProducerStateEntry.java, ProducerAppendInfo.java).
"""

cimport cython
from libc.stdint cimport INT32_MAX, int32_t, int64_t
from libc.string cimport memmove

from kstore._native.buffer cimport (
    Writer, write_int16, write_int32, write_int64, writer_finish, writer_free, writer_init,
)

from types import MappingProxyType

from kstore.errors import (
    InvalidProducerEpochError,
    InvalidTxnStateError,
    OutOfOrderSequenceError,
    TransactionCoordinatorFencedError,
)

cdef enum:
    NO_PRODUCER_EPOCH = -1
    NO_SEQUENCE = -1


cdef inline int64_t sequence_of_first(int64_t last_sequence, int64_t offset_delta) noexcept:
    cdef int64_t first = last_sequence - offset_delta
    # Behind 2^31 - 1 the sequence starts again at 0.
    return first if first >= 0 else first + INT32_MAX + 1


@cython.final
@cython.no_gc
@cython.freelist(16)
cdef class BatchMetadata:
    """Sequence numbers and offsets of an appended batch, for the response to a duplicate."""

    def __init__(self, int64_t last_sequence, int64_t last_offset, int64_t offset_delta, int64_t timestamp):
        self.last_sequence = last_sequence
        self.last_offset = last_offset
        self.offset_delta = offset_delta
        self.timestamp = timestamp

    @property
    def first_sequence(self):
        return sequence_of_first(self.last_sequence, self.offset_delta)

    @property
    def first_offset(self):
        return self.last_offset - self.offset_delta

    def __eq__(self, other):
        cdef BatchMetadata batch
        if type(other) is not BatchMetadata:
            return NotImplemented
        batch = other
        return (
            self.last_sequence == batch.last_sequence
            and self.last_offset == batch.last_offset
            and self.offset_delta == batch.offset_delta
            and self.timestamp == batch.timestamp
        )

    def __repr__(self):
        return (
            f"BatchMetadata(last_sequence={self.last_sequence}, last_offset={self.last_offset}, "
            f"offset_delta={self.offset_delta}, timestamp={self.timestamp})"
        )


cdef BatchMetadata metadata_of(StoredBatch *batch):
    return BatchMetadata(batch.last_sequence, batch.last_offset, batch.offset_delta, batch.timestamp)


@cython.final
cdef class ProducerEntry:
    """One producer. `epoch` is -1 if it is unknown. `current_txn_first_offset` is -1 without an open transaction.

    `last_timestamp` is the broker's time of the last batch or marker. Kafka takes the timestamp of the records, and so
    forgets at once a producer that copies old ones.
    """

    def __init__(
        self, int64_t producer_id, int epoch=NO_PRODUCER_EPOCH, int coordinator_epoch=-1, int64_t last_timestamp=-1,
        int64_t current_txn_first_offset=-1,
    ):
        self.producer_id = producer_id
        self.epoch = epoch
        self.coordinator_epoch = coordinator_epoch
        self.last_timestamp = last_timestamp
        self.current_txn_first_offset = current_txn_first_offset
        self.last_marker_offset = -1

    @property
    def batches(self):
        """The last batches, the oldest first."""
        cdef int age
        return tuple([metadata_of(&self.stored[age]) for age in reversed(range(self.batch_count))])

    @batches.setter
    def batches(self, batches):
        cdef BatchMetadata batch
        self.batch_count = 0
        for each in batches:
            batch = <BatchMetadata?>each
            self.add_batch(StoredBatch(batch.last_sequence, batch.last_offset, batch.offset_delta, batch.timestamp))

    cdef void add_batch(self, StoredBatch batch) noexcept:
        self.batch_count = min(self.batch_count + 1, <int>BATCHES_TO_RETAIN)
        memmove(&self.stored[1], &self.stored[0], (self.batch_count - 1) * sizeof(StoredBatch))
        self.stored[0] = batch

    @property
    def last_sequence(self):
        return self.sequence_of_last()

    @property
    def last_offset(self):
        return self.stored[0].last_offset if self.batch_count else -1

    @property
    def last_offset_delta(self):
        return self.stored[0].offset_delta if self.batch_count else 0

    cdef int64_t sequence_of_last(self) noexcept:
        return self.stored[0].last_sequence if self.batch_count else NO_SEQUENCE

    cpdef int set_epoch(self, int epoch) except -1:
        if self.epoch != epoch:
            self.batch_count = 0
            self.epoch = epoch
        return 0


@cython.final
cdef class OpenTxn:
    """A transaction that holds back the last stable offset (TxnMetadata.java)."""

    def __cinit__(self, int64_t producer_id, int64_t first_offset, int64_t segment_base_offset=-1, int64_t position=-1):
        self.producer_id = producer_id
        self.first_offset = first_offset
        self.segment_base_offset = segment_base_offset
        self.position = position
        self.last_offset = -1

    def without_position(self):
        """The same transaction, for another log that has its records at other positions."""
        cdef OpenTxn txn = OpenTxn(self.producer_id, self.first_offset)
        txn.last_offset = self.last_offset
        return txn


@cython.final
cdef class CompletedTxn:
    """A transaction whose marker is at `last_offset`."""

    def __cinit__(self, int64_t producer_id, int64_t first_offset, int64_t last_offset, bint is_aborted):
        self.producer_id = producer_id
        self.first_offset = first_offset
        self.last_offset = last_offset
        self.is_aborted = is_aborted


cdef class ProducerStateCore:
    def __cinit__(self):
        self.entries = {}

    @property
    def producers(self):
        """The entries by producer id. Only `put`, `remove` and `remove_all` change them."""
        return MappingProxyType(self.entries)

    cdef ProducerEntry find(self, int64_t producer_id):
        """None for an unknown producer. Most batches come from the producer of the batch before."""
        if self.last_found is None or self.last_found.producer_id != producer_id:
            self.last_found = self.entries.get(producer_id)
        return self.last_found

    cpdef int put(self, ProducerEntry entry) except -1:
        self.entries[entry.producer_id] = self.last_found = entry
        return 0

    def remove(self, producer_id):
        self.last_found = None
        del self.entries[producer_id]

    def remove_all(self):
        self.last_found = None
        self.entries.clear()

    cpdef bint has_open_transaction(self, int64_t producer_id, int epoch) except -1:
        cdef ProducerEntry entry = self.find(producer_id)
        return entry is not None and entry.epoch == epoch and entry.current_txn_first_offset >= 0

    cpdef BatchMetadata find_duplicate(
        self, int64_t producer_id, int epoch, int64_t first_sequence, int64_t last_sequence
    ):
        """The stored batch with the same epoch, first and last sequence."""
        cdef int age
        cdef StoredBatch *batch
        cdef ProducerEntry entry = self.find(producer_id)
        if entry is None or entry.epoch != epoch:
            return None
        for age in reversed(range(entry.batch_count)):
            batch = &entry.stored[age]
            if batch.last_sequence == last_sequence:
                if sequence_of_first(last_sequence, batch.offset_delta) == first_sequence:
                    return metadata_of(batch)
        return None

    cpdef int check_data(
        self, int64_t producer_id, int epoch, int64_t first_sequence, int64_t offset, bint check_sequence,
        bint transactional,
    ) except -1:
        """Raises if a leader may not append this batch. `offset` would be its base offset."""
        cdef ProducerEntry entry = self.find(producer_id)
        if entry is None:
            # An unknown producer may start with any sequence, because its state may have expired (KIP-360).
            return 0
        self.check_epoch(entry, epoch, offset)
        if check_sequence:
            self.check_sequence(entry, epoch, first_sequence, offset)
        if entry.current_txn_first_offset >= 0 and not transactional:
            raise InvalidTxnStateError(
                f"{self.topic_partition}, offset {offset}: producer {producer_id} has an open transaction, but this"
                " batch is not transactional"
            )
        return 0

    cdef int check_epoch(self, ProducerEntry entry, int epoch, int64_t offset) except -1:
        if epoch < entry.epoch:
            raise InvalidProducerEpochError(
                f"{self.topic_partition}, offset {offset}: producer {entry.producer_id} has epoch {epoch}, but its"
                f" current epoch is {entry.epoch}"
            )
        return 0

    cdef int check_sequence(self, ProducerEntry entry, int epoch, int64_t first_sequence, int64_t offset) except -1:
        cdef int64_t last_sequence = entry.sequence_of_last()
        if entry.epoch == NO_PRODUCER_EPOCH:
            return 0
        if epoch != entry.epoch:
            if first_sequence != 0:
                raise OutOfOrderSequenceError(
                    f"{self.topic_partition}, offset {offset}: producer {entry.producer_id} starts epoch {epoch}"
                    f" (after {entry.epoch}) with sequence {first_sequence}, expected 0"
                )
        elif first_sequence != (0 if last_sequence == INT32_MAX else last_sequence + 1):
            raise OutOfOrderSequenceError(
                f"{self.topic_partition}, offset {offset}: producer {entry.producer_id} sent sequence {first_sequence}"
                f" after {last_sequence}"
            )
        return 0

    cpdef int check_marker(self, int64_t producer_id, int epoch, int coordinator_epoch, int64_t offset) except -1:
        """Raises for a marker of a fenced producer, or of a coordinator that was replaced."""
        cdef ProducerEntry entry = self.find(producer_id)
        if entry is None:
            return 0
        self.check_epoch(entry, epoch, offset)
        if coordinator_epoch < entry.coordinator_epoch:
            raise TransactionCoordinatorFencedError(
                f"{self.topic_partition}, offset {offset}: marker of producer {producer_id} has coordinator epoch"
                f" {coordinator_epoch}, but the current coordinator epoch is {entry.coordinator_epoch}"
            )
        return 0

    cpdef bint append_data(
        self, int64_t producer_id, int epoch, int64_t last_sequence, int64_t first_offset, int64_t last_offset,
        int64_t timestamp, int64_t now_ms, bint transactional, int64_t segment_base_offset=-1, int64_t position=-1,
    ) except -1:
        """Records a batch that is already in the log, without checking it. True if it begins a transaction."""
        cdef ProducerEntry entry = self.find(producer_id)
        if entry is None:
            entry = ProducerEntry(producer_id, epoch)
            self.put(entry)
        entry.set_epoch(epoch)
        entry.add_batch(StoredBatch(last_sequence, last_offset, last_offset - first_offset, timestamp))
        entry.last_timestamp = now_ms
        if not transactional or entry.current_txn_first_offset >= 0:
            return False
        self.begin_transaction(entry, first_offset, segment_base_offset, position)
        return True

    # --- transactions ---

    cpdef int begin_transaction(
        self, ProducerEntry entry, int64_t first_offset, int64_t segment_base_offset, int64_t position
    ) except -1:
        entry.current_txn_first_offset = first_offset
        self.ongoing[first_offset] = OpenTxn(entry.producer_id, first_offset, segment_base_offset, position)
        return 0

    cpdef CompletedTxn append_marker(
        self, int64_t producer_id, int epoch, int coordinator_epoch, int64_t offset, int64_t now_ms, bint aborted
    ):
        """Adds a marker that is in the log. Returns the transaction that it ends, or None if that had no records.

        The caller writes the index entry of an aborted transaction (`aborted_txn`) and then calls `complete`.
        """
        cdef CompletedTxn completed = None
        cdef ProducerEntry entry = self.find(producer_id)
        if entry is None:
            entry = ProducerEntry(producer_id, epoch)
            self.put(entry)
        if entry.current_txn_first_offset >= 0:
            completed = CompletedTxn(producer_id, entry.current_txn_first_offset, offset, aborted)
        entry.set_epoch(epoch)
        entry.coordinator_epoch = coordinator_epoch
        entry.last_marker_offset = offset
        entry.current_txn_first_offset = -1
        entry.last_timestamp = now_ms
        return completed

    cpdef int complete(self, CompletedTxn completed) except -1:
        """Ends a transaction. It holds back the last stable offset until its marker is replicated."""
        cdef OpenTxn txn = None if completed is None else self.ongoing.pop(completed.first_offset, None)
        if txn is None:
            raise AssertionError(f"{self.topic_partition}: a marker ends a transaction that was not started")
        txn.last_offset = completed.last_offset
        self.unreplicated[txn.first_offset] = txn
        return 0

    cpdef OpenTxn first_unstable_txn(self):
        """The earliest transaction that is open, or whose marker is not below the high watermark."""
        cdef OpenTxn ended, first = None
        for first in self.ongoing.values():  # no-cython-lint
            break
        for ended in self.unreplicated.values():
            if first is None or ended.first_offset < first.first_offset:
                first = ended
        return first

    cpdef int on_high_watermark(self, int64_t high_watermark) except -1:
        """Forgets the transactions whose marker is below the offset."""
        cdef OpenTxn txn
        for txn in list(self.unreplicated.values()):
            if txn.last_offset < high_watermark:
                del self.unreplicated[txn.first_offset]
        return 0


def encode_entries(list entries not None):
    """The part of a snapshot that its CRC covers. `log/producers/producer_snapshots.py` draws the format."""
    cdef ProducerEntry entry
    cdef Writer w
    cdef unsigned char scratch[1024]
    writer_init(&w, scratch, sizeof(scratch))
    try:
        write_int32(&w, <int32_t>len(entries))
        for each in entries:
            entry = <ProducerEntry?>each
            write_int64(&w, entry.producer_id)
            write_int16(&w, entry.epoch)
            write_int32(&w, <int32_t>entry.sequence_of_last())
            write_int64(&w, entry.last_offset)
            write_int32(&w, entry.last_offset_delta)
            write_int64(&w, entry.last_timestamp)
            write_int32(&w, entry.coordinator_epoch)
            write_int64(&w, entry.current_txn_first_offset)
        return writer_finish(&w)
    finally:
        writer_free(&w)
