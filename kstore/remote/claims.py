"""Decides who may change an archive, and whether a log continues it.

The rules are keep-note, claim-first and compare-first.
"""

from enum import Enum, auto
from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.storage.tiered_note import TieredNote
from kstore.remote.manifest import Manifest
from kstore.remote.names import ObjectName
from kstore.remote.objects import BatchId

# The settings in a closed manifest by which another broker confirms the switch (rule tell-absent).
JUST_TURNED_ON = {"remote.storage.enable": "true"}


class Verdict(Enum):
    CLAIM = auto()
    BEGIN = auto()
    READ = auto()
    FORGET = auto()  # Remove the note, so that the log is an ordinary one.
    WAIT = auto()


def judge_note(note: TieredNote, config: LogConfig, manifest: Manifest | None, local_start: int) -> Verdict:
    """Decides for a log with a note. The settings and the store may both be older than that log.

    settings      open manifest   closed                         missing
    tiered        CLAIM           BEGIN, or WAIT after releases  BEGIN, or WAIT after releases
    neither key   READ            FORGET                         FORGET, or WAIT after releases
    turned off    WAIT            FORGET                         FORGET, or WAIT after releases
    """
    if manifest is not None and not manifest.is_closed:
        if config.remote_storage_enable:
            return Verdict.CLAIM
        return Verdict.WAIT if config.is_tiering_turned_off else Verdict.READ
    deleted_offset = note.deleted_offset
    if manifest is not None:
        is_switch_confirmed = manifest.config == JUST_TURNED_ON
        deleted_offset = max(note.start_offset if is_switch_confirmed else deleted_offset, manifest.start_offset)
    may_have_released = local_start > deleted_offset
    if config.remote_storage_enable:
        return Verdict.WAIT if may_have_released else Verdict.BEGIN
    return Verdict.WAIT if may_have_released and manifest is None else Verdict.FORGET


class Tail(NamedTuple):
    """The facts about the leader's log that a comparison needs."""

    start_offset: int
    end_offset: int
    # The log's batch with the offset before the end of the archive.
    batch_before_end: BatchId
    last_record_epoch: int
    has_appended: bool  # in this leader's term


class Fit(Enum):
    CONTINUES = auto()
    # Neither the archive nor the log has the records between them.
    HOLE = auto()
    # The archive has everything that the log has, and more. The log has to restart at the end of the archive.
    BEHIND = auto()
    # The log and the archive may have different records at the same offsets.
    DIVERGED = auto()


def compare(manifest: Manifest, tail: Tail) -> Fit:
    if tail.start_offset > manifest.end_offset:
        return Fit.HOLE
    if tail.start_offset == manifest.end_offset:
        return Fit.CONTINUES
    if tail.end_offset >= manifest.end_offset:
        return Fit.DIVERGED if tail.batch_before_end.contradicts(manifest.last_batch) else Fit.CONTINUES
    if tail.last_record_epoch <= manifest.leader_epoch and not tail.has_appended:
        return Fit.BEHIND
    return Fit.DIVERGED


def fitted(manifest: Manifest, fit: Fit, local_start: int) -> Manifest:
    """The manifest that the log continues."""
    if fit is Fit.HOLE:
        return manifest.with_hole(local_start)
    return manifest.cut(local_start) if fit is Fit.DIVERGED else manifest


def is_probably_copy(fit: Fit, tail: Tail) -> bool:
    """For a standalone broker, whose log does not fall behind or diverge in a power cut. It may be lost as a whole."""
    return fit in (Fit.BEHIND, Fit.DIVERGED) and tail.end_offset > 0


class Standing(Enum):
    OWNER = auto()
    MUST_CLAIM = auto()
    REPLACED = auto()


class Claim:
    """What one leader knows about its own swaps. A swap that has failed may have succeeded, or may succeed later."""

    def __init__(self) -> None:
        # The highest claim number that this leader has tried to write.
        self.number = 0
        self.is_held = False
        self._confirmed_id = ""
        self._open_ids: set[str] = set()

    @property
    def has_open_swap(self) -> bool:
        """True if a swap may still change the manifest. Another swap rules that out."""
        return bool(self._open_ids)

    def next_number(self, stored_claim: int) -> int:
        self.is_held = False
        self.number = max(self.number, stored_claim) + 1
        return self.number

    def on_swap_sent(self, manifest: Manifest) -> None:
        self._open_ids.add(manifest.write_id)

    def on_swap_confirmed(self, manifest: Manifest) -> None:
        self.is_held, self._confirmed_id = True, manifest.write_id
        self._open_ids.clear()

    def on_read(self, stored: Manifest | None) -> Standing:
        """Judges a stored manifest while the claim is held. A person may have put another one in its place."""
        if stored is not None and stored.write_id in self._open_ids:
            self.on_swap_confirmed(stored)
        if stored is not None and stored.write_id == self._confirmed_id:
            return Standing.OWNER
        self.is_held = False
        # Any broker may close a manifest, and tiering may be on again before this leader hears of that.
        is_taken = stored is not None and not stored.is_closed and stored.claim > self.number
        return Standing.REPLACED if is_taken else Standing.MUST_CLAIM


def may_delete(name: ObjectName, *, start_offset: int, claim: int) -> bool:
    """A later leader may have lowered the start, so its objects stay (rule delete-below-start)."""
    return name.end_offset <= start_offset and name.claim <= claim
