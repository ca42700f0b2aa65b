"""Rebuilds the rows of a manifest from the footers of the objects that the store contains.

A store also contains objects that were cut from the archive, whose records must not return. A leader uploads from the
end of the archive that it has claimed, so the objects of earlier claims count only below its first one.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, groupby
from typing import NamedTuple

from kstore.log.checks.epochs import epoch_at
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.model import LONG_MAX
from kstore.remote.manifest import Manifest
from kstore.remote.names import RESTORED, ObjectName
from kstore.remote.objects import BatchId, Block, Footer, epochs_between
from kstore.remote.recovery import RESTORED_EPOCHS
from kstore.remote.rows import GIVEN_UP, Row, Rows


class FoundObject(NamedTuple):
    """An object with an intact footer. `row` covers all its offsets."""

    row: Row
    footer: Footer
    damaged: Collection[Block] = ()

    @property
    def epochs(self) -> Sequence[EpochEntry]:
        return RESTORED_EPOCHS if self.row.claim == RESTORED else self.footer.epochs

    def intact_parts(self, row: Row) -> Iterator[Row]:
        for is_damaged, run in groupby(self.footer.blocks, self.damaged.__contains__):
            blocks = list(run)
            first, end = max(row.first_offset, blocks[0].first_offset), min(row.end_offset, blocks[-1].end_offset)
            if first < end and not is_damaged:
                yield _part(row, first, end)


# The objects in the store. None stands for one whose footer is damaged.
type Objects = Mapping[ObjectName, FoundObject | None]


class Rebuilt(NamedTuple):
    manifest: Manifest
    # The offsets without an intact object, except those that were given up before.
    lost: list[range]


class Spares:
    """The rows that can stand in for those without an intact object."""

    def __init__(self, rows: Iterable[Row]) -> None:
        self._rows = sorted(rows)
        self._reached = list(accumulate((row.end_offset for row in self._rows), max))

    def for_row(self, wanted: Row) -> Sequence[Row]:
        if wanted.claim == RESTORED:  # A restore copies no duplicates, so any other records there were cut.
            return ()
        end = bisect_left(self._rows, wanted.end_offset, key=lambda row: row.first_offset)
        return self._rows[bisect_right(self._reached, wanted.first_offset) : end]


def last_known_start(objects: Objects) -> int:
    """The start of the archive at its last upload."""
    newest = max(filter(None, objects.values()), key=lambda each: (each.row.claim, each.row.end_offset), default=None)
    return 0 if newest is None else newest.footer.archive_start


def in_place_of_lost(empty: Manifest, objects: Objects) -> Manifest:
    """A manifest with one hole for all offsets of the objects. It may begin earlier than the lost one did."""
    if not objects:
        return empty
    by_age = sorted(objects, key=lambda name: (name.claim, name.end_offset))
    newest, found = by_age[-1], list(filter(None, map(objects.get, by_age)))
    start_offset = last_known_start(objects)
    if objects[min(objects)] is not None:  # Retention has deleted the objects before the first one.
        start_offset = max(start_offset, min(each.row.first_offset for each in found))
    manifest = empty._replace(
        claim=newest.claim,
        leader_epoch=max((entry.epoch for each in found for entry in each.epochs), default=0),
        start_offset=start_offset,
        end_offset=start_offset,
    )
    if start_offset < newest.end_offset:
        manifest = manifest.with_hole(newest.end_offset)
    if (last := objects[newest]) is None:
        return manifest
    epoch = epoch_at(last.epochs, newest.end_offset - 1)
    return manifest._replace(last_batch=last.footer.last_batch._replace(epoch=epoch))


def rebuild(manifest: Manifest, objects: Objects, *, gives_up: bool) -> Rebuilt:
    """Keeps the bounds and the claim number, and the row of a missing object unless it `gives_up`."""
    spares = Spares(_spare_rows(objects, manifest.epochs))
    rows, lost, has_spare = [], [], False
    for old in manifest.rows:
        own = objects.get(old.name)
        for part, is_intact in _cover(old, own.intact_parts(old) if own else ()):
            for row, is_found in [(part, True)] if is_intact else _cover(part, spares.for_row(part)):
                has_spare |= is_found and not is_intact
                if not is_found and row.claim != GIVEN_UP:
                    lost.append(range(row.first_offset, row.end_offset))
                rows.append(Row(row.first_offset, row.end_offset, GIVEN_UP) if gives_up and not is_found else row)
    if Rows(rows) == manifest.rows:
        return Rebuilt(manifest, lost)
    epochs = tuple(_epochs_of(rows, objects, manifest.epochs))
    # The hints were made from other objects than the spares.
    return Rebuilt(
        manifest._replace(rows=Rows(rows), epochs=epochs, time_hints="" if has_spare else manifest.time_hints), lost
    )


def later_objects(manifest: Manifest, names: Collection[ObjectName]) -> list[ObjectName]:
    """The objects that were uploaded after the manifest was written, provided that one reaches beyond its end.

    Those of earlier claims were cut, or are from a leader that was replaced.
    """
    first_claim = max(RESTORED + 1, manifest.claim + manifest.is_closed)
    beyond = [name for name in names if name.end_offset > manifest.end_offset and name.claim >= first_claim]
    last_claim = max(manifest.claim, manifest.rows.max_claim)
    return beyond and sorted({*beyond, *(name for name in names if name.claim > last_claim)})


def extended(manifest: Manifest, later: Mapping[ObjectName, FoundObject]) -> Manifest | None:
    """Adds the later objects. None if some are missing, or if a later leader has replaced records of the manifest."""
    newest = later[max(later, key=lambda name: (name.claim, name.end_offset))].footer
    is_cut = any(name.claim > manifest.claim and later[name].row.first_offset < manifest.end_offset for name in later)
    if manifest.is_closed or is_cut:
        return None
    head = manifest.with_start(newest.archive_start, BatchId())
    hole = head.with_start(head.end_offset, BatchId()).with_hole(newest.end_offset)
    tail, lost = rebuild(hole, later, gives_up=False)
    return None if lost else head.with_rows(list(tail.rows), tail.epochs, newest.last_batch, b"")


def _part(row: Row, first_offset: int, end_offset: int) -> Row:
    return row._replace(first_offset=first_offset, end_offset=end_offset)


def _age_of(found: FoundObject) -> tuple[int, int]:
    """Restored objects have lost their claims. Where they overlap, the one that begins later has replaced the other."""
    return found.row.claim, found.row.first_offset if found.row.claim == RESTORED else 0


def _spare_rows(objects: Objects, history: Sequence[EpochEntry]) -> Iterator[Row]:
    """The parts of the objects that neither a later claim nor a later leader epoch has replaced."""
    damaged = [name for name, found in objects.items() if found is None]
    replaced_from = LONG_MAX
    for (claim, _), of_claim in groupby(sorted(filter(None, objects.values()), key=_age_of, reverse=True), _age_of):
        end_offset = replaced_from
        # It is unknown where a damaged object begins, so it may have replaced all of an object that reaches its end.
        damaged_end = min((name.end_offset for name in damaged if name.claim > claim), default=LONG_MAX)
        for found in of_claim:
            replaced_from = min(replaced_from, found.row.first_offset)
            if found.row.end_offset >= damaged_end:
                continue
            for row in found.intact_parts(_part(found.row, found.row.first_offset, end_offset)):
                if epoch_at(found.epochs, row.end_offset - 1) >= epoch_at(history, row.end_offset - 1):
                    yield row


def _cover(wanted: Row, rows: Iterable[Row]) -> Iterator[tuple[Row, bool]]:
    """Divides `wanted` into parts of the sorted `rows`, which come with True, and its own remaining parts."""
    offset = wanted.first_offset
    for row in rows:
        first, end = max(offset, row.first_offset), min(wanted.end_offset, row.end_offset)
        if first < end:
            if offset < first:
                yield _part(wanted, offset, first), False
            yield _part(row, first, end), True
            offset = end
    if offset < wanted.end_offset:
        yield _part(wanted, offset, wanted.end_offset), False


def _epochs_of(rows: Iterable[Row], objects: Objects, history: Sequence[EpochEntry]) -> Iterator[EpochEntry]:
    latest = -1
    for row in rows:
        found = objects.get(row.name)
        for entry in epochs_between(found.epochs if found else history, row.first_offset, row.end_offset):
            if entry.epoch > latest:
                latest = entry.epoch
                yield entry
