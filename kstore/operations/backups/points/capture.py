"""Turns the pinned content of a source into the state of the next point, and sends the bytes that this needs."""

import os
from collections.abc import Callable, Collection, Iterator, Mapping
from hashlib import sha256
from itertools import accumulate
from typing import NamedTuple

from zlib_ng.zlib_ng import crc32

from kstore.log.file_table import PARTITION_METADATA
from kstore.log.storage.directory import LOG_SUFFIX
from kstore.log.stored_end import sync_tail
from kstore.operations.backups.pins import Pin
from kstore.operations.backups.points.continuity import check_continued, entry_of
from kstore.operations.backups.points.layout import Extent, File, State, used_bytes
from kstore.operations.backups.points.packer import MAX_EXTENT_BYTES, Packer
from kstore.operations.backups.points.segment_bytes import begins_with, send_segment
from kstore.operations.backups.points.tidying import merges
from kstore.operations.backups.segment_copy import damage
from kstore.operations.backups.source import Content, SourceLog

# A point merges at least one run of extents, and then at most this many times its new bytes.
MERGE_FACTOR = 2


class Segment(NamedTuple):
    log: SourceLog
    pin: Pin
    following: Pin | None


def _version_of(content: bytes) -> str:
    return sha256(content).hexdigest()[:32]


class Capture:
    """Its methods raise ChangedError, StoreError and OSError."""

    def __init__(self, content: Content, old: State, address: str) -> None:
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
            if (file := old.files.get(name)) is not None and file.version == _version_of(data)
        }
        self._check_logs(address)
        self.unchanged_bytes = sum(each.size for each in self._known.values())
        pinned_bytes = sum(each.pin.size for each in self._segments.values())
        self.new_bytes = pinned_bytes + sum(map(len, self._small_files.values())) - self.unchanged_bytes

    def _check_logs(self, address: str) -> None:
        old = self._old
        gone = old.files.keys() - self._known.keys()
        changed = {name.partition("/")[0] for name in gone if name.endswith(LOG_SUFFIX)}
        for log in self._content.logs:
            topic_id = f"{(name := str(log.name))}/{PARTITION_METADATA}"
            if name in changed and (topic_id in self._known or topic_id not in old.files):
                own = {path: file for path, file in old.files.items() if path.startswith(f"{name}/")}
                segments = {path: file for path, file in own.items() if path.endswith(LOG_SUFFIX)}
                check_continued(log, old.logs[name], segments, address)

    def send(self, packer: Packer, unwanted_packs: Collection[str]) -> State:
        """The new state refers to none of `unwanted_packs`."""
        files = {name: self._known.get(name) or _send(data, packer) for name, data in self._small_files.items()}
        for name, (log, pin, following) in self._segments.items():
            files[name] = file = send_segment(log, pin, following, self._known.get(name), packer)
            if following is None and file != self._old.files.get(name):
                # Otherwise a power cut could leave the source behind its backup.
                sync_tail(log.path, file.next_offset, log.durable_offset)
        for name, numbers in self._due_extents(files, unwanted_packs).items():
            files[name] = self._send_again(name, files[name], numbers, packer)
        packer.finish()
        logs = {str(log.name): entry_of(log, self._old.logs.get(str(log.name))) for log in self._content.logs}
        if files == self._old.files:
            return self._old._replace(logs=logs)
        packs = self._old.packs | packer.packs
        return self._old._replace(logs=logs, files=files, packs={name: packs[name] for name in used_bytes(files)})

    def _due_extents(self, files: Mapping[str, File], unwanted_packs: Collection[str]) -> dict[str, set[int]]:
        """By the names of the files. An idle source merges nothing."""
        due: dict[str, set[int]] = {}
        for name, file in files.items() if unwanted_packs else ():
            if numbers := {number for number, each in enumerate(file.extents) if each.pack in unwanted_packs}:
                due[name] = numbers
        budget = MERGE_FACTOR * self.new_bytes
        for name, file in self._known.items():
            if budget > 0 and len(file.extents) > 1 and (segment := self._segments.get(name)):
                for merged in merges(file.extents, is_sealed=segment.following is not None):
                    due.setdefault(name, set()).update(merged)
                    budget -= sum(file.extents[number].size for number in merged)
        return due

    def _send_again(self, name: str, file: File, numbers: Collection[int], packer: Packer) -> File:
        if name in self._small_files:
            return _send(self._small_files[name], packer)
        _, pin, following = self._segments[name]
        with pin.opened() as descriptor:
            extents = _joined(pin, descriptor, file, numbers, lambda data: packer.add(data, is_sealed=bool(following)))
            return file._replace(extents=tuple(extents))


def _send(data: bytes, packer: Packer) -> File:
    parts = (data[position : position + MAX_EXTENT_BYTES] for position in range(0, len(data), MAX_EXTENT_BYTES))
    return File(tuple(map(packer.add, parts)), len(data), _version_of(data))


def _joined(
    pin: Pin, descriptor: int, file: File, numbers: Collection[int], send: Callable[[bytes], Extent]
) -> Iterator[Extent]:
    """The extents of the file, in which neighbours among `numbers` become one. Damage must not replace a good copy."""
    waiting = bytearray()
    positions = accumulate((each.size for each in file.extents), initial=0)
    for number, (extent, position) in enumerate(zip(file.extents, positions, strict=False)):
        if waiting and (number not in numbers or len(waiting) + extent.size > MAX_EXTENT_BYTES):
            yield send(bytes(waiting))
            waiting.clear()
        if number not in numbers:
            yield extent
        elif crc32(data := os.pread(descriptor, extent.size, position)) == extent.crc:
            waiting += data
        else:
            raise damage(pin, f"the {extent.size} bytes at position {position} have changed since their backup")
    if waiting:
        yield send(bytes(waiting))
