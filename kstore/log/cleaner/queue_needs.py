"""The records that the library's queues still need, read from their files (`embedded/queues/queue_file.py`).

A queue may be closed, or be open in another process, so only its file can tell. It is read without its lock, because
a write in progress only hides the newest entries, and so lowers the result. Any doubt keeps all records.
"""

from contextlib import suppress

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.queues.change_file import ChangeFile
from kstore.log.queues.deliveries import Deliveries
from kstore.log.recoveries import losses_since, read_recoveries
from kstore.log.storage.reader_files import (
    QUEUE_MAGIC,
    QUEUE_SUFFIX,
    find_readers,
    match_queue_header,
    sync_readers,
)
from kstore.model import LONG_MAX


def oldest_need(log: PartitionLog) -> tuple[int, str]:
    """The lowest offset of an unfinished or failed job, and the file of its queue. LONG_MAX if there is no queue."""
    directory = log.directory.path
    try:
        paths = find_readers(directory, has_own_root=log.log_dir.has_single_log)
    except FileNotFoundError, NotADirectoryError:
        paths = set()
    except OSError:
        return 0, directory
    return min(((_needed_offset(log, path), path) for path in paths), default=(LONG_MAX, ""))


def _needed_offset(log: PartitionLog, path: str) -> int:
    if path.endswith(".cursor"):
        return LONG_MAX
    with suppress(OSError, ValueError):
        try:
            with open(path, "rb") as file:
                content = file.read()
        except FileNotFoundError:
            return LONG_MAX
        if (header := match_queue_header(content)) is None:
            return 0 if path.endswith(QUEUE_SUFFIX) or content.startswith(QUEUE_MAGIC) else LONG_MAX
        if header[2] != str(log.topic_partition).encode():
            return LONG_MAX
        queue = ChangeFile(path)  # type: ignore[abstract]  # It is never `run`.
        queue.begin(Deliveries(int(header[3]), max_deliveries=1), content, header.end(), int(header[4]))
        sync_readers([path])  # A power cut must not bring back jobs whose records are gone.
        # New jobs have the offsets of lost records, which the queue finds out when it is next used.
        losses = losses_since(read_recoveries(log.directory.path), queue.recovery_id, queue.deliveries.end_offset)
        return min([queue.deliveries.start_offset, *queue.failed, *(each.end_offset for each in losses)])
    return 0
