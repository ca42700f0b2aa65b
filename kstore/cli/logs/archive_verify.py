"""`kstore log verify` for the store of tiered storage: downloads all listed objects, and checks their checksums."""

import sys

from kstore.cli.logs.archives import Archives, Walk, is_still_listed, walk_objects
from kstore.cli.logs.checks.findings import Findings
from kstore.cli.logs.verify import print_summary
from kstore.cli.terminal.progress import Progress
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import NO_MANIFEST, ArchivedTopic
from kstore.remote.envelope import DamagedArchiveError, require
from kstore.remote.names import MANIFEST
from kstore.remote.producers import ProducerTable
from kstore.remote.rows import GIVEN_UP, Row, Rows


def verify_archives(archives: Archives, *, as_json: bool, quiet: bool) -> Findings:
    """Raises KstoreError if the store fails."""
    progress = Progress("verifying", 0, enabled=not quiet)
    findings, listed = Findings(sys.stdout, as_json=as_json, progress=progress), []
    for files, rows, damage in map_ahead(lambda each: _read_manifest(*each), archives.partitions()):
        findings.checked["partitions"] += 1
        listed.append((files, rows))
        if damage is not None:
            _report(findings, files.address_of(MANIFEST), "manifest", damage)
    progress.total = sum(rows.size_in_bytes for _, rows in listed)
    try:
        for files, row, walk in walk_objects((files, row) for files, rows in listed for row in rows):
            _check_row(files, row, walk, findings)
            progress.advance(row.size, files.folder)
    finally:
        progress.clear()
    if not quiet:
        print_summary(findings, progress.total, as_json=as_json)
    return findings


def _read_manifest(topic: ArchivedTopic, number: int) -> tuple[ArchiveFiles, Rows, str | None]:
    rows = Rows()
    try:
        manifest = topic.manifest(number)
        require(bool(manifest.write_id), NO_MANIFEST)
        rows = manifest.rows
        ProducerTable(manifest.producers, now_ms=0, expiration_ms=0)
    except DamagedArchiveError as error:
        return topic.files(number), rows, str(error)
    return topic.files(number), rows, None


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
