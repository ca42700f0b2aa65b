"""The log that a forwarder reads, and the cursor that shows how much of it has arrived.

The position at the destination decides where the forwarder continues. The cursor follows it, and is never ahead of it.
"""

import os
from contextlib import ExitStack
from typing import NamedTuple

from kstore._native.batches.record import Record
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.embedded.process.locks import try_flock
from kstore.embedded.reading.cursor import Cursor
from kstore.embedded.reading.cursor_commit import checksum_of
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import check_history, check_place, place_at, readable_at
from kstore.embedded.readonly.log import ReadonlyLog, open_readonly
from kstore.errors import (
    CorruptRecordError,
    CursorError,
    ForwardError,
    KstoreError,
    LogTruncatedError,
    OffsetOutOfRangeError,
)
from kstore.log.dirs.contents import has_partition
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.log.file_table import STAMP_FILE
from kstore.log.log_id import read_log_id
from kstore.log.segment.end_verdict import Writer
from kstore.log.stored_end import sync_tail, writer_of
from kstore.operations.forwarding.position import Position
from kstore.operations.forwarding.sender import SendingNote, draw_sender_id, keep_sender_id, read_sender_id

# The size of a record without its key, value and headers.
RECORD_BYTES = 10
SKIP_NONE = "skip no record that the log still has, but perhaps repeat some"


class Portion(NamedTuple):
    """The records of one transaction, and the place after them."""

    records: list[Record]
    place: Place
    size: int
    # True if a limit has ended it, and not the end of the log.
    is_full: bool


def reset_advice(offset: int, effect: str) -> str:
    return f"To {effect}, forward once with --reset-to {offset} (in a program: reset_to={offset})"


class _ExactCursor(Cursor):
    def _pass_markers(self, place: Place, wait: bool) -> Place:
        """Passing them would take the cursor ahead of the destination."""
        return place


class Origin(ExitStack):
    """Its methods raise KstoreError and OSError."""

    def __init__(self, path: str, cursor: str) -> None:
        super().__init__()
        with ExitStack() as stack:
            self._log = log = stack.enter_context(open_readonly(path))
            _refuse_replica(log)
            self._cursor = _ExactCursor(
                log._source, log._reader_file("cursor", None, f"{log.path}/{cursor}.cursor")
            )._open()
            if not try_flock(stack.enter_context(open(self._cursor.path, "rb")).fileno()):
                raise ForwardError(f"another forwarder is using the cursor {self._cursor.path}")
            self.path, self.sender_id = log.path, keep_sender_id(log.path, cursor)
            self.push(stack.pop_all())
        self._cursor_name = cursor
        self._flushed_offset = 0
        self._note = SendingNote(self._cursor.path)
        self._had_metadata_log = self._has_metadata_log()

    @property
    def offset(self) -> int:
        return self._cursor.offset

    @property
    def start_offset(self) -> int:
        return self._log.start_offset

    @property
    def end_offset(self) -> int:
        return self._log.end_offset

    def is_served_as(self, cluster_id: str | None, topic: str) -> bool:
        """True if a running broker of that cluster has the log in that topic. A restored copy has the same ids."""
        owner = read_meta_properties(root := os.path.dirname(self.path))
        is_same = owner is not None and (owner.cluster_id, self._log.topic) == (cluster_id, topic)
        return is_same and writer_of(root) is Writer.LIVE

    def place_at(self, offset: int) -> Place:
        start_offset, end_offset = self._log._source.bounds()
        if not start_offset <= offset <= end_offset:
            raise ForwardError(f"cannot reset to {offset}: {self.path} has the offsets {start_offset} to {end_offset}")
        sync_tail(self.path, end_offset)
        return place_at(self._log._source, offset)

    def begin(self) -> None:
        """Stores the start of a new cursor, so that a deletion is noticed even before the first record has arrived."""
        if self._cursor._file.read() is None:
            try:
                self._log._source.require_head()
            except OffsetOutOfRangeError:
                advice = reset_advice(self._log.start_offset, "send only the records on this disk")
                raise ForwardError(f"the oldest records of {self.path} are in an archive. {advice}") from None
            # No position is its own yet, unless release 0.9 may have written one, which used the id of the log.
            if self._note.read() is None and self.sender_id != read_log_id(self.path):
                self._note.write(())
            self._cursor.reset()

    def resume(self, position: Position | None, destination: str, *, is_named: bool) -> Position:
        """Checks that the log continues at the destination's position, and moves the cursor there."""
        self._check_identity()
        own = self._cursor._committed().place
        if position is None and own.record_offset < 0:
            position = Position(self.sender_id, own)
        if position is None or (position.log_id == self.sender_id and position.place.offset < own.offset):
            known = 0 if position is None else position.place.offset
            found = "has no position for it" if position is None else f"has it only up to offset {known}"
            advice = reset_advice(max(known, self._log.start_offset), "send again what the log still has")
            raise ForwardError(
                f"the cursor {self._cursor.path} is at offset {own.offset}, but {destination} {found}. The destination"
                f" has lost records, or the cursor was moved or belongs to another destination or name. {advice}. If"
                f" this device is a clone that has got a name of its own, reset to {own.offset} instead"
            )
        if self.is_foreign(position):
            raise self._foreign_error(position, destination, is_named)
        try:
            check_place(self._log._source, position.place)
        except OffsetOutOfRangeError as error:
            advice = reset_advice(self._safe_offset(), SKIP_NONE)
            raise ForwardError(f"{self.path} does not continue what {destination} has got: {error}. {advice}") from None
        if position.place != own:
            self._check_truncations(position.place)
            self.commit(position.place)
        return position

    def is_foreign(self, position: Position) -> bool:
        """True unless this forwarder has written the position.

        Release 0.9 and a full disk leave no note. Only then the last record decides, which a clone may have too.
        """
        place, own = position.place, self._cursor._committed().place
        if position.log_id != self.sender_id:
            return True
        if place == own:
            return False
        noted = self._note.read()
        return not self._has_record_of(place) if noted is None else place not in noted

    def _has_record_of(self, place: Place) -> bool:
        record = readable_at(self._log._source, place.record_offset)
        return record is not None and checksum_of(record) == place.record_checksum

    def _foreign_error(self, position: Position, destination: str, is_named: bool) -> ForwardError:
        offset = self._safe_offset()
        if position.log_id != self.sender_id:
            problem = f"{destination} has got another log than {self.path} under this name"
        else:
            problem = (
                f"{self.path} does not continue what {destination} has got, up to offset {position.place.offset}. The"
                " log is a clone of one that another device forwards, or it was restored from an older copy"
            )
        advice = reset_advice(offset, "continue with the records that this copy has not sent")
        if position.log_id == self.sender_id and self._has_record_of(position.place):
            sent = position.place.offset
            advice += f". If it was restored from the log that has sent them, reset to {sent} instead"
        if is_named:
            advice = (
                "If both are in use, as on clones of one image, give this one another --name, also for the following"
                f" step. {advice}"
            )
        return ForwardError(f"{problem}. {advice}")

    def become_new_sender(self) -> None:
        self.sender_id = draw_sender_id(self.path, self._cursor_name)

    def note_sending(self, *places: Place) -> None:
        self._note.write(places)

    def _check_truncations(self, place: Place) -> None:
        """A commit at the destination's place would hide the truncations since the cursor's last one."""
        own = self._cursor._committed()
        try:
            check_history(self._log._source, own.recovery_id, own.tag, place.offset)
        except LogTruncatedError as error:
            raise ForwardError(f"{error}. {reset_advice(error.offset, SKIP_NONE)}") from None

    def _safe_offset(self) -> int:
        """An offset from which the forwarder skips no record that the log has."""
        try:
            self._cursor._check_place()
        except CursorError as error:
            if error._obstacle is None:
                raise
            return error._obstacle[1]
        return min(self.offset, self.end_offset)

    def reset(self, offset: int) -> None:
        self._cursor.reset(offset)

    def read(self, max_bytes: int, max_records: int) -> Portion | None:
        """The committed records after the cursor, which are durable when it returns. None at the end of the log."""
        self._check_identity()
        records: list[Record] = []
        size, is_full = 0, False
        try:
            for record in self._cursor.read():
                records.append(record)
                size += RECORD_BYTES + len(record.key or b"") + len(record.value or b"")
                for name, value in record.headers:
                    size += len(name) + len(value or b"")
                if is_full := size >= max_bytes or len(records) >= max_records:
                    break
        except KstoreError as error:
            if not records:  # Otherwise they go first, and the next read fails.
                raise self._explained(error) from None
        if (place := self._cursor._place_to_commit(None)) is None:
            return None
        # The end counts, because the marker that commits these records may lie behind them.
        self._flushed_offset = sync_tail(self.path, self.end_offset, self._flushed_offset)
        return Portion(records, place, size, is_full)

    def wait(self, timeout_s: float) -> None:
        """Returns early if the log has a new record."""
        try:
            next(self._cursor.follow(timeout_s=timeout_s), None)
        except KstoreError as error:
            raise self._explained(error) from None

    def commit(self, place: Place) -> None:
        self._cursor._store(place, flush=False)

    def _check_identity(self) -> None:
        if read_sender_id(self.path, self._cursor_name) != self.sender_id:
            raise ForwardError(f"{self.path} was deleted or replaced, or has got a new id. Start the forwarder again")
        if self._had_metadata_log and not self._has_metadata_log():  # The broker has joined a cluster.
            _refuse_replica(self._log)

    def _has_metadata_log(self) -> bool:
        return has_partition(os.path.dirname(self.path), METADATA_PARTITION)

    def _explained(self, error: KstoreError) -> KstoreError:
        if isinstance(error, CorruptRecordError):
            return ForwardError(f"{self.path} is damaged: {error}. `kstore log repair` shows what can be saved")
        if not isinstance(error, CursorError) or error._obstacle is None:
            return error
        problem, offset = error._obstacle
        try:  # Unlike a running read, the stored place knows where a truncation has ended.
            self._cursor._check_place()
        except CursorError as stored:
            problem, offset = stored._obstacle or error._obstacle
        return ForwardError(f"{problem}. {reset_advice(offset, SKIP_NONE)}")


def _refuse_replica(log: ReadonlyLog) -> None:
    root = os.path.dirname(log.path)
    owner = read_meta_properties(root)
    is_replica = owner is not None and (owner.version == 0 or os.path.exists(f"{root}/{STAMP_FILE}"))
    if owner is not None and not is_replica and has_partition(root, METADATA_PARTITION):
        topic = read_image(f"{root}/{METADATA_PARTITION}").topics.get(log.topic)
        is_replica = topic is not None and any(len(each.replicas) > 1 for each in topic.partitions.values())
    if is_replica:
        raise ForwardError(
            f"{root} belongs to a broker of a cluster, whose files can have records that the cluster later drops."
            " Copy its topics with MirrorMaker"
        )
