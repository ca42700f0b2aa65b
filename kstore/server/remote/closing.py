"""The archive of a topic that is not tiered any more (rule explicit-off). The functions raise KafkaError."""

import logging
from itertools import islice

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.cluster import tiered
from kstore.errors import KafkaStorageError
from kstore.log.storage.tiered_note import TieredNote
from kstore.remote.claims import Verdict, judge_note
from kstore.remote.manifest import Manifest
from kstore.server.remote import claiming, remedies
from kstore.server.remote.archive import Archive
from kstore.server.remote.reader import DoubtError

logger = logging.getLogger(__name__)

# If a closed archive has more objects than this, their deletion is left to the leader, so that no request waits for it.
MAX_LATE_OBJECTS = 10


async def close(archive: Archive, *, follows_claim: bool) -> None:
    """Empties the manifest by a claim, and deletes the objects of all earlier claims.

    It is written even if it is missing or closed, if an unanswered claim could otherwise open it later. That may be
    this leader's own claim (`follows_claim`), or one of an earlier leader.
    """
    topic = archive.topic_partition.topic
    await archive.shared.initialize_if_new()
    async with archive.swapping:
        manifest, version = await archive.files.run(lambda files: files.read_for_closing(topic))
        is_later_epoch = archive.partition.leader_epoch > (manifest.leader_epoch if manifest else 0)
        may_be_opened = follows_claim or (is_later_epoch and archive.context.backend.has_other_brokers)
        if manifest is None and not may_be_opened:
            return
        if manifest is None or not manifest.is_closed or (may_be_opened and not archive.claim.is_held):
            await archive.shared.settings.confirm(topic)
            if not tiered.is_turned_off(archive.context.topics.image.topic_config(topic)):
                raise KafkaStorageError(f"the settings of topic {topic} have changed")
            # A replaced leader keeps the later epoch, so that it cannot open the manifest at its outdated start.
            before = manifest or Manifest(topic)
            offset, claim = (
                max(archive.log.log_start_offset, before.start_offset),
                archive.claim.next_number(before.claim),
            )
            closed = Manifest(topic, claim=claim, is_closed=True, start_offset=offset, end_offset=offset)
            manifest = await archive.swap(closed._replace(leader_epoch=before.leader_epoch), version)
            logger.info("%s: archive closed, and its objects are deleted", archive.topic_partition)
    await _delete_earlier_claims(archive, manifest.claim)


async def _delete_earlier_claims(archive: Archive, claim: int) -> None:
    calls = archive.shared.calls
    # A cancelled upload may still be writing an object.
    await calls.run(calls.uploader, lambda _store: None)
    await archive.files.run(lambda files: files.delete_objects(lambda name: name.claim < claim), calls.deleter)


def is_closed_or_missing(files: ArchiveFiles) -> bool:
    stored = files.read_manifest()
    return stored is None or stored.manifest.is_closed


def try_to_finish_deletion(files: ArchiveFiles) -> bool:
    """Deletes the uploads that arrived after the leader had finished. Returns True if no archive is left."""
    stored = files.read_manifest()
    if stored is not None and not stored.manifest.is_closed:
        return False
    left = list(islice(files.list_objects(), MAX_LATE_OBJECTS + 1))
    if stored and 0 < len(left) <= MAX_LATE_OBJECTS and all(name.claim < stored.manifest.claim for name, _ in left):
        files.store.delete([key for _, key in left])
        return True
    return not left


async def look_for_archive(archive: Archive) -> None:
    """Settings alone never end an archive (rule keep-note). Unless the log forgets its note, the archive stays."""
    manifest, _ = await archive.files.run(ArchiveFiles.read_latest_manifest) or (None, None)
    log = archive.log
    # A log without a note knows of no release.
    note = log.tiered_note or TieredNote(log.log_start_offset, saw_switch=True)
    verdict = judge_note(note, log.config, manifest, log.log_start_offset)
    if verdict is Verdict.FORGET:
        log.set_tiered_note(None)
        # Clients need not wait for the deletion.
        archive.partition.archive = None
        archive.context.effects.fetches.on_leader_change(archive.topic_partition)
        if manifest is not None:
            await _delete_earlier_claims(archive, manifest.claim)
    elif manifest is None:
        raise DoubtError(remedies.for_missing_archive(archive))
    elif verdict is Verdict.WAIT:
        raise DoubtError(remedies.for_unseen_off(archive, manifest))
    else:
        log.note_tiering(saw_switch=False)
        await claiming.learn_producers(archive, manifest)
        if manifest.start_offset <= log.log_end_offset:
            archive.serve_continued(manifest)  # This replica may have missed a deletion.
        else:
            archive.serve_unclaimed(manifest)
        archive.stop_changing(remedies.for_missing_keys(archive, manifest))
