"""The directory of one partition, and the names of its files (LocalLog.scala, LogFileUtils.java).

    00000000000000000000.log        record batches; the name is the base offset of the segment
    00000000000000000000.index      offset -> position
    00000000000000000000.timeindex  timestamp -> offset
    00000000000000000000.txnindex   aborted transactions, if there are any
    00000000000000001042.snapshot   producer state before offset 1042
    leader-epoch-checkpoint         start offset of each leader epoch
    partition.metadata              topic id

    .deleted                        to be deleted after `file.delete.delay.ms`
    .cleaned                        output of an unfinished compaction or split
    .swap                           finished output that is about to replace other segments
    .damaged                        damaged data that recovery removed from the log (`damaged_end`)

The log changes its files only through this class, so that tests can replace it by `MemoryDirectory`.
"""

import os
import re
from contextlib import suppress
from functools import lru_cache
from threading import Lock

from kstore._native.storage.file import modified_ns
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.index import OffsetIndex, TimeIndex
from kstore._native.storage.new_files import check_link, make_directory, open_file
from kstore._native.system import calls
from kstore.common.late_imports import load
from kstore.log.file_table import is_desktop_file
from kstore.log.storage.checkpoint_file import (
    TXN_INDEX_SUFFIX,
    fsync_directory,
    install_temporary,
    open_temporary,
    read_file,
    write_and_close,
)
from kstore.log.storage.file_checksum import Checksum, extend_checksum, write_checksum
from kstore.log.storage.files import ScratchFile
from kstore.model import TopicPartition, uuid_from_text

LOG_SUFFIX = ".log"
OFFSET_INDEX_SUFFIX = ".index"
TIME_INDEX_SUFFIX = ".timeindex"
SNAPSHOT_SUFFIX = ".snapshot"
DELETED_SUFFIX = ".deleted"
CLEANED_SUFFIX = ".cleaned"
SWAP_SUFFIX = ".swap"
DAMAGED_SUFFIX = ".damaged"
SEGMENT_SUFFIXES = (LOG_SUFFIX, OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)
INDEX_SUFFIXES = (OFFSET_INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX)

DELETE_DIR_SUFFIX = "-delete"
FUTURE_DIR_SUFFIX = "-future"
STRAY_DIR_SUFFIX = "-stray"
DIR_SUFFIXES = (DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX, STRAY_DIR_SUFFIX)

# The cursors and queues of the library. Kafka ignores these files.
READER_SUFFIXES = (".cursor", ".queue")
# The second file of a cursor. All releases accept this ending in a partition, and no name of a cursor has a plus.
KNOWN_SUFFIX = "+known.cursor"
# The same for the cursor of a forwarder (`operations/forwarding/sender.py`). Release 0.9 knows only that ending.
SENDING_SUFFIX = "+sending" + KNOWN_SUFFIX
# The same for a queue (`embedded/queues/error_file.py`).
ERRORS_SUFFIX = "+errors.queue"
MAX_NAME = 255


def is_reader_file(name: str) -> bool:
    """True for the file of a cursor or a queue, and not for the second file that each may have."""
    is_second = name.endswith((KNOWN_SUFFIX, ERRORS_SUFFIX))
    return name.endswith(READER_SUFFIXES) and not is_second and not is_desktop_file(name)


def file_name(offset: int, suffix: str) -> str:
    return f"{offset:020d}{suffix}"


def offset_of(name: str) -> int:
    """The offset in a file name, or -1."""
    digits, dot, _ = name.partition(".")
    return int(digits) if dot and digits.isdecimal() and digits.isascii() else -1


class DiskDirectory:
    """The files of one partition on disk. Methods raise OSError, and the caller decides what it means for the log."""

    __slots__ = ("_path_lock", "is_deleted", "path")

    def __init__(self, path: str) -> None:
        self.path = path
        # Keeps `path` valid for a system call in another thread. Never held during an fsync.
        self._path_lock = Lock()
        self.is_deleted = False

    @property
    def parent(self) -> str:
        return os.path.dirname(self.path)

    def names(self) -> list[str]:
        """The names of all regular files, sorted. A `._NAME.log` of macOS would look like a damaged segment."""
        check_link(self.path)
        with os.scandir(self.path) as entries:
            return sorted([entry.name for entry in entries if entry.is_file() and not is_desktop_file(entry.name)])

    def size_of(self, name: str) -> int:
        return os.stat(f"{self.path}/{name}").st_size

    def modified_ms(self, name: str, *, wait: bool = True) -> int:
        path = f"{self.path}/{name}"
        return (os.stat(path).st_mtime_ns if wait else modified_ns(path)) // 1_000_000

    def set_modified_ms(self, name: str, modified_ms: int) -> None:
        # Ignore that some network file systems refuse to set the time. Retention then keeps records without timestamps
        # longer.
        with suppress(PermissionError):
            os.utime(f"{self.path}/{name}", ns=(modified_ms * 1_000_000,) * 2, follow_symlinks=False)

    def read_file(self, name: str) -> bytes | None:
        return read_file(f"{self.path}/{name}")

    def replace_file(self, name: str, content: bytes, *, sync: bool = True) -> None:
        """Replaces a file atomically, in any thread. Does nothing after `delete_self`.

        The partition may be deleted meanwhile, and a new one of the same name may take over its path.
        """
        with self._path_lock:
            if self.is_deleted:
                return
            descriptor = open_temporary(f"{self.path}/{name}")
        write_and_close(descriptor, content, sync=sync)
        with self._path_lock:
            if self.is_deleted:
                return
            install_temporary(f"{self.path}/{name}")
        if sync:
            self.sync()

    def write_file(self, name: str, content: bytes) -> None:
        """Writes a file without fsync. A partly written file is deleted."""
        path = f"{self.path}/{name}"
        try:
            with open(path, "wb", opener=open_file) as file:
                file.write(content)
        except OSError:
            self.delete(name)
            raise

    def append_file(self, name: str, content: bytes, position: int) -> None:
        """Appends `content` to a file that ends at `position`. If that fails, a written part is removed again."""
        descriptor = open_file(f"{self.path}/{name}", os.O_RDWR | os.O_CREAT)
        try:
            written = 0
            try:
                while written < len(content):
                    written += os.pwrite(descriptor, content[written:], position + written)
                if TXN_INDEX_SUFFIX in name:
                    extend_checksum(descriptor, content, position)
            except OSError:
                os.ftruncate(descriptor, position)
                raise
        finally:
            os.close(descriptor)

    def truncate_file(self, name: str, size: int) -> None:
        with open(f"{self.path}/{name}", "r+b", buffering=0, opener=open_file) as file:
            write_checksum(file.fileno(), Checksum())
            os.ftruncate(file.fileno(), size)

    def sync_file(self, name: str) -> None:
        """fsyncs a file. A file that was deleted meanwhile is ignored."""
        try:
            descriptor = os.open(f"{self.path}/{name}", os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            return
        try:
            calls.sync(descriptor)
        finally:
            os.close(descriptor)

    def delete(self, name: str) -> bool:
        try:
            os.unlink(f"{self.path}/{name}")
        except FileNotFoundError:
            return False
        return True

    def rename(self, name: str, new_name: str) -> bool:
        try:
            os.rename(f"{self.path}/{name}", f"{self.path}/{new_name}")
        except FileNotFoundError:
            return False
        return True

    def sync(self) -> None:
        """Makes the names of the files durable. A directory that was deleted meanwhile is ignored."""
        try:
            fsync_directory(self.path)
        except FileNotFoundError:
            return

    def create(self) -> bool:
        """Creates the directory. False if it exists."""
        try:
            make_directory(self.path)
        except FileExistsError:
            return False
        return True

    def sync_parent(self) -> None:
        """Makes the name of the directory itself durable."""
        fsync_directory(self.parent)

    def open_records(
        self, name: str, *, writable: bool = True, create: bool = False, preallocate: int = 0
    ) -> FileRecords:
        return FileRecords(f"{self.path}/{name}", writable=writable, create=create, preallocate=preallocate)

    def open_offset_index(self, name: str, base_offset: int, max_bytes: int, *, writable: bool) -> OffsetIndex:
        return OffsetIndex(f"{self.path}/{name}", base_offset, max_bytes, writable)

    def open_time_index(self, name: str, base_offset: int, max_bytes: int, *, writable: bool) -> TimeIndex:
        return TimeIndex(f"{self.path}/{name}", base_offset, max_bytes, writable)

    def open_scratch(self) -> ScratchFile:
        load("kstore.log.storage.scratch_file")
        from kstore.log.storage.scratch_file import DiskScratchFile  # not needed at a start

        return DiskScratchFile(self.path, DELETED_SUFFIX)

    def check_descriptors(self, count: int) -> None:
        """Raises OSError if `count` files cannot be opened. For operations that must not stop half-way."""
        descriptors: list[int] = []
        try:
            for _ in range(count):
                descriptors.append(os.open(self.path, os.O_RDONLY | os.O_CLOEXEC))
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def rename_self(self, new_name: str) -> None:
        """Renames the directory within its log directory, without fsync: for a deletion, a log move or a stray.

        A power loss may bring the old name back, unless the caller uses `sync_parent`. The next start then renames a
        deleted partition to `-stray`, because the metadata says that it is deleted.
        """
        new_path = os.path.join(self.parent, new_name)
        with self._path_lock:
            os.rename(self.path, new_path)
            self.path = new_path

    def delete_self(self) -> None:
        """Deletes the directory and everything in it."""
        load("shutil")
        import shutil

        with self._path_lock:
            self.is_deleted = True
        shutil.rmtree(self.path)


def partition_dir_name(topic_partition: TopicPartition) -> str:
    return f"{topic_partition.topic}-{topic_partition.partition}"


def delete_dir_name(topic_partition: TopicPartition, suffix: str = DELETE_DIR_SUFFIX) -> str:
    """`topic-partition.<unique>` with the suffix `-delete`, `-future` or `-stray`.

    The topic is shortened if the name would exceed 255 characters.
    """
    tail = f"-{topic_partition.partition}.{os.urandom(16).hex()}{suffix}"
    return topic_partition.topic[: MAX_NAME - len(tail)] + tail


def parse_partition_dir_name(name: str) -> TopicPartition | None:
    """The partition of a directory name with or without a suffix, or None if it is not a partition's directory."""
    if name.endswith(DIR_SUFFIXES):
        name, dot, _ = name[: name.rindex("-")].rpartition(".")
        if not dot:
            return None
    topic, dash, partition = name.rpartition("-")
    if not dash or not topic or not partition.isdecimal() or not partition.isascii():
        return None
    return TopicPartition(topic, int(partition))


def format_partition_metadata(topic_id: str) -> bytes:
    # Without a newline at the end, like Kafka (PartitionMetadataFile.java).
    return f"version: 0\ntopic_id: {topic_id}".encode()


@lru_cache
def parse_partition_metadata(content: bytes) -> bytes | None:
    """The topic id, or None if the file has no valid one. The partitions of a topic share it."""
    try:
        version, topic_id = content.decode().splitlines()
        if version != "version: 0" or not topic_id.startswith("topic_id: "):
            return None
        return uuid_from_text(topic_id.removeprefix("topic_id: "))
    except ValueError:
        return None


def shell_word(text: str) -> str:
    """Quotes a name for a command in a message. As `shlex.quote`, which the library must not import."""
    return text if re.fullmatch(r"[\w@%+=:,./-]+", text, re.ASCII) else "'" + text.replace("'", "'\\''") + "'"
