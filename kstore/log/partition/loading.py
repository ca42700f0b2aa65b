"""Loading a partition's log from its files.

1. Finish or drop compactions and splits that a crash interrupted, by the suffix of their files.
2. List the segments, and rebuild missing or damaged indexes.
3. After an unclean shutdown, recover everything from the recovery point on (rule recovery-bounds).
4. Rebuild leader epochs and producer state where their files do not cover the log.

A log that was closed cleanly costs one look at its last segment (LogLoader.scala). A standalone broker and the
library also read the end of each other one (`known_loss`).
"""

import logging
from contextlib import suppress
from typing import NamedTuple

from kstore.errors import CorruptIndexError, CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.file_table import (
    CLEANER_NOTES_FILE,
    COPY_FILE,
    LEADER_EPOCH_CHECKPOINT,
    PARTIAL_FILE,
    PARTITION_METADATA,
    TIERED_FILE,
    TRUNCATION_MARK,
)
from kstore.log.partition.gaps import find_gap, lost_segments, removed_head, store_interrupted_start
from kstore.log.partition.known_loss import refuse_missing_offsets, refuse_removed_files
from kstore.log.partition.leader_epoch import FoundEpochs, LeaderEpochCache
from kstore.log.partition.load_options import LoadOptions
from kstore.log.partition.recovery import Recovery, SegmentOverflowError, is_unflushed
from kstore.log.producers.producer_replay import needs_snapshot, rebuild_producer_state, take_snapshot
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.damaged_end import restore_last_offset
from kstore.log.segment.roll_limits import roll_limits
from kstore.log.segment.segment import Segment, create_segment, roll_jitter
from kstore.log.segment.segment_split import split_segment
from kstore.log.segment.segments import Segments
from kstore.log.segment.swaps import end_reindex, finish_interrupted_work, to_reindex
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX, CorruptCheckpointError
from kstore.log.storage.cleaner_notes import NO_NOTES, CleanerNotes, read_notes
from kstore.log.storage.copy_mark import CopyMark, read_copy_mark
from kstore.log.storage.directory import (
    INDEX_SUFFIXES,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    TIME_INDEX_SUFFIX,
    offset_of,
    parse_partition_metadata,
)
from kstore.log.storage.files import Directory
from kstore.log.storage.tiered_note import TieredNote, decode_tiered_note
from kstore.model import LONG_MAX

logger = logging.getLogger(__name__)


class LoadedLog(NamedTuple):
    """Everything that the files of a partition contain. `recovered_from_crash` is true after an unclean shutdown, and
    `is_durable` if all files are fsynced."""

    segments: Segments
    leader_epochs: LeaderEpochCache
    producer_state: ProducerState
    cleaner_notes: CleanerNotes
    first_dirty_offset: int
    log_start_offset: int
    log_end_offset: int
    recovery_point: int
    topic_id: bytes | None
    recovered_from_crash: bool
    is_new: bool
    is_durable: bool
    has_unsynced_truncation: bool
    gap_offset: int
    copy_mark: CopyMark | None
    doubtful_gaps: tuple[range, ...]
    partial_ms: int | None
    tiered_note: TieredNote | None


def write_partial(directory: Directory, now_ms: int) -> None:
    """The time is that of the file, because a full disk would refuse any content. Raises OSError."""
    directory.append_file(PARTIAL_FILE, b"", 0)
    directory.set_modified_ms(PARTIAL_FILE, now_ms)


def load(options: LoadOptions) -> LoadedLog:
    """Loads a log; an empty directory becomes an empty log.

    Raises OSError when the disk fails, UnsupportedForMessageFormatError for messages of format 0 or 1 and
    CorruptRecordError for an invalid partition.metadata, with file and position.
    """
    while True:
        try:
            return _load_once(options)
        except SegmentOverflowError as error:
            split_segment(options.directory, error.segment)


def _load_once(options: LoadOptions) -> LoadedLog:
    directory, now_ms = options.directory, options.now_ms
    found = directory.names()
    removed = lost_segments(directory, found, options.log_start_offset)
    refuse_removed_files(options, found, removed)
    gap_offset = find_gap(options, found, removed)
    stores_start = options.marks_gap or options.log_dir.refuses_losses
    if stores_start and not options.clean_shutdown:
        store_interrupted_start(directory, found)
    names = finish_interrupted_work(directory, found)
    segments, damaged = _load_segments(options, names)
    if reindexed := to_reindex(directory, names):
        damaged = [segment for segment in segments if segment.base_offset in reindexed or segment in damaged]
    is_new = not len(segments)
    state = ProducerState(
        options.topic_partition, directory, expiration_ms=options.producer_id_expiration_ms, names=names
    )
    is_tiered = state.keeps_first_snapshot = options.config.remote_storage_enable or TIERED_FILE in names
    partial_ms = directory.modified_ms(PARTIAL_FILE) if PARTIAL_FILE in names else None

    def mark_partial() -> None:
        nonlocal partial_ms
        write_partial(directory, partial_ms := now_ms)
        if not is_new:  # The first append waits for the files of a new log.
            directory.sync()

    if is_tiered and is_new:
        mark_partial()
    log_start_offset = log_end_offset = options.log_start_offset if is_new else _check_log_start(options, segments)
    epochs = _load_leader_epochs(options, segments, log_start_offset)
    head = [] if is_new else removed_head(options, epochs.entries, segments.first.base_offset)
    refuse_missing_offsets(options, segments, head)
    if head and not removed:
        gap_offset = find_gap(options, found, head)
    notes = read_notes(directory) if CLEANER_NOTES_FILE in names else NO_NOTES
    recovery = Recovery(options, segments, state, epochs, notes, log_start_offset)

    clean_shutdown = options.clean_shutdown
    if not is_new:
        log_end_offset = _recover_segments(options, recovery, damaged)
    if reindexed:
        end_reindex(directory, reindexed)
    if log_end_offset < log_start_offset:
        logger.warning(
            "%s: deleting all segments, because their records were deleted before: log_end_offset=%d,"
            " log_start_offset=%d",
            options.topic_partition,
            log_end_offset,
            log_start_offset,
        )
        recovery.remove(list(segments), keep_files=False)
        epochs.clear()
        state.truncate_fully_and_start_at(log_start_offset)
        log_end_offset = log_start_offset
        clean_shutdown = False
    limits = roll_limits(options.config, options.topic_partition)
    if not len(segments):
        segments.add(create_segment(directory, log_start_offset, options.config, limits, now_ms))
    active = segments.active
    active.become_writable()
    active.load_max_timestamp()
    active.roll_jitter_ms = roll_jitter(options.config, limits)

    if options.marks_gap and head and head[0] < segments.first.base_offset:
        _keep_start(options, segments, head[0])

    epochs.truncate_from_end(log_end_offset)
    log_start_offset = max(log_start_offset, segments.first.base_offset)
    epochs.truncate_from_start(log_start_offset)
    if stores_start and epochs.may_start_below(segments.first.base_offset):
        epochs.flush_if_space()  # rule start-before-unlink
    is_emptied = log_start_offset > 0 and not (epochs.entries or options.marks_gap)
    if is_emptied and (last_epoch := _last_epoch(segments)) >= 0:
        # No controller knows the epoch of the deleted records, and the next batch must not get a lower one.
        epochs.assign(last_epoch, log_start_offset)
    state.snapshots.delete_strays(segments.base_offsets)
    if clean_shutdown and not state.snapshots.offsets:
        _rebuild_without_snapshot(state, segments, log_start_offset, log_end_offset, now_ms)
    else:
        rebuild_producer_state(state, segments, log_start_offset, log_end_offset, now_ms=now_ms)
    if is_tiered and state.take_incomplete():
        mark_partial()
    if needs_snapshot(state, segments):
        take_snapshot(state, options.log_dir)
    state.snapshots.delete_distrusted()
    return LoadedLog(
        segments,
        epochs,
        state,
        notes,
        options.first_dirty_offset if options.first_dirty_offset <= log_end_offset else -1,
        log_start_offset,
        log_end_offset,
        log_end_offset if clean_shutdown else min(options.recovery_point, log_end_offset),
        _load_topic_id(directory, names, is_empty=log_end_offset == 0),
        not clean_shutdown and not is_new,
        is_new,
        options.is_durable and clean_shutdown and not is_new and not recovery.has_run and names is found,
        TRUNCATION_MARK in (directory.names() if recovery.has_run else names),
        gap_offset,
        read_copy_mark(directory) if COPY_FILE in names or options.log_dir.has_lost_batches else None,
        recovery.doubtful_gaps,
        partial_ms,
        decode_tiered_note(directory.read_file(TIERED_FILE)) if TIERED_FILE in names else None,
    )


def _keep_start(options: LoadOptions, segments: Segments, start_offset: int) -> None:
    """Puts an empty segment in the place of the removed oldest ones. If this replica leads, the repair fills it."""
    config = options.config._replace(preallocate=False)
    limits = roll_limits(config, options.topic_partition)
    segment = create_segment(options.directory, start_offset, config, limits, options.now_ms)
    segment.flush_indexes()
    segment.become_sealed()
    segments.add(segment)
    options.log_dir.request_check(options.topic_partition, start_offset)


def _rebuild_without_snapshot(
    state: ProducerState, segments: Segments, log_start_offset: int, log_end_offset: int, now_ms: int
) -> None:
    """Reads the producers of a cleanly closed log that has no snapshot: it is small, or its snapshots were removed.

    Kafka takes such a log for one without producers, and so serves the records of its open transactions. Damage does
    not fail the load, because reads report it.
    """
    try:
        rebuild_producer_state(state, segments, log_start_offset, log_end_offset, now_ms=now_ms)
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        logger.warning("%s: producers not rebuilt: %s", state.topic_partition, error)
        state.truncate_fully_and_start_at(log_end_offset)


def _recover_segments(options: LoadOptions, recovery: Recovery, damaged: list[Segment]) -> int:
    """Rebuilds the indexes of `damaged` segments and recovers what was not flushed. Returns the log end offset."""
    for segment in damaged:
        if not options.clean_shutdown and segment.base_offset >= options.recovery_point:
            continue  # `recover` rebuilds them, and the segments before it may be incomplete until then.
        recovery.rebuild_indexes(segment)
    if not options.clean_shutdown:
        recovery.recover(options.recovery_point)
        if recovery.doubtful_gaps and options.log_dir.refuses_losses and not options.config.compact:
            # The offset of the last batch is raised, and no leader will correct it.
            end_offset = max(options.recovery_point, options.durable_offset)
            restore_last_offset(options.directory, recovery.segments.active, end_offset)
            recovery.recover(max(options.recovery_point - 1, 0))

    segments = recovery.segments
    segments.active.become_writable()  # before its indexes are opened read-only
    log_end_offset, end_position = segments.active.read_end()
    aborted = segments.active.txn_index.entries()
    is_shortened = log_end_offset < max(options.recovery_point, aborted[-1].last_offset + 1 if aborted else 0)
    if end_position != segments.active.size or is_shortened:
        # Recover the active segment even after a clean shutdown, because nothing may be appended behind bytes that are
        # not a batch. And the indexes of a segment that was shortened by hand would describe the next records.
        recovery.recover(segments.active.base_offset)
        log_end_offset, _ = segments.active.read_end()
    elif options.is_durable and 0 < options.recovery_point < log_end_offset:
        # A clean stop has stored the log end, so the offsets of the last batch may be damaged.
        restore_last_offset(options.directory, segments.active, options.recovery_point)
        recovery.recover(options.recovery_point - 1)
        if recovery.doubtful_gaps:
            logger.error("%s: the offset of the last batch may be damaged", options.topic_partition)
            options.log_dir.record_lost_batches()
        log_end_offset, _ = segments.active.read_end()
    return log_end_offset


def _check_log_start(options: LoadOptions, segments: Segments) -> int:
    """The log start offset of the checkpoint, or 0 if it lies above the high watermark and the log end.

    A log may end below its start: records were deleted, then a power loss removed the tail. Its old records must stay
    deleted. But a log start is never above the high watermark, so if neither the checkpointed high watermark nor any
    batch reaches it, the checkpoint is damaged. Kafka deletes the whole log in this case
    (LogLoader.deleteSegmentsIfLogStartGreaterThanLogEnd). The caller passes no high watermark if a checksum has already
    shown that the start is intact.
    """
    log_start_offset = options.log_start_offset
    if options.high_watermark is None or log_start_offset <= options.high_watermark:
        return log_start_offset
    active = segments.active
    end_offset = active.base_offset
    try:
        for header in active.records.batch_headers(0, active.size):
            end_offset = header.last_offset + 1
    except CorruptRecordError, UnsupportedForMessageFormatError:
        pass  # Recovery or a later read reports it.
    if log_start_offset <= end_offset:
        return log_start_offset
    logger.error(
        "%s: ignoring the checkpointed log_start_offset=%d, because log_end_offset=%d and high_watermark=%d are"
        " lower; deleted records may be readable again",
        options.topic_partition,
        log_start_offset,
        end_offset,
        options.high_watermark,
    )
    return 0


def _load_segments(options: LoadOptions, names: list[str]) -> tuple[Segments, list[Segment]]:
    """All segments, and the ones whose indexes must be rebuilt. Only each segment's first batch header is read."""
    directory, config, now_ms = options.directory, options.config, options.now_ms
    # The files of a segment are created, replaced and deleted one by one, so any crash may leave only some of them.
    level = logging.WARNING if options.clean_shutdown else logging.INFO
    present = set(names)
    segments = Segments()
    damaged = []
    txn_faults: dict[Segment, CorruptIndexError] = {}
    for name in names:
        if name.endswith(INDEX_SUFFIXES) and name[: name.rindex(".")] + LOG_SUFFIX not in present:
            logger.log(level, "%s: deleting index %s, because its segment is missing", directory.path, name)
            directory.delete(name)
        if not name.endswith(LOG_SUFFIX):
            continue
        base_offset = offset_of(name)
        stem = name.removesuffix(LOG_SUFFIX)
        if not 0 <= base_offset <= LONG_MAX:
            raise CorruptRecordError(f"{directory.path}/{name}: the file name is not a valid offset")
        segment = Segment(
            directory,
            base_offset,
            size=0,
            writable=False,
            has_txn_index=stem + TXN_INDEX_SUFFIX in present,
            index_interval_bytes=config.index_interval_bytes,
            max_index_bytes=config.segment_index_bytes,
            roll_jitter_ms=0,
            now_ms=now_ms,
        )
        segment.size = segment.records.size_in_bytes
        segments.add(segment)
        missing = [suffix for suffix in (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX) if stem + suffix not in present]
        try:
            segment.txn_index.sanity_check()
        except CorruptIndexError as error:
            missing.append(TXN_INDEX_SUFFIX)
            txn_faults[segment] = error
        if missing:
            logger.log(level, "%s: rebuilding missing or damaged indexes %s of %s", directory.path, missing, name)
            damaged.append(segment)
    for segment, fault in txn_faults.items():
        if is_unflushed(options, segments, segment):
            # The checksum is metadata, so a power cut can keep it and remove the entries that it covers.
            line = "%s: a crash has left the transaction index of segment %d incomplete"
            logger.info(line, directory.path, segment.base_offset)
        else:
            logger.warning("%s: %s", directory.path, fault)
    for segment in segments:
        segment.check_format()
        if segment is not segments.active:
            segment.records.release()
    return segments, damaged


def _load_leader_epochs(options: LoadOptions, segments: Segments, log_start_offset: int) -> LeaderEpochCache:
    """The leader epochs from their checkpoint, or from the batch headers if the checkpoint is damaged."""
    directory = options.directory
    # A log without flushed records may have no epochs yet. Recovery reads all its batches and adds their epochs.
    was_flushed = options.clean_shutdown or options.recovery_point > max([log_start_offset, *segments.base_offsets[:1]])
    epochs, level = LeaderEpochCache(directory), logging.WARNING
    try:
        epochs.load(is_durable=options.is_durable)
        if was_flushed and not epochs.entries and _first_epoch(segments) >= 0:
            if options.log_start_offset > 0:  # A log has no epochs once all its records are deleted.
                level = logging.INFO
            # Treat the empty checkpoint as damaged, because a power loss may keep its rename and lose its content.
            raise CorruptCheckpointError(f"{LEADER_EPOCH_CHECKPOINT} is empty but the log is not")
    except CorruptCheckpointError as error:
        logger.log(level, "%s: rebuilding leader epochs from the log: %s", directory.path, error)
        epochs = LeaderEpochCache(directory)
        found = FoundEpochs(epochs)
        try:
            for segment in segments:
                for header in segment.records.batch_headers(0, segment.size):
                    if header.last_offset >= log_start_offset:
                        found.add(header)
        except (CorruptRecordError, UnsupportedForMessageFormatError) as damage:
            logger.warning("%s: leader epochs behind a damaged batch are unknown: %s", directory.path, damage)
        epochs.flush_if_space()
    return epochs


def _first_epoch(segments: Segments) -> int:
    """The leader epoch of the first batch, or -1 if there is none."""
    for segment in segments:
        try:
            for header in segment.records.batch_headers(0, segment.size):
                return header.partition_leader_epoch
        except CorruptRecordError, UnsupportedForMessageFormatError:
            return -1  # Recovery or a later read reports it.
    return -1


def _last_epoch(segments: Segments) -> int:
    """The leader epoch of the last batch, or -1 if there is none."""
    with suppress(CorruptRecordError, UnsupportedForMessageFormatError):  # The scrub reports it.
        for segment in reversed(list(segments)):
            if (header := segment.batch_before(LONG_MAX)) is not None:
                return header.partition_leader_epoch
    return -1


def _load_topic_id(directory: Directory, names: list[str], *, is_empty: bool) -> bytes | None:
    if PARTITION_METADATA not in names:
        return None
    content = directory.read_file(PARTITION_METADATA) or b""
    topic_id = parse_partition_metadata(content)
    if topic_id is None and not is_empty:
        raise CorruptRecordError(f"{directory.path}/{PARTITION_METADATA} has no valid topic id: {content!r}")
    return topic_id
