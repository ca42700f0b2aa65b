"""Checks the archives of tiered storage: downloads all listed objects, and checks their checksums."""

from collections.abc import Collection, Iterable
from functools import cache
from typing import NamedTuple

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import NO_MANIFEST, ArchivedTopic
from kstore.client.stores.later_objects import find_later_objects, with_later_objects
from kstore.embedded.archives.walking import Walk, is_still_listed, walk_objects
from kstore.operations.verifying.findings import Findings
from kstore.operations.verifying.progress import Progress
from kstore.remote.envelope import DamagedArchiveError, require
from kstore.remote.manifest import Manifest
from kstore.remote.names import MANIFEST, ObjectName
from kstore.remote.producers import ProducerTable
from kstore.remote.rows import GIVEN_UP, Row


class Checked(NamedTuple):
    topic: ArchivedTopic
    files: ArchiveFiles
    manifest: Manifest
    damage: str | None = None
    later: Collection[ObjectName] = ()
    # Why a restore refuses the later objects.
    later_damage: str | None = None


def check_archives(partitions: Iterable[tuple[ArchivedTopic, int]], findings: Findings, progress: Progress) -> None:
    """Raises KstoreError if the store fails."""
    listed = list(map_ahead(lambda each: _read_manifest(*each), partitions))
    findings.checked["partitions"] += len(listed)
    progress.total = sum(each.manifest.rows.size_in_bytes for each in listed)
    for files, row, walk in walk_objects((each.files, row) for each in listed for row in each.manifest.rows):
        _check_row(files, row, walk, findings)
        progress.advance(row.size, files.folder)
    # This comes last, so that the uploads which were under way have had time to finish.
    is_removed = cache(ArchivedTopic.is_removed)
    for each in map_ahead(_look_again, listed):
        address = each.files.address_of(MANIFEST)
        if each.damage is None:
            _report_later_objects(each, findings)
        elif is_removed(each.topic):
            findings.note(address, "removed", "the archive was removed during the check")
        else:
            _report(findings, address, "manifest", each.damage)


def _read_manifest(topic: ArchivedTopic, number: int) -> Checked:
    manifest = Manifest(topic.name)
    try:
        manifest = topic.manifest(number)
        require(bool(manifest.write_id), NO_MANIFEST)
        ProducerTable(manifest.producers, now_ms=0, expiration_ms=0)
    except DamagedArchiveError as error:
        return Checked(topic, topic.files(number), manifest, str(error))
    return Checked(topic, topic.files(number), manifest._replace(producers=b"", time_hints=""))


def _look_again(checked: Checked) -> Checked:
    if checked.damage is not None:
        return checked
    try:
        checked.files.require_manifest()
        later = find_later_objects(checked.files, checked.manifest)
    except DamagedArchiveError as error:
        return checked._replace(damage=str(error))
    return checked._replace(later=later, later_damage=_find_later_damage(checked)) if later else checked


def _find_later_damage(checked: Checked) -> str | None:
    try:
        with_later_objects(checked.files, checked.manifest)
    except DamagedArchiveError as error:
        return str(error)
    return None


def _report_later_objects(checked: Checked, findings: Findings) -> None:
    """A leader claims the manifest before it uploads, so an object of a later claim proves that it is outdated."""
    if not checked.later:
        return
    address, manifest = checked.files.address_of(MANIFEST), checked.manifest
    facts = f"it ends at offset {manifest.end_offset}, but the objects at {max(checked.later).end_offset}"
    if checked.later_damage:
        _report(findings, address, "later-objects", f"{checked.later_damage}; see `kstore remote rebuild`")
    elif any(name.claim > manifest.claim for name in checked.later):
        findings.damaged(address, "later-objects", f"the manifest is outdated: {facts}; see `kstore remote rebuild`")
    else:
        causes = "an upload has not finished, or this is a copy of the store with an outdated manifest"
        findings.note(address, "later-objects", f"{facts}: {causes}")


def _check_row(files: ArchiveFiles, row: Row, walk: Walk, findings: Findings) -> None:
    address = files.address_of(row.name if row.has_object else MANIFEST)
    if row.claim == GIVEN_UP:
        findings.note(address, "given-up", f"the offsets {row.first_offset} to {row.end_offset - 1} were given up")
        return
    findings.checked["segments"] += row.has_object
    for _, found in walk:
        if not isinstance(found, str):
            findings.checked["batches"] += 1
            findings.checked["records"] += found.count
        elif is_still_listed(files, row):
            _report(findings, address, "object", found)
    findings.end_of_file(address)


def _report(findings: Findings, address: str, code: str, error: str) -> None:
    findings.damaged(address, code, error.removeprefix(f"{address}: "))
