"""The archive of a tiered partition, as a source of intact batches for its leader."""

from typing import TYPE_CHECKING

from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.server.healing.workers import NotNowError, wait_until

if TYPE_CHECKING:
    from kstore.server.remote.archive import Archive

READ_BYTES = 1 << 20


async def read_archived(archive: Archive | None, offset: int) -> bytes:
    """Batches from `offset` on. Raises CorruptRecordError if the archive does not hold them intact, and NotNowError."""
    if archive is None or archive.outline is None:
        raise NotNowError("the manifest in remote storage is not known")
    if offset >= archive.outline.end_offset:
        raise CorruptRecordError(f"offset {offset} is not archived")
    if archive.is_stopped:
        raise NotNowError("the archive may hold the records of another broker")
    wanted = offset, archive.outline.end_offset, archive
    try:
        await wait_until(lambda: archive.has_ended or archive.reader.is_ready(*wanted), "the remote storage is slow")
    except KafkaStorageError as error:
        raise NotNowError(str(error)) from None
    piece = None if archive.has_ended else archive.reader.read(*wanted, READ_BYTES, min_one_batch=True)
    if piece is None:
        raise NotNowError("the leader or the settings have changed")
    return bytes(piece.batches)
