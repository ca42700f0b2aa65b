"""Turns the pinned content of a source into the state of the next point, and sends the bytes that this needs."""

import logging
import os
from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import accumulate
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.log.file_table import PARTITION_METADATA
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.stored_end import sync_tail
from kstore.operations.backups.pins import Pin
from kstore.operations.backups.points.continuity import check_continued, entry_of
from kstore.operations.backups.points.layout import Extent, File, State
from kstore.operations.backups.points.packer import MAX_EXTENT_BYTES, Packer
from kstore.operations.backups.points.segment_bytes import begins_with, send_segment
from kstore.operations.backups.points.small_files import send_small_file, version_of
from kstore.operations.backups.points.tidying import MERGE_FACTOR, merges
from kstore.operations.backups.segment_copy import DamageError, damage
from kstore.operations.backups.source import Content, SourceLog

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=3600)


class Segment(NamedTuple):
    log: SourceLog
    pin: Pin
    following: Pin | None


class Capture:
    """Its methods raise ChangedError, StoreError and OSError."""

    def __init__(self, content: Content, old: State) -> None:
        """Compares the source with the newest point, and sends nothing."""
        self._content, self._old = content, old
        self._segments = {
            f"{log.name}/{os.path.basename(pin.path)}": Segment(log, pin, following)
            for log in content.logs
            for pin, following in zip(log.pins, [*log.pins[1:], None], strict=True)
        }
        self._small_files = content.small_files | {
            f"{log.name}/{name}": data for log in content.logs for name, data in log.small_files.items()
        }
        # The files whose beginning the store has.
        self._known = {
            name: file
            for name, each in self._segments.items()
            if (file := old.files.get(name)) is not None and begins_with(each.pin, file)
        }
        self._known |= {
            name: file
            for name, data in self._small_files.items()
            if (file := old.files.get(name)) is not None and file.version == version_of(data)
        }
        self.unchanged_bytes = sum(each.size for each in self._known.values())
        pinned_bytes = sum(each.pin.size for each in self._segments.values())
        self.new_bytes = pinned_bytes + sum(map(len, self._small_files.values())) - self.unchanged_bytes

    def check_continued(self, address: str) -> None:
        """Raises NotContinuedError."""
        old = self._old
        gone = old.files.keys() - self._known.keys()
        changed = {name.partition("/")[0] for name in gone if name.endswith(LOG_SUFFIX)}
        for log in self._content.logs:
            topic_id = f"{(name := str(log.name))}/{PARTITION_METADATA}"
            if name in changed and (topic_id in self._known or topic_id not in old.files):
                own = {path: file for path, file in old.files.items() if path.startswith(f"{name}/")}
                segments = {path: file for path, file in own.items() if path.endswith(LOG_SUFFIX)}
                if segments:
                    check_continued(log, old.logs[name], segments, address)

    def send(self, packer: Packer, partly_used: Collection[str], lost: Collection[str]) -> State:
        """Sends the bytes of these packs again. A damaged partition stays behind, and makes the state incomplete."""
        old, unwanted = self._old, {*partly_used, *lost}
        lagging = {str(name): reason for name, reason in self._content.unavailable.items()}
        files = {
            name: send_small_file(data, old.files.get(name), packer, unwanted)
            for name, data in self._small_files.items()
        }
        for name, (log, pin, following) in self._segments.items():
            try:
                if name.partition("/")[0] not in lagging:
                    for file in send_segment(log, pin, following, self._known.get(name), packer):
                        files[name] = file
            except DamageError as error:
                if log.name == METADATA_PARTITION:
                    raise
                lagging[str(log.name)] = str(error)
            if following is None and name in files and files[name] != old.files.get(name):
                # Otherwise a power cut could leave the source behind its backup.
                sync_tail(log.path, files[name].next_offset, log.durable_offset)
        for name, numbers in self._due_extents(files, unwanted).items():
            files[name] = self._send_again(name, files[name], numbers, packer)
            if any(each.pack in lost for each in files[name].extents):
                lagging[name.partition("/")[0]] = f"{name} is damaged both in the source and in the store"
        logs = {str(log.name): entry_of(log, old.logs.get(str(log.name))) for log in self._content.logs}
        new = old._replace(logs=logs, files=files, lagging=lagging)
        for name in lagging.keys() & old.logs.keys():
            _keep_longer_copy(name, old, new)
        return new

    def _due_extents(self, files: Mapping[str, File], unwanted_packs: Collection[str]) -> dict[str, set[int]]:
        """By the names of the files. An idle source merges nothing."""
        due: dict[str, set[int]] = {}
        for name in files.keys() & self._segments.keys() if unwanted_packs else ():
            file = files[name]
            if numbers := {number for number, each in enumerate(file.extents) if each.pack in unwanted_packs}:
                due[name] = numbers
        budget = MERGE_FACTOR * self.new_bytes
        for name, file in self._known.items():
            if budget > 0 and len(file.extents) > 1 and name in files and (segment := self._segments.get(name)):
                for merged in merges(file.extents, is_sealed=segment.following is not None):
                    due.setdefault(name, set()).update(merged)
                    budget -= sum(file.extents[number].size for number in merged)
        return due

    def _send_again(self, name: str, file: File, numbers: Collection[int], packer: Packer) -> File:
        _, pin, following = self._segments[name]
        with pin.opened() as descriptor:
            extents = _joined(pin, descriptor, file, numbers, lambda data: packer.add(data, is_sealed=bool(following)))
            return file._replace(extents=tuple(extents))


def _keep_longer_copy(log_name: str, old: State, new: State) -> None:
    """Puts the files of a lagging log back, unless the new ones end at least as late."""
    before, after = (
        {name: file for name, file in each.files.items() if name.startswith(f"{log_name}/")} for each in (old, new)
    )
    topic_id = f"{log_name}/{PARTITION_METADATA}"
    is_same_topic = (
        topic_id not in after or topic_id not in before or after[topic_id].version == before[topic_id].version
    )
    if is_same_topic and _end_offset(after) < _end_offset(before):
        for name in after:
            del new.files[name]
        new.files.update(before)
        new.logs[log_name] = old.logs[log_name]


def _end_offset(files: Mapping[str, File]) -> int:
    return max((each.next_offset for each in files.values()), default=-1)


def _joined(
    pin: Pin, descriptor: int, file: File, numbers: Collection[int], send: Callable[[bytes], Extent]
) -> Iterator[Extent]:
    """The extents of the file, in which neighbours among `numbers` become one. Damage must not replace a good copy."""
    waiting = bytearray()
    positions = accumulate((each.size for each in file.extents), initial=0)
    for number, (extent, position) in enumerate(zip(file.extents, positions, strict=False)):
        data = os.pread(descriptor, extent.size, position) if number in numbers else None
        if data is not None and crc32(data) != extent.crc:
            reason = f"the {extent.size} bytes at position {position} have changed since their backup"
            rarely.log(pin.path, logging.WARNING, "%s. The backup keeps its copy of them", damage(pin, reason))
            data = None
        if waiting and (data is None or len(waiting) + extent.size > MAX_EXTENT_BYTES):
            yield send(bytes(waiting))
            waiting.clear()
        if data is None:
            yield extent
        else:
            waiting += data
    if waiting:
        yield send(bytes(waiting))
