"""The archive of a topic that is not tiered any more (rule explicit-off). The functions raise KafkaError."""

import logging
from itertools import islice

from kstore.client.stores.archive_files import ArchiveFiles, StoredManifest
from kstore.errors import KafkaStorageError
from kstore.remote.envelope import DamagedArchiveError, UnknownVersionError
from kstore.remote.manifest import Manifest
from kstore.server.metadata import tiered
from kstore.server.remote.archive import Archive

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
        manifest, version = await archive.files.run(lambda files: _read_any(files, topic))
        is_later_epoch = archive.partition.leader_epoch > (manifest.leader_epoch if manifest else 0)
        may_be_opened = follows_claim or (is_later_epoch and archive.context.backend.has_other_brokers)
        if manifest is None and not may_be_opened:
            return
        if manifest is None or not manifest.is_closed or (may_be_opened and not archive.claim.is_held):
            await archive.shared.settings.confirm(topic)
            if not tiered.is_turned_off(archive.context.topics.image.topic_config(topic)):
                raise KafkaStorageError(f"the settings of topic {topic} have changed")
            offset, claim = archive.log.log_start_offset, archive.claim.next_number(manifest.claim if manifest else 0)
            closed = Manifest(topic, claim=claim, is_closed=True, start_offset=offset, end_offset=offset)
            manifest = await archive.swap(closed, version)
            logger.info("%s: archive closed, and its objects are deleted", archive.topic_partition)
    await _delete_earlier_claims(archive, manifest.claim)


async def _delete_earlier_claims(archive: Archive, claim: int) -> None:
    calls = archive.shared.calls
    # A cancelled upload may still be writing an object.
    await calls.run(calls.uploader, lambda _store: None)
    await archive.files.run(lambda files: files.delete_objects(lambda name: name.claim < claim), calls.deleter)


def _read_any(files: ArchiveFiles, topic: str) -> StoredManifest | tuple[Manifest | None, str | None]:
    """The manifest and its version. An empty one with the claim of the objects stands for a lost or damaged one."""
    version = files.read_version()
    try:
        if (stored := files.read_manifest()) is not None:
            return stored
    except UnknownVersionError:
        raise
    except DamagedArchiveError as error:
        logger.warning("closing a damaged manifest: %s", error)
    claim = files.highest_claim()
    return None if claim is None and version is None else Manifest(topic, claim=claim or 0), version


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
    """Missing settings never mean "off". If there is an archive, consumers can read it, and the archive is stopped."""
    stored = await archive.files.run(ArchiveFiles.read_manifest)
    if stored is not None and stored.manifest.is_closed:
        # Clients need not wait for the deletion.
        archive.partition.archive = None
        archive.context.effects.fetches.on_leader_change(archive.topic_partition)
        await _delete_earlier_claims(archive, stored.manifest.claim)
    elif stored is not None:
        archive.serve_unclaimed(stored.manifest)
        archive.stop_changing(f"the topic has an archive, but neither {tiered.KEY}=true nor {tiered.DELETE_KEY}=true")
