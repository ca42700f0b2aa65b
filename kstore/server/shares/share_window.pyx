"""The records in flight of one share group in one partition: which ones a fetch gets, and whether an acknowledgement is
right (KIP-932, KIP-1206, KIP-1222; SharePartition.java). `deliveries.pyx` has the state of each record.

Records that were first acquired together are a *unit*. A unit returns as a whole, until it has failed often. Then it
returns in halves, quarters, and for the last delivery record by record, so that one bad record archives no others.
Such a part is *poison*, and has its response to itself.

A released record returns after a delay. The window's clock moves only in `expire`, so that `next_offset` cannot fall
between the read of a slice and `acquire`.

Kafka limits the distance from the first unfinished record, and delivers the lowest offsets first. If records are never
given up, either rule lets a few bad ones stop all others. So a window that `passes_failures` limits the number of
unfinished records, and lets poison parts take turns with each other and with the remaining records.

A record that fails is ARCHIVING, until `settle` decides on it with the settings of that moment.

Always true: the units cover all unfinished records, and `unwritten` has each change that the stored state needs.
"""

cimport cython
from libc.stdint cimport INT16_MAX, INT32_MAX, INT64_MAX, int32_t, int64_t, uint8_t

from kstore._native.batches.batch cimport has_valid_crc
from kstore._native.libkstore cimport KS_CONTROL, KS_TRANSACTIONAL
from kstore._native.storage.file_records cimport FileSlice
from kstore._native.storage.scan cimport BatchHeader
from kstore.log.queues.deliveries cimport (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    ARCHIVING,
    AVAILABLE,
    GAP,
    NO_OWNER,
    REJECT,
    RELEASE,
    RENEW,
    Change,
    Deliveries,
    Status,
    Unfinished,
    add_change,
    new_change,
)

from kstore._native.batches.batch import iter_batches
from kstore.errors import CorruptRecordError, InvalidRecordStateError, InvalidRequestError, NotCachedError
from kstore.server.shares.trimming import trimmed

cdef enum:
    # A stored state is restored up to this number of unfinished offsets. Later records count as new.
    MAX_RESTORED = 1_000_000
    # The owner of a failed record that is settled, and waits for its dead letter.
    LETTER_WRITER = -1
    # Without a delivery limit the count stops here, because requests and the stored state have 16 bits for it.
    HIGHEST_COUNT = 32_000
    # A unit is then split after as many failures as with Kafka's limit of five deliveries.
    SUSPICIOUS_WITHOUT_LIMIT = 3


def _header_of(batch):
    cdef BatchHeader header = BatchHeader.copy_of(batch)
    header.count = batch.count
    return header


@cython.final
cdef class Batches:
    """The batches of a slice of the log. Their headers are read as far as they are needed.

    No checksum covers a base offset, and a wrong one would skip records. So the offsets must rise, and stay in the log.
    A last batch that follows a gap is left to the next read, which compares it with its successor in the log.
    """

    # A FileSlice, or the bytes of batches from an archive.
    cdef object records
    cdef bint wait
    cdef object unread
    cdef BatchHeader following
    cdef list headers
    cdef int64_t last_offset
    cdef int64_t log_end_offset

    def __init__(self, records not None, int64_t log_end_offset, bint wait):
        self.records, self.log_end_offset, self.wait = records, log_end_offset, wait
        self.headers, self.last_offset = [], -1
        if type(records) is bytes:
            self.unread = map(_header_of, iter_batches(records))
        else:
            self.unread = (<FileSlice?>records).batch_headers(wait=wait)
        if not self.reaches(0):
            raise CorruptRecordError(f"{self.name()} has no whole batch at position {self.position()}")

    cdef str name(self):
        return "an archived block" if type(self.records) is bytes else self.records.path

    cdef object position(self):
        return 0 if type(self.records) is bytes else self.records.position

    cdef bint reaches(self, int64_t offset) except -1:
        cdef BatchHeader header
        while self.last_offset < offset:
            header, self.following = self.following, None
            if header is None:
                header = next(self.unread, None)
            if header is None:
                return False
            if not self.last_offset < header.base_offset <= header.last_offset < self.log_end_offset:
                raise CorruptRecordError(f"{self.name()} has damaged offsets from byte {self.position()}")
            if self.headers and header.base_offset > self.last_offset + 1:
                self.following = next(self.unread, None)
                if self.following is None or self.following.base_offset <= header.last_offset:
                    self.unread, self.following = iter(()), None
                    return False
            self.headers.append(header)
            self.last_offset = header.last_offset
        return True

    cdef int64_t round_up(self, int64_t offset) except -1:
        """The last offset of the batch that has this offset, or of the slice. An offset between batches stays."""
        cdef BatchHeader header
        if self.reaches(offset):
            for header in self.headers:
                if header.last_offset >= offset:
                    return header.last_offset if header.base_offset <= offset else offset
        return self.last_offset

    cdef bytes read_up_to(self, int64_t last_offset):
        cdef BatchHeader header
        cdef FileSlice whole, piece = FileSlice.__new__(FileSlice)
        for header in self.headers:
            if header.base_offset <= last_offset:
                piece.size += header.size_in_bytes
        if type(self.records) is bytes:
            return self.records[:piece.size]
        whole = <FileSlice>self.records
        piece._handle, piece.path, piece.position = whole._handle, whole.path, whole.position
        data = piece.read() if self.wait else piece.cached_bytes()
        if data is None:
            raise NotCachedError(f"{piece.path} is not in the page cache")
        return data

    cdef bint end_before_damage(self, bytes data) except -1:
        """True if a batch in the result of `read_up_to` is damaged. Raises CorruptRecordError if it is the first.

        librdkafka would stop reading there, and acknowledge the intact batches behind it as gaps.
        """
        cdef BatchHeader header
        cdef const uint8_t *batch = data
        cdef const uint8_t *end = batch + len(data)
        cdef Py_ssize_t index
        for index, header in enumerate(self.headers):
            if header.size_in_bytes > end - batch:
                break
            if not has_valid_crc(batch, header.size_in_bytes):
                if index == 0:
                    message = f"has a damaged batch at offsets {header.base_offset} to {header.last_offset}"
                    raise CorruptRecordError(f"{self.name()} {message}")
                self.headers, self.unread, self.following = self.headers[:index], iter(()), None
                self.last_offset = (<BatchHeader>self.headers[index - 1]).last_offset
                return True
            batch += header.size_in_bytes
        return False

    cdef bint has_records_in(self, list ranges) except -1:
        """False if the ranges, which are in order, have only markers of transactions and gaps."""
        cdef BatchHeader header
        cdef Py_ssize_t index = 0
        for header in self.headers:
            while index < len(ranges) and (<Change>ranges[index]).last_offset < header.base_offset:
                index += 1
            if index < len(ranges) and (<Change>ranges[index]).first_offset <= header.last_offset:
                if header.count and not header.attributes & KS_CONTROL:
                    return True
        return False


@cython.final
cdef class Demand:
    """The wishes of one fetch. `max_records` falls with each acquisition.

    Unless it `is_exact`, the number is rounded up to a whole batch or unit. New units have about `batch_size` records.
    """

    cdef int64_t owner
    cdef readonly int64_t max_records
    cdef int64_t batch_size
    cdef bint is_exact
    cdef bint has_records
    cdef readonly bint has_poison

    def __init__(self, int64_t owner, int32_t max_records, int32_t batch_size, bint is_exact):
        self.owner, self.max_records, self.batch_size, self.is_exact = owner, max_records, max(batch_size, 1), is_exact


@cython.final
cdef class ShareWindow:
    cdef Deliveries deliveries
    # A Change for the offsets of each unit, in order.
    cdef list units
    cdef list unwritten
    # Offset -> count of the deliveries that were the last ones when they were acquired.
    cdef dict last_deliveries
    cdef bint may_renew
    cdef bint has_dead_letters
    # The delays that end by this time are over.
    cdef int64_t due_ms
    cdef int32_t max_locks
    cdef bint passes_failures
    # The offset after the last poison part, or 0, and whether no other records have been acquired since.
    cdef int64_t poison_end
    cdef bint is_turn_of_others
    # Poison below this offset waits for its turn. Only `has_records` changes it.
    cdef int64_t first_poison

    def __cinit__(self, int64_t start_offset):
        self.deliveries = Deliveries(start_offset, max_deliveries=1)
        self.deliveries.failed_state = ARCHIVING
        self.units, self.unwritten, self.last_deliveries = [], [], {}

    def configure(
        self, *, int32_t max_deliveries, int64_t lock_ms, int32_t max_locks, bint may_renew, bint has_dead_letters,
        tuple delays_ms not None=(0,), bint passes_failures=False,
    ):
        """`delays_ms` follow the first release of a record, the second, and so on. The last one repeats."""
        cdef Deliveries deliveries = self.deliveries
        deliveries.delays_ms = delays_ms or (0,)
        deliveries.max_deliveries, deliveries.lock_ms = max_deliveries, lock_ms
        deliveries.max_unfinished = max_locks if passes_failures else INT32_MAX
        deliveries.max_distance = INT64_MAX if passes_failures else max_locks
        self.max_locks, self.passes_failures = max_locks, passes_failures
        self.may_renew, self.has_dead_letters = may_renew, has_dead_letters

    def restore(self, ranges, int64_t now_ms):
        """Applies stored ranges, which are in order. The records between them were never acknowledged.

        Delays begin again, or a record that crashes the only member would always come before all others.
        """
        cdef Status status
        cdef int64_t first, last, unfinished, owner
        cdef int32_t state, count, cause
        cdef Deliveries deliveries = self.deliveries
        for first, last, state, count in ranges:
            first = max(first, deliveries.end_offset)
            if not first <= last < INT64_MAX:
                continue
            if not ACQUIRED < state <= ARCHIVED:
                state = AVAILABLE
            unfinished = (last + 1 if state in (AVAILABLE, ARCHIVING) else first) - deliveries.end_offset
            if unfinished > MAX_RESTORED - deliveries.size:
                break
            if first > deliveries.end_offset:
                self.add_unit(new_change(deliveries.end_offset, first - 1, Status(AVAILABLE, 0, 0, NO_OWNER, 0)))
            cause = 0 if state != ARCHIVING else RELEASE if count >= deliveries.max_deliveries else REJECT
            owner = LETTER_WRITER if state == ARCHIVING else <int64_t>NO_OWNER
            status = Status(state, max(count, 0), cause, owner, 0)
            if state == AVAILABLE and 0 < count < deliveries.max_deliveries:
                status = deliveries.released(count, now_ms, -1)
            self.add_unit(new_change(first, last, status))

    cdef int add_unit(self, Change unit) except -1:
        self.deliveries.apply(unit)
        self.units.append(unit)
        return 0

    # --- questions ---

    @property
    def start_offset(self):
        return self.deliveries.start()

    @property
    def end_offset(self):
        return self.deliveries.end_offset

    @property
    def unfinished_count(self):
        return self.deliveries.size

    @property
    def is_full(self):
        """True if it takes no new record."""
        return self.deliveries.room_from(self.deliveries.end_offset) <= 0

    def has_records(self, int64_t bound):
        """True if a record below the `bound` can be acquired. It decides whose turn is next, so a read follows it."""
        if self.poison_end:
            self.first_poison = INT64_MAX
            if not (self.is_turn_of_others and 0 <= self.next_offset() < bound):
                self.first_poison = self.poison_end
                if not self.has_due_poison():
                    self.first_poison = self.poison_end = 0
        return 0 <= self.next_offset() < bound

    cdef bint has_due_poison(self) noexcept:
        cdef Unfinished record
        for record in self.deliveries.records[self.deliveries.index_of(self.first_poison) : self.deliveries.size]:
            if self.is_due(record) and record.status.count >= self.suspicious_count():
                return True
        return False

    cpdef int64_t next_offset(self) except -2:
        """The lowest offset that can be acquired. -1 if the window is full."""
        cdef Unfinished record
        if not self.first_poison:
            return self.deliveries.next_offset(self.due_ms)
        for record in self.deliveries.records[: self.deliveries.size]:
            if self.is_due(record):
                return record.offset
        return -1 if self.is_full else self.deliveries.end_offset

    def next_expiry_ms(self):
        """The end of the first lock or delay, or None."""
        cdef Unfinished record
        cdef int64_t first_ms = INT64_MAX
        for record in self.deliveries.records[: self.deliveries.size]:
            if record.status.state == ACQUIRED or record.status.until_ms > self.due_ms:
                first_ms = min(first_ms, record.status.until_ms)
        return None if first_ms == INT64_MAX else first_ms

    def oldest(self):
        """The Change that gives the first unfinished record its status, or None."""
        return self.deliveries.status_of(self.deliveries.start())

    def owners(self):
        return self.deliveries.owners()

    cdef inline bint is_due(self, Unfinished record) noexcept:
        if record.status.state != AVAILABLE or record.status.until_ms > self.due_ms:
            return False
        return record.offset >= self.first_poison or record.status.count < self.suspicious_count()

    def archiving(self):
        """The records that wait for their dead letters."""
        return [change for change in self.deliveries.snapshot() if change.owner == LETTER_WRITER]

    def take_unwritten(self):
        changes, self.unwritten = self.unwritten, []
        return changes

    def to_store(self, list changes not None):
        """The ranges (first offset, last offset, state, count) that store these changes.

        A coordinator joins only ranges of the same state and count, so their number would grow behind a record that
        stays. In a long window, one range therefore replaces all between two unfinished records. Its high count wins.
        """
        cdef Change change
        cdef Deliveries deliveries = self.deliveries
        cdef Py_ssize_t index
        cdef int64_t start = deliveries.start(), end
        cdef bint is_long = self.passes_failures and deliveries.end_offset - start > self.max_locks
        cdef list ranges = []
        cdef dict finished = {}
        for change in changes:
            if change.last_offset < start:
                continue
            if is_long and change.status.state in (ACKNOWLEDGED, ARCHIVED):
                index = deliveries.index_of(change.first_offset)
                if index and index == deliveries.index_of(change.last_offset + 1):
                    end = deliveries.records[index].offset if index < deliveries.size else deliveries.end_offset
                    finished[index] = deliveries.records[index - 1].offset + 1, end - 1, ACKNOWLEDGED, INT16_MAX
                    continue
            ranges.append((max(change.first_offset, start), change.last_offset, change.state, change.count))
        return ranges + list(finished.values())

    # --- acquiring ---

    def acquire(self, Batches batches not None, list aborted, Demand demand not None, int64_t now_ms):
        """Acquires records of a slice that was read at `next_offset`. Returns their ranges and their batches.

        Offsets before the slice and the batches of `aborted` transactions are archived, so there may be no ranges.
        The ranges are None if a poison part is next, and the response has other records.
        After NotCachedError or CorruptRecordError nothing is acquired.
        """
        cdef Change change
        cdef list acquired = [], new_units = []
        cdef int64_t base_offset = (<BatchHeader>batches.headers[0]).base_offset
        if self.next_offset() < base_offset:
            batches.reaches(batches.last_offset + 1)  # The next batch shows whether the gap is real.
            self.skip_to(base_offset)
            return acquired, b""
        cdef int64_t room = self.deliveries.room_from(self.deliveries.end_offset)
        cdef int64_t wanted = min(demand.max_records, room) if room > 0 else demand.max_records
        wanted = self.choose_again(acquired, batches, demand, wanted, now_ms)
        if wanted > 0 and room > 0 and batches.reaches(self.deliveries.end_offset):
            new_units = self.choose_new(acquired, batches, demand, wanted, now_ms)
        if not acquired:
            return acquired, b""
        cdef bint is_poison = False
        for change in acquired:
            is_poison |= change.status.count > self.suspicious_count()
        if is_poison and demand.has_records:
            return None, b""
        cdef bytes data = batches.read_up_to((<Change>acquired[len(acquired) - 1]).last_offset)
        if batches.end_before_damage(data):
            return self.acquire(batches, aborted, demand, now_ms)
        for change in new_units:
            self.add_unit(change)
        self.deliveries.apply_all(acquired)
        cdef bint is_trimmed = demand.is_exact and self.passes_failures
        if aborted:
            self.archive_aborted(batches, aborted, acquired)
        if is_trimmed:
            self.archive_compacted(data, acquired)
        if aborted or is_trimmed:
            acquired = self.unfinished_in(acquired)
        if not batches.has_records_in(acquired):
            # librdkafka does not acknowledge such a response, so its locks would stop the partition.
            for change in acquired:
                self.archive(change.first_offset, change.last_offset, ACQUIRED)
            return [], b""
        for change in acquired:
            demand.max_records -= change.last_offset + 1 - change.first_offset
            if change.status.count >= self.deliveries.max_deliveries:
                self.note_last_delivery(change)
        demand.has_records, demand.has_poison = True, is_poison
        self.is_turn_of_others = is_poison
        if is_poison and self.passes_failures:
            self.poison_end = (<Change>acquired[len(acquired) - 1]).last_offset + 1
        if is_trimmed:
            data = trimmed(data, (<Change>acquired[0]).first_offset, (<Change>acquired[len(acquired) - 1]).last_offset)
        return acquired, data

    cdef int note_last_delivery(self, Change change) except -1:
        cdef int64_t offset
        for offset in list(self.last_deliveries):
            if self.deliveries.index_of(offset) == self.deliveries.index_of(offset + 1):  # It is finished.
                del self.last_deliveries[offset]
        self.last_deliveries[change.first_offset] = change.status.count
        return 0

    cdef bint was_last_delivery(self, Change change) except -1:
        """False if the limit has been raised since, or lowered, because the records then have not failed alone."""
        cdef int64_t offset
        for offset in range(change.first_offset, change.last_offset + 1):
            if self.last_deliveries.get(offset) != change.status.count:
                return False
        return change.status.count >= self.deliveries.max_deliveries

    cdef int64_t choose_again(self, list acquired, Batches batches, Demand demand, int64_t wanted, int64_t now_ms):
        """Adds available records, unit by unit. Returns how many are still wanted."""
        cdef Change unit
        cdef int32_t count
        self.units = [unit for unit in self.units if self.has_unfinished(unit)]
        for unit in self.units:
            count = self.highest_available_count(unit)
            if count < 0:
                continue
            if wanted <= 0 or not batches.reaches(unit.first_offset):
                return 0
            if count >= self.suspicious_count():
                if not acquired:
                    self.choose_in(unit, acquired, batches, demand, wanted, now_ms)
                return 0
            wanted -= self.choose_in(unit, acquired, batches, demand, wanted, now_ms)
        return wanted

    cdef bint has_unfinished(self, Change unit) noexcept:
        cdef Py_ssize_t index = self.deliveries.index_of(unit.first_offset)
        return index < self.deliveries.size and self.deliveries.records[index].offset <= unit.last_offset

    cdef int32_t suspicious_count(self) noexcept:
        """A unit with a record that has failed so often is delivered alone, and in parts."""
        if self.deliveries.max_deliveries > HIGHEST_COUNT:
            return SUSPICIOUS_WITHOUT_LIMIT
        return (self.deliveries.max_deliveries + 1) // 2

    cdef int32_t highest_available_count(self, Change unit) noexcept:
        cdef Unfinished record
        cdef Deliveries deliveries = self.deliveries
        cdef int32_t count = -1
        cdef Py_ssize_t low = deliveries.index_of(unit.first_offset), high = deliveries.index_of(unit.last_offset + 1)
        for record in deliveries.records[low:high]:
            if self.is_due(record):
                count = max(count, record.status.count)
        return count

    cdef int64_t choose_in(
        self, Change unit, list acquired, Batches batches, Demand demand, int64_t wanted, int64_t now_ms
    ) except -1:
        """Adds the available records of one unit, and returns their number."""
        cdef Unfinished record
        cdef Deliveries deliveries = self.deliveries
        cdef list chosen = []
        cdef int64_t taken = 0, part = 0, last_offset = unit.last_offset
        cdef int32_t count, halvings
        cdef bint is_last_delivery
        for record in deliveries.records[deliveries.index_of(unit.first_offset) : deliveries.size]:
            if record.offset > last_offset:
                break
            if not self.is_due(record):
                continue
            count = min(record.status.count + 1, HIGHEST_COUNT)
            is_last_delivery = deliveries.max_deliveries <= count
            if (is_last_delivery and taken) or not batches.reaches(record.offset):
                break
            halvings = count - self.suspicious_count()
            if halvings > 0 and not part:
                part = max(1, (unit.last_offset + 1 - unit.first_offset) >> min(halvings, 62))
            add_change(chosen, record.offset, deliveries.acquired(count, demand.owner, now_ms))
            taken += 1
            if is_last_delivery or taken == part or (taken == wanted and demand.is_exact):
                break
            if taken == wanted and record.status.count == 0:
                last_offset = min(last_offset, batches.round_up(record.offset))
        acquired += chosen
        return taken

    cdef list choose_new(self, list acquired, Batches batches, Demand demand, int64_t wanted, int64_t now_ms):
        """Adds records that were never acquired. Returns their units."""
        cdef BatchHeader header
        cdef list units = []
        cdef Status status = self.deliveries.acquired(1, demand.owner, now_ms)
        cdef int64_t first = self.deliveries.end_offset, last = batches.round_up(first + wanted - 1)
        if demand.is_exact:
            acquired.append(new_change(first, min(last, first + wanted - 1), status))
            return [new_change(first, last, Status(AVAILABLE, 0, 0, NO_OWNER, 0))]
        for header in batches.headers:
            if first + demand.batch_size <= header.base_offset <= last:
                units.append(new_change(first, header.base_offset - 1, status))
                first = header.base_offset
        units.append(new_change(first, last, status))
        acquired += units
        return units

    cdef int archive_aborted(self, Batches batches, list aborted, list acquired) except -1:
        cdef BatchHeader header
        cdef dict ends = {}  # producer id -> the marker of its last aborted transaction that has begun
        cdef list ahead = sorted([(txn.first_offset, txn.last_offset, txn.producer_id) for txn in aborted])[::-1]
        for header in batches.headers:
            while ahead and ahead[len(ahead) - 1][0] <= header.last_offset:
                _, marker_offset, producer_id = ahead.pop()
                ends[producer_id] = marker_offset
            is_data = header.attributes & (KS_TRANSACTIONAL | KS_CONTROL) == KS_TRANSACTIONAL
            if is_data and header.base_offset < ends.get(header.producer_id, -1):
                self.archive_absent(header.base_offset, header.last_offset + 1, acquired)
        return 0

    cdef int archive_compacted(self, bytes data, list acquired) except -1:
        """Archives the offsets that these batches have lost, because a small fetch could otherwise get only those."""
        cdef int64_t offset
        for batch in iter_batches(data):
            if batch.count < batch.next_offset - batch.base_offset:
                offset = batch.base_offset
                for record in batch.records():
                    self.archive_absent(offset, record.offset, acquired)
                    offset = record.offset + 1
                self.archive_absent(offset, batch.next_offset, acquired)
        return 0

    cdef int archive_absent(self, int64_t offset, int64_t end_offset, list acquired) except -1:
        """Offsets that an earlier fetch has acquired stay locked, because its member will acknowledge them."""
        cdef Change change
        if offset >= end_offset:
            return 0
        for change in acquired:
            if offset <= change.last_offset and change.first_offset < end_offset:
                self.archive(max(offset, change.first_offset), min(end_offset - 1, change.last_offset), ACQUIRED)
        return self.archive(offset, end_offset - 1, AVAILABLE)

    cdef list unfinished_in(self, list acquired):
        cdef Change change
        cdef Unfinished record
        cdef Deliveries deliveries = self.deliveries
        cdef list left = []
        for change in acquired:
            for record in deliveries.records[deliveries.index_of(change.first_offset) : deliveries.size]:
                if record.offset > change.last_offset:
                    break
                add_change(left, record.offset, record.status)
        return left

    # --- finishing ---

    def acknowledge(self, list batches not None, int64_t owner, int64_t now_ms, bint is_renewal):
        """Applies the AcknowledgementBatch structs of a request: all, or none after a KafkaError.

        Offsets below the start offset are finished already, and are accepted without effect.
        """
        cdef int64_t first, last, previous = -1, start = self.deliveries.start()
        cdef int kind
        cdef list runs = []
        for batch in batches:
            previous = check_form(batch, previous, RENEW if is_renewal else REJECT)
        previous = -1
        for batch in batches:
            first, last = max(start, <int64_t>batch.first_offset), batch.last_offset
            if first <= last:
                self.check_held(first, last, owner, previous)
                add_runs(runs, first, last, batch.acknowledge_types)
                previous = last
        for _, _, kind in runs:
            if kind == RENEW and not self.may_renew:
                raise InvalidRecordStateError("the group has share.renew.acknowledge.enable=false")
        for first, last, kind in runs:
            changes = self.deliveries.acknowledge(first, last, kind, owner, now_ms)
            if kind != RENEW:
                self.unwritten += changes

    cdef int check_held(self, int64_t first, int64_t last, int64_t owner, int64_t previous) except -1:
        cdef Unfinished record
        cdef Deliveries deliveries = self.deliveries
        cdef int64_t held = 0
        if last >= deliveries.end_offset:
            kind = InvalidRequestError if deliveries.size else InvalidRecordStateError
            raise kind(f"offset {last} was never acquired; the next new one is {deliveries.end_offset}")
        for record in deliveries.records[deliveries.index_of(first) : deliveries.index_of(last + 1)]:
            held += record.status.state == ACQUIRED and record.status.owner == owner
        if held <= last - first or first == previous:
            raise InvalidRecordStateError(f"this member does not hold all offsets from {first} to {last}")
        return 0

    def expire(self, int64_t now_ms):
        """Ends the delays that are over, releases the records whose locks have ended, and returns their number."""
        self.due_ms = now_ms
        cdef list changes = self.deliveries.expire(now_ms)
        self.unwritten += changes
        return sum([change.last_offset + 1 - change.first_offset for change in changes])

    def release(self, int64_t owner, int64_t now_ms):
        self.unwritten += self.deliveries.release_owners((owner,), now_ms)

    def settle(self, list changes not None):
        """Decides on the failed records among these unwritten changes, which get the result."""
        cdef Change change
        for change in changes:
            if change.status.state != ARCHIVING:
                continue
            if change.status.cause == RELEASE and not self.was_last_delivery(change):
                change.status = Status(AVAILABLE, change.status.count, 0, NO_OWNER, 0)
            elif self.has_dead_letters:
                change.status.owner = LETTER_WRITER
            else:
                change.status.state = ARCHIVED
            self.deliveries.apply(change)

    cpdef int archive(self, int64_t first_offset, int64_t last_offset, int32_t state) except -1:
        """Archives the records of the range that are in this state."""
        cdef Unfinished record
        cdef Deliveries deliveries = self.deliveries
        cdef list changes = []
        for record in deliveries.records[deliveries.index_of(first_offset) : deliveries.index_of(last_offset + 1)]:
            if record.status.state == state:
                add_change(changes, record.offset, Status(ARCHIVED, record.status.count, GAP, NO_OWNER, 0))
        self.unwritten += deliveries.apply_all(changes)
        return 0

    cpdef int skip_to(self, int64_t offset) except -1:
        """Archives what is available from `next_offset` up to this offset, because the log has no records there."""
        cdef int64_t end_offset = self.deliveries.end_offset, first = self.next_offset()
        if 0 <= first < offset:
            self.archive(first, offset - 1, AVAILABLE)
        if end_offset < offset:
            gap = new_change(end_offset, offset - 1, Status(ARCHIVED, 0, GAP, NO_OWNER, 0))
            self.unwritten += self.deliveries.apply_all([gap])
        return 0


cdef int64_t check_form(object batch, int64_t previous, int highest_kind) except -2:
    """Raises InvalidRequestError. Returns the last offset (KafkaApis.validateAcknowledgementBatches)."""
    cdef int64_t first = batch.first_offset, last = batch.last_offset
    cdef list kinds = batch.acknowledge_types
    cdef int kind
    if not previous <= first <= last:
        raise InvalidRequestError(f"offsets {first} to {last} are not a range after offset {previous}")
    if not kinds or (len(kinds) > 1 and last - len(kinds) != first - 1):
        raise InvalidRequestError(f"offsets {first} to {last} have {len(kinds)} types of acknowledgement")
    for kind in kinds:
        if not GAP <= kind <= highest_kind:
            raise InvalidRequestError(f"the type of acknowledgement {kind} is not in [0, {highest_kind}]")
    return last


cdef int add_runs(list runs, int64_t first, int64_t last, list kinds) except -1:
    """Adds (first offset, last offset, type) for neighbours of the same type. `kinds` ends with that of `last`."""
    cdef Py_ssize_t i, size = len(kinds)
    if size > 1:
        for i in range(size - (last - first), size):
            if <int>kinds[i] != <int>kinds[i - 1]:
                runs.append((first, last - (size - i), kinds[i - 1]))
                first = last - (size - i) + 1
    runs.append((first, last, kinds[size - 1]))
    return 0
