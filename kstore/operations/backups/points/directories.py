"""The directories of a log, a store or a standalone broker, as the source of points."""

import os
from collections.abc import Mapping, Sequence
from time import monotonic

from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.errors import CorruptRecordError
from kstore.operations.backups.pins import ChangedError, Pin, Pins
from kstore.operations.backups.points.capture import Capture
from kstore.operations.backups.points.continuity import identity_of, keep_identity
from kstore.operations.backups.points.running import Captured, Order
from kstore.operations.backups.source import Content, Source

# A partition that is being truncated, moved or deleted can look damaged. So it is left behind only after this time.
DOUBT_S = 1.0


class Directories:
    """A `PointSource`. A broker replaces `roots` when one of its disks has failed."""

    def __init__(self, roots: Sequence[str]) -> None:
        self.roots = roots
        self._pins: dict[str, Pin] = {}
        self._checked_metadata: object = None
        self._is_checked = False
        self._failing_since_s: dict[str, float] = {}

    def identify(self, known: str) -> tuple[str, str]:
        if not self._is_checked:
            Source(self.roots)  # It names a wrong directory before the store is changed.
            keep_identity(self.roots)
            self._is_checked = True
            self._place = place_of(self.roots)
        return identity_of(self.roots), self._place

    def capture(self, order: Order) -> Captured:
        source = Source(self.roots)
        with Pins((), self._pins) as pins:
            content = source.pin(pins)
            self._check_complete(source, content, order.old.lagging)
            capture = Capture(content, order.old)
            if order.is_continued:
                capture.check_continued(order.address)
            order.expect(capture.new_bytes)
            new = capture.send(order.packer, order.partly_used_packs, order.lost_packs)
        self._pins = {pin.path: pin for log in content.logs for pin in log.pins}
        self._failing_since_s = {name: self._failing_since_s.get(name, monotonic()) for name in new.lagging}
        for name in new.lagging.keys() - order.old.lagging.keys():
            if monotonic() - self._failing_since_s[name] < DOUBT_S:
                raise ChangedError(new.lagging[name])
        return Captured(new, capture.unchanged_bytes)

    def _check_complete(self, source: Source, content: Content, behind: Mapping[str, str]) -> None:
        if not content.logs:
            content.require_all()
        metadata = content.logs[0]
        version = [each.version for each in metadata.pins], [log.name for log in content.logs]
        # A running broker names its offline partitions. Without it, only the metadata shows what is missing.
        is_checked = version == self._checked_metadata and content.metadata_end is not None
        if metadata.name == METADATA_PARTITION and not is_checked:
            try:
                source.check_complete(content, read_image(metadata.path), behind)
            except CorruptRecordError as error:  # The broker may be changing the log.
                raise ChangedError(str(error), patience_s=1) from error
            self._checked_metadata = version


def place_of(roots: Sequence[str]) -> str:
    """A copy of the files has another inode, and a copy of the whole disk is on another machine."""
    return f"{os.uname().nodename}:{roots[0]:.200} (inode {os.stat(roots[0]).st_ino})"
