"""`kstore consume -o FILE`: saves the records of a topic as a table, with the writers of `kstore log export`.

It uses kstore's own client, because native code then turns the fetched batches into columns, without an object for
each record. A group's offsets are read before, and are committed only when the file is complete and synced.
"""

import argparse
import os
import time
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from kstore._native.batches.builder import BatchBuilder
from kstore.cli.admin.changes import commit_offsets
from kstore.cli.admin.open_transactions import describe_transactions
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import PermanentError
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.consume.group_offsets import lost_place_text
from kstore.cli.commands.consume.reading import Selector, as_time
from kstore.cli.exports.exporting import COMPACTED_PASSES
from kstore.cli.exports.session import Session
from kstore.cli.inspection.configs import read_values
from kstore.cli.inspection.groups import SHARE, read_group
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.inspection.records import Chunk, fetch, find_place
from kstore.cli.inspection.retention import POLICY
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, warn
from kstore.cli.terminal.places import ARCHIVE_HINT, BEGINNING, Bounds, Key, RequestedOffset, require
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.transaction_wait import TransactionWait
from kstore.cli.values.export_formats import FORMATS, format_of, report_written, write_records
from kstore.cli.values.options import Decoding, should_decode
from kstore.embedded.reading.piece import Piece, piece_of
from kstore.model import LATEST_TIMESTAMP, LONG_MAX, READ_COMMITTED, READ_UNCOMMITTED

if TYPE_CHECKING:
    import pyarrow as pa

# Each partition of a fetch gets room for a batch of the usual largest size.
FETCH_BYTES, FETCH_PARTITIONS = 8 * 1024 * 1024, 4
FETCH_WAIT_MS = 200
# Selected records are passed on in batches of about this size.
SELECTED_BYTES = 1024 * 1024
# The first guess at the rows of an Arrow batch.
EXPECTED_ROWS = 16_384
REFUSED = ("share_group", "json", "keys", "verbose", "format")


def save(options: argparse.Namespace, decoding: Decoding, is_wanted: Selector | None) -> None:
    kind = _checked_format(options)
    decoders = partial(decoding.of_partition, options.topics[0]) if should_decode(options) else None
    options.uses_librdkafka = False  # The client then refuses the keys of -X that it cannot apply.
    with ClusterClient.from_options(options) as client:
        session = Session(client, options.failover_timeout)
        records = FetchedRecords(session, options, is_wanted)
        with records.progress:
            count = write_records(records, kind, options.output, decoders)
        report_written(count, options.output)
        if options.group:
            try:
                session.retry(commit_offsets, options.group, records.positions)
            except CommandError as error:
                raise CommandError(f"{error}; the file is complete, but the next run saves its records again") from None


def _checked_format(options: argparse.Namespace) -> str:
    """Raises UsageError."""
    if (kind := format_of(options.output)) is None:
        raise UsageError(
            f"-o {options.output}: give a file that ends with {', '.join(FORMATS)}. To start at an offset, as -o does"
            " in kcat, use --from"
        )
    if given := [f"--{name.replace('_', '-')}" for name in REFUSED if getattr(options, name) not in (None, False)]:
        raise UsageError(f"--output cannot be used with {' and '.join(given)}")
    if len(set(options.topics)) > 1:
        raise UsageError(f"--output saves one topic, not {', '.join(options.topics)}")
    if options.until is not None and options.until.kind == "time" and options.until.number > 1000 * time.time():
        raise UsageError("--output saves the existing records, so --until cannot be a time in the future")
    return kind


class FetchedRecords:
    """The chosen records of a topic. `positions` has the next offset of each partition. Raises CommandError.

    A partition is read up to the end that it had at the start. Compaction may have removed an unread record in favour
    of a later one, so without --until a few further passes read what a compacted partition has got meanwhile.
    """

    def __init__(self, session: Session, options: argparse.Namespace, is_wanted: Selector | None) -> None:
        self._session, self._options, self._is_wanted = session, options, is_wanted
        self._isolation = READ_UNCOMMITTED if options.uncommitted else READ_COMMITTED
        self._left: int = options.count or LONG_MAX
        self._topic: str = options.topics[0]
        keys = session.survey.chosen(self._topic, options.partition)
        self._topic_id = session.survey.topic_ids[self._topic]
        self._wait = TransactionWait(partial(describe_transactions, session.client))
        committed = self._committed_offsets(keys) if options.group else {}
        bounds = session.retry(_read_all_bounds, keys)
        self.positions = self._find(options.start or RequestedOffset(BEGINNING), bounds) | committed
        for key, offset in committed.items():
            self._require_place(key, offset, bounds[key])
        # The offsets that have to be reached.
        self._ends = {key: each.end_offset for key, each in bounds.items()}
        if options.until is not None:
            self._ends = self._find(options.until, bounds)
        is_compacted = "compact" in read_values(session.client, [self._topic], [POLICY]).get(self._topic, {}).get(
            POLICY, "compact"
        )
        self._limits = dict(self._ends)
        self._passes_left = dict.fromkeys(keys, COMPACTED_PASSES if is_compacted and options.until is None else 0)
        total = sum(max(0, self._ends[key] - offset) for key, offset in self.positions.items())
        self.progress = Progress("saving", total, has_bar=True, amount_text="{:,} offsets".format)

    def _find(self, place: RequestedOffset, bounds: dict[Key, Bounds]) -> dict[Key, int]:
        if place.kind == "offset" and place.number > (end_offset := max(each.end_offset for each in bounds.values())):
            warn(f"offset {place.number} is beyond the end ({end_offset}), which is used instead{as_time(place)}")
        if place.counts_from_end and self._isolation == READ_COMMITTED:  # Only their ends show the last records.
            self._wait.until_ended(partial(self._session.retry, _read_hidden, bounds))
        return self._session.retry(find_place, bounds, place, self._isolation)

    def _committed_offsets(self, keys: list[Key]) -> dict[Key, int]:
        name, path = self._options.group, self._options.output
        group = self._session.retry(read_group, name)
        if group.type == SHARE:
            raise UsageError(f"{name} is a share group, which --output cannot use")
        if group.members:
            members = count_text(len(group.members), "member")
            raise CommandError(f"{name} has {members}, but --output reads all partitions itself: stop them first")
        committed = {key: offset for key, offset in (group.committed or {}).items() if key in keys}
        if committed and os.path.isfile(path) and os.path.getsize(path):
            raise UsageError(
                f"{path} exists, and may have records that {name} will not read again: name a new file, or remove it"
            )
        return committed

    def _require_place(self, key: Key, offset: int, bounds: Bounds) -> None:
        if bounds.within(offset) == offset:
            return
        if self._options.group:
            raise PermanentError(lost_place_text(self._options.group, key, offset, bounds.first_offset))
        raise PermanentError(f"{key[0]}-{key[1]} has lost its records at offset {offset} meanwhile; repeat the command")

    def batches(self) -> Iterator[pa.RecordBatch]:
        import pyarrow as pa

        from kstore.embedded.reading.views.arrow import BATCH_BYTES, _batch_of
        from kstore.embedded.reading.views.columns import decode

        for columns in decode(self.pieces(), EXPECTED_ROWS, BATCH_BYTES, pa.allocate_buffer):
            if columns.rows:
                yield _batch_of(columns)

    def pieces(self) -> Iterator[tuple[int, Piece]]:
        unread = dict.fromkeys(key for key, offset in self.positions.items() if offset < self._ends[key])
        # The partitions that have reached an open transaction. They wait until the others are read.
        waiting: dict[Key, None] = {}
        while (unread or waiting) and self._left:
            if not unread:
                self.progress.clear()
            keys = list(islice(unread, FETCH_PARTITIONS) if unread else waiting)
            for chunk in self._session.retry(self._fetch, keys):
                key, before = chunk.key, self.positions[chunk.key]
                yield from ((key[1], piece) for piece in self._pieces_of(chunk))
                offset, end_offset = self.positions[key], self._ends[key]
                self.progress.advance(max(0, min(offset, end_offset) - before))
                unread.pop(key, None)
                waiting.pop(key, None)
                if self._passes_left[key] and self._limits[key] <= offset < chunk.end_offset:
                    self._limits[key], self._passes_left[key] = chunk.end_offset, self._passes_left[key] - 1
                if offset < min(chunk.end_offset, self._limits[key]):
                    unread[key] = None
                elif offset < end_offset:
                    waiting[key] = None
            if not unread and self._left:
                self._wait.check({key: range(self.positions[key], self._ends[key]) for key in waiting})
        self._session.retry(lambda survey: self._require_topic(Survey(survey.pool)))

    def _require_topic(self, survey: Survey) -> None:
        if survey.topic_ids.get(self._topic) != self._topic_id:
            raise PermanentError(f"{self._topic} was deleted meanwhile")

    def _fetch(self, survey: Survey, keys: list[Key]) -> list[Chunk]:
        """The responses that have records, or show that there are none. Raises CommandError if no leader sends one."""
        self._require_topic(survey)
        offsets = {key: self.positions[key] for key in keys}
        chunks = fetch(survey, offsets, self._isolation, wait_ms=FETCH_WAIT_MS, max_bytes=FETCH_BYTES)
        for key in (each.key for each in chunks if each.is_out_of_range):
            self._require_place(key, offsets[key], _read_all_bounds(survey, [key])[key])
        answered = (each for each in chunks if not each.is_out_of_range)
        if usable := [each for each in answered if each.has_batches or each.next_offset >= each.end_offset]:
            return usable
        raise CommandError("no leader has sent the records of {}-{}".format(*keys[0]) + ARCHIVE_HINT)

    def _pieces_of(self, chunk: Chunk) -> Iterator[Piece]:
        """Moves the position behind the records of the pieces."""
        key, limit = chunk.key, self._limits[chunk.key]
        if self._is_wanted is None and self._options.count is None and not chunk.has_aborted:
            yield (piece := piece_of(bytes(chunk.data), chunk.next_offset, limit))
            self.positions[key] = piece.next_offset
            return
        builder, first_offset = None, 0
        for record in chunk.records(max_batch_bytes=None):
            if record.offset >= limit or not self._left:
                break
            if self._is_wanted is None or self._is_wanted(key, record):
                if builder is None:
                    builder = BatchBuilder(base_offset=(first_offset := record.offset))
                builder.append_with_offset(record.offset, record.timestamp, record.key, record.value, record.headers)
                self._left -= 1
                if builder.estimated_size >= SELECTED_BYTES:
                    yield piece_of(bytes(builder.build()), first_offset, limit)
                    builder = None
        if builder is not None:
            yield piece_of(bytes(builder.build()), first_offset, limit)
        self.positions[key] = max(self.positions[key], min(chunk.next_offset, limit))


def _read_all_bounds(survey: Survey, keys: list[Key]) -> dict[Key, Bounds]:
    require(keys, bounds := read_bounds(survey, keys))
    return bounds


def _read_hidden(survey: Survey, bounds: dict[Key, Bounds]) -> dict[Key, range]:
    require(bounds, stable := offsets_at(survey, bounds, LATEST_TIMESTAMP, READ_COMMITTED))
    return {key: range(stable[key], each.end_offset) for key, each in bounds.items()}
