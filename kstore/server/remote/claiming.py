"""A new leader compares the manifest with its log, and claims it (rules claim-first, compare-first, wait-briefly)."""

import logging
from contextlib import suppress
from functools import partial

from kstore.client.stores.archive_files import ArchiveFiles, LargeManifestError
from kstore.client.stores.later_objects import inspect_object
from kstore.client.stores.store import StoreError, SwapConflictError
from kstore.cluster.standalone_election import raise_epoch_above
from kstore.cluster.tiered import is_tiered
from kstore.errors import DiskWaitError, KafkaError, KafkaStorageError
from kstore.log.checks.epochs import epoch_at
from kstore.log.storage.tiered_note import TieredNote
from kstore.model import LONG_MAX
from kstore.remote.claims import Fit, Tail, Verdict, compare, fitted, is_probably_copy, judge_note
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.expiry import total_limits
from kstore.remote.manifest import Manifest
from kstore.remote.names import RESTORED, ObjectName
from kstore.remote.producers import ProducerTable
from kstore.remote.rebuilding import FoundObject, extended, later_objects
from kstore.server.remote import local_log, remedies
from kstore.server.remote.archive import REPLACED_ALARM_MS, Alarm, Archive, describe_hole
from kstore.server.remote.reader import DoubtError
from kstore.server.remote.shared import SMALLEST_TURN_BYTES

logger = logging.getLogger(__name__)

HOLD_S = 10


def hold_clients(archive: Archive) -> None:
    """Lets the clients of a new leader wait for the claim, if the archive may have records that its log lacks."""
    leader, log = archive.partition.require_leader(-1), archive.log
    is_empty = log.log_end_offset == 0
    if is_empty and log.partial_ms is not None:
        archive.update_admission(may_be_behind=True)
    elif len(leader.isr) == 1 and not (is_empty and leader.epoch == 0):
        archive.update_admission(may_be_behind=True)
        archive.context.loop.call_later(HOLD_S, archive.end_hold)


async def claim(archive: Archive) -> None:
    """Makes one attempt. Afterwards the claim is held, or the archive is stopped. Raises KafkaError."""
    await archive.shared.initialize_if_new()
    try:
        await _claim_within(archive, archive.manifest_bytes + SMALLEST_TURN_BYTES)
    except LargeManifestError as error:
        archive.manifest_bytes = error.size
        await _claim_within(archive, LONG_MAX)


async def _claim_within(archive: Archive, max_bytes: int) -> None:
    read = partial(ArchiveFiles.read_latest_manifest, max_bytes=max_bytes)
    async with archive.swapping:
        async with archive.shared.manifest_turn(LONG_MAX if archive.holds_clients else 0, archive.manifest_bytes):
            manifest, version = await archive.files.run(read) or (None, None)
            if manifest is not None and not manifest.is_closed:
                await _compare_and_claim(archive, manifest, version)
                return
        # A first manifest needs no turn, because it is small. It may have to wait for ZooKeeper.
        await _compare_and_claim(archive, await _first_manifest(archive, manifest), version)


async def _compare_and_claim(archive: Archive, manifest: Manifest, version: str | None) -> None:
    manifest = await _pass_deleted(archive, manifest)
    tail = await _tail_of(archive, manifest)
    fit = compare(manifest, tail)
    if not _may_claim(archive, manifest, fit, tail):
        return
    producers = _producers_of(archive, manifest, fit)
    claimed = await _make_fit(archive, manifest, fit, tail)
    # Objects that have returned may be of higher claims, which this leader could otherwise never delete.
    claimed = claimed._replace(claim=archive.claim.next_number(max(manifest.claim, manifest.rows.max_claim)))
    try:
        _on_claimed(archive, await archive.swap(claimed, version), producers, is_first=version is None)
    except StoreError as error:
        if manifest.is_open and fit is not Fit.DIVERGED and not isinstance(error, SwapConflictError):
            archive.serve_continued(claimed)
        raise


async def _first_manifest(archive: Archive, closed: Manifest | None) -> Manifest:
    topic = archive.topic_partition.topic
    await archive.shared.settings.confirm(topic)
    if not is_tiered(archive.context.topics.image, topic):
        raise KafkaStorageError(f"topic {topic} is no longer tiered")
    start_offset, log = _highest_local_start(archive), archive.log
    note = log.tiered_note or TieredNote()
    # A follower's higher start is due to its own retention only if the topic is known to have been an ordinary one.
    judged_offset = log.log_start_offset if note.saw_switch or closed is not None else start_offset
    if judge_note(note, log.config, closed, judged_offset) is not Verdict.BEGIN:
        raise DoubtError(remedies.for_missing_archive(archive))
    if closed is None and not archive.led_at_switch:
        start_offset = log.log_start_offset  # An earlier leader may have released more, into a folder that is missing.
    if start_offset > archive.log.recovery_point:
        await local_log.flush(archive)
    # The retention of an existing topic may have changed with the switch, and no limit applies during its delay.
    config = total_limits(log.config).as_settings() if note == TieredNote() or not log.log_end_offset else {}
    first = Manifest(topic, config=config, start_offset=start_offset, end_offset=start_offset)
    first = first._replace(last_batch=await local_log.batch_before(archive, start_offset))
    return first if closed is None else first._replace(claim=closed.claim, leader_epoch=closed.leader_epoch)


def _highest_local_start(archive: Archive) -> int:
    """Until now each replica has applied retention on its own. Any of them must be able to continue the archive."""
    leader, log = archive.partition.require_leader(-1), archive.log
    starts = {replica: state.log_start_offset for replica, state in leader.followers.items()}
    if log.log_start_offset < archive.term_start_offset and any(starts.get(each, 0) < 0 for each in leader.isr):
        raise KafkaStorageError(f"an in-sync replica of {log.topic_partition} has not reported its log start yet")
    return max([log.log_start_offset, *(each for each in starts.values() if each <= log.log_end_offset)])


async def _pass_deleted(archive: Archive, manifest: Manifest) -> Manifest:
    """Moves the end to the local start if it lies within records that this log deleted before tiering was turned on.

    For example, the last leader began the archive at 100, when retention had already moved this replica to 120. But a
    follower that hears of tiering late takes a release for a deletion, so the note is only a guess. The records are
    kept if the store has them. Otherwise they are given up, which deletes no object (rule never-guess).
    """
    local_start, note = archive.log.log_start_offset, archive.log.tiered_note or TieredNote()
    if not manifest.end_offset < local_start <= note.deleted_offset:
        return manifest
    sizes = await archive.files.run(ArchiveFiles.object_sizes)
    if not any(name.end_offset >= local_start and name.claim >= manifest.claim for name in sizes):
        logger.warning(
            "%s: consumers skip the offsets %d to %d, which this replica seems to have deleted before tiering was"
            " turned on. If the store has their objects, `kstore remote rebuild` brings them back",
            archive.topic_partition,
            manifest.end_offset,
            local_start - 1,
        )
        return manifest.with_given_up_tail(local_start)
    longer = await _take_over_objects(archive, manifest, sizes)
    # The rest is uploaded again from this log, which then needs no comparison with those objects.
    return longer.cut(min(longer.end_offset, local_start))


async def _take_over_objects(archive: Archive, manifest: Manifest, sizes: dict[ObjectName, int]) -> Manifest:
    """Adds the rows of the later objects. If they do not simply continue the manifest, the claim leaves a hole."""
    now_ms = archive.context.clock.now_ms()

    def inspect_later(files: ArchiveFiles) -> dict[ObjectName, FoundObject]:
        return {name: inspect_object(files, name, sizes[name], now_ms) for name in later_objects(manifest, sizes)}

    try:
        later = await archive.files.run(inspect_later)
        if later and (longer := extended(manifest, later)) and longer.start_offset == manifest.start_offset:
            return longer
    except DamagedArchiveError as error:
        logger.warning("%s: %s", archive.topic_partition, error)
    return manifest


async def _tail_of(archive: Archive, manifest: Manifest) -> Tail:
    had_batch = archive.log.log_end_offset >= manifest.end_offset
    batch = await local_log.batch_before(archive, manifest.end_offset)
    log = archive.log
    assert had_batch == (log.log_end_offset >= manifest.end_offset)  # Without the batch nothing was awaited.
    return Tail(
        log.log_start_offset,
        log.log_end_offset,
        batch,
        last_record_epoch=epoch_at(log.leader_epoch_cache.entries, log.log_end_offset - 1),
        has_appended=log.log_end_offset > archive.term_start_offset,
    )


def _may_claim(archive: Archive, manifest: Manifest, fit: Fit, tail: Tail) -> bool:
    context, own_epoch = archive.context, archive.partition.leader_epoch
    is_standalone = not context.backend.has_other_brokers
    if archive.shared.awaits_adoption or (is_standalone and is_probably_copy(fit, tail)):
        archive.stop_changing(f"this log directory is a copy or a backup; {remedies.ADOPT}")
        if fit is Fit.BEHIND:
            archive.update_admission(awaits_adoption=True)
        archive.serve_unclaimed(manifest)
        archive.end_hold()
        return False
    if manifest.leader_epoch <= own_epoch:
        return True
    facts = f"the manifest has the leader epoch {manifest.leader_epoch}, and this broker leads in {own_epoch}"
    if is_standalone:
        # The new epoch may end this archive and cancel its task, which must not interrupt a change of the metadata.
        context.start_task(_raise_epoch(archive, manifest.leader_epoch))
        raise KafkaStorageError(facts)
    archive.stop_changing(f"{facts}; {remedies.for_later_epoch(archive, manifest)}", REPLACED_ALARM_MS)
    archive.serve_unclaimed(manifest)
    return False


async def _raise_epoch(archive: Archive, epoch: int) -> None:
    topic_id, index = archive.files.topic_id, archive.topic_partition.partition
    with suppress(KafkaError):  # The next attempt to claim repeats it.
        await archive.context.topics.change(lambda image: raise_epoch_above(image, topic_id, index, epoch))


def _producers_of(archive: Archive, manifest: Manifest, fit: Fit) -> ProducerTable:
    stored = manifest.producers if fit in (Fit.CONTINUES, Fit.BEHIND) else b""
    now_ms, expiration_ms = archive.context.clock.now_ms(), archive.log.producer_state.expiration_ms
    return ProducerTable(stored, now_ms=now_ms, expiration_ms=expiration_ms)


async def learn_producers(archive: Archive, manifest: Manifest) -> None:
    """For a leader that only reads the archive (rule keep-producers)."""
    if archive.may_lack_producers and compare(manifest, await _tail_of(archive, manifest)) is Fit.CONTINUES:
        _producers_of(archive, manifest, Fit.CONTINUES).copy_missing_to(archive.log.producer_state)
    archive.update_admission(awaits_producers=False)


async def _make_fit(archive: Archive, manifest: Manifest, fit: Fit, tail: Tail) -> Manifest:
    if fit is Fit.BEHIND:
        await _restart_log(archive, manifest.end_offset, is_expected=manifest.claim == RESTORED)
    elif fit is Fit.HOLE:
        logger.error("%s: %s", archive.topic_partition, describe_hole(range(manifest.end_offset, tail.start_offset)))
    elif fit is Fit.DIVERGED:
        saved = await archive.files.run(lambda files: files.save(manifest))
        offsets = f"{tail.start_offset} to {manifest.end_offset - 1}"
        message = f"the log has diverged from the archive, whose offsets {offsets} are replaced; {saved} lists them"
        archive.raise_alarm(Alarm.CUT, message)
    # If a person has put an older manifest back, the records that this leader has deleted since must not return.
    result = fitted(manifest, fit, tail.start_offset)
    result = result.with_start(min(archive.deleted_offset, tail.start_offset), result.last_batch)
    if result.start_offset < min(archive.start_offset, tail.start_offset):
        line = "%s: the manifest was replaced by one with a lower start, so deleted records may return, start=%d was=%d"
        logger.warning(line, archive.topic_partition, result.start_offset, archive.start_offset)
    return result


async def _restart_log(archive: Archive, offset: int, *, is_expected: bool) -> None:
    """`is_expected` after a restore, which creates an empty log for the archive."""
    context, partition = archive.context, archive.partition
    end_offset = archive.log.log_end_offset
    line = "%s: the log is behind the archive, log_end=%d end=%d"
    logger.log(logging.INFO if is_expected else logging.WARNING, line, archive.topic_partition, end_offset, offset)
    archive.update_admission(awaits_producers=True)
    while archive.log.log_end_offset == end_offset:
        try:
            effects = partition.restart_as_leader(offset, now_ms=context.clock.now_ms())
        except DiskWaitError:
            await context.flusher.until_writable(partition)
            continue
        archive.term_start_offset = offset
        context.effects.deliver(effects)
        await context.flusher.until_writable(partition)
        return
    raise KafkaStorageError(f"{archive.topic_partition} got records before its log was restarted")


def _on_claimed(archive: Archive, manifest: Manifest, producers: ProducerTable, *, is_first: bool) -> None:
    if archive.may_lack_producers:
        producers.copy_missing_to(archive.log.producer_state)
    else:
        archive.log.end_partial()
    if (note := archive.log.tiered_note) is not None and manifest.start_offset < note.deleted_offset:
        # This replica has heard of tiering late, and has taken released records for deleted ones.
        archive.log.set_tiered_note(note._replace(start_offset=manifest.start_offset))
    archive.update_admission(awaits_producers=False, awaits_adoption=False)
    archive.forget_cached()
    archive.adopt(manifest)
    # A manifest that replaces none has nothing to delete. Objects below its start can only be those of a late copy.
    archive.has_objects_to_delete = manifest.start_offset > 0 and not is_first
    archive.end_hold()
    line = "%s: archive claimed, claim=%d start_offset=%d end_offset=%d"
    logger.info(line, archive.topic_partition, manifest.claim, manifest.start_offset, manifest.end_offset)
