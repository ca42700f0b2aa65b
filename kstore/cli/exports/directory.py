"""The files of an export.

    cluster.json                everything but the records
    records-TOPIC-HASH.jsonl    the records of a topic, ordered by partition, as `kstore produce --json` reads them
    previous-export/            the same files of the export that the last run has replaced

`cluster.json` always names whole files. So new records first get the hash of their content in their name, and one
rename replaces the export. Then they get the hash of their topic's name, because version control needs names that stay.
"""

import fcntl
import os
import shutil
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO

from kstore._native.batches.record import Record
from kstore.cli.exports.model import EDIT_HINT, RECORDS_FILE, Export, SavedRecords
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.replacing import PRIVATE, install, writing_temporary
from kstore.cli.values.json_lines import export_line
from kstore.cli.values.json_records import DECODER, naming_errors, record_to_send
from kstore.common.text_file import decode_text, read_lines
from kstore.model import LONG_MAX

MAIN_FILE = "cluster.json"
PREVIOUS_DIRECTORY = "previous-export"
TEMPORARY_FILE = ".kstore-export.tmp"
MAX_TOPIC_LENGTH = 200
NO_TIMESTAMP = -1
# The offset of a line that an edit has added without one. No group has read it.
UNREAD = LONG_MAX


class ExportDirectory:
    """The methods raise CommandError and OSError."""

    def __init__(self, path: str) -> None:
        self.path = Path(path)

    @contextmanager
    def locked(self, *, is_writer: bool) -> Iterator[None]:
        """A reader waits for a writer. A writer does not wait, so that the runs of cron cannot pile up."""
        if is_writer:
            self.path.mkdir(0o700, parents=True, exist_ok=True)
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB if is_writer else fcntl.LOCK_SH)
            except BlockingIOError:
                raise CommandError(f"another export or an import is using {self.path}") from None
            yield
        finally:
            os.close(descriptor)

    def read(self) -> Export | None:
        with suppress(FileNotFoundError), self._reading(MAIN_FILE) as file:
            return Export.decode(decode_text(file.read()))
        return None

    def read_records(self, saved: SavedRecords) -> Iterator[tuple[int, Record]]:
        """Each record with its partition and its old offset. The checksum is checked last."""
        checksum, partition = sha256(), 0
        with suppress(FileNotFoundError), self._reading(saved.file) as file:
            for number, line in enumerate(read_lines(file), 1):
                if not line:
                    continue
                checksum.update(line + b"\n")
                with naming_errors(f"line {number}"):
                    row = record_to_send(fields := DECODER.decode(line.decode()))
                if row.partition is None or not partition <= row.partition < len(saved.end_offsets):
                    raise ValueError(f"line {number}: the partition is unknown or out of order")
                partition, offset = row.partition, fields.get("offset")
                if type(offset) is not int or not 0 <= offset < UNREAD:
                    offset = UNREAD
                timestamp = NO_TIMESTAMP if row.timestamp is None else max(NO_TIMESTAMP, row.timestamp)
                yield partition, Record(offset, timestamp, row.key, row.value, row.headers)
            if saved.checksum not in (None, checksum.hexdigest()):
                raise ValueError(f"the records do not match their checksum in {MAIN_FILE}; {EDIT_HINT}")
            return
        raise CommandError(f"the export is damaged: {self.path / saved.file} is missing")

    def write_records(self, topic: str, records: Iterable[tuple[int, Record]]) -> tuple[str, int, str]:
        """Returns the name of the file, the number of records, and their checksum."""
        checksum, count = sha256(), 0
        with self._writing() as file:
            for partition, record in records:
                line = export_line(partition, record, None).encode()
                file.write(line)
                checksum.update(line)
                count += 1
        self._install(name := _records_file(topic, checksum.hexdigest()))
        return name, count, checksum.hexdigest()

    def write(self, export: Export) -> None:
        """Replaces the export. The records are those that `write_records` has written."""
        self._write_main_file(export)
        topics = dict(export.topics)
        for name, topic in export.topics.items():
            if topic.records:
                self._add(
                    self.path / topic.records.file, file := _records_file(name, sha256(name.encode()).hexdigest())
                )
                topics[name] = replace(topic, records=replace(topic.records, file=file))
        if topics != export.topics:
            self._write_main_file(replace(export, topics=topics))

    def keep_as_previous(self, export: Export) -> None:
        """`export` is the one in this directory. If it lacks a file, the one before it is worth more."""
        if not all((self.path / name).exists() for name in _files_of(export)):
            return
        previous = ExportDirectory(str(self.path / PREVIOUS_DIRECTORY))
        with previous.locked(is_writer=True), previous.removing_leftovers():
            (previous.path / MAIN_FILE).unlink(missing_ok=True)
            for name in (*_files_of(export), MAIN_FILE):
                previous._add(self.path / name, name)

    @contextmanager
    def removing_leftovers(self) -> Iterator[None]:
        """Ends by removing what earlier and failed exports have written, and no other file.

        While there is no `cluster.json`, the earlier records stay, because they may be all that is left of an export.
        """
        kept = set(os.listdir(self.path)) - {TEMPORARY_FILE}
        try:
            yield
        finally:
            if export := self.read():
                kept = _files_of(export)
            for name in set(os.listdir(self.path)) - kept:
                if name == TEMPORARY_FILE or RECORDS_FILE.fullmatch(name):
                    (self.path / name).unlink()

    def _write_main_file(self, export: Export) -> None:
        try:
            Export.decode((content := export.encode()).decode())
        except ValueError as error:
            raise CommandError(f"the cluster has a part that an import could not read: {error}") from None
        with self._writing() as file:
            file.write(content)
        self._install(MAIN_FILE)

    def _add(self, source: Path, name: str) -> None:
        """Gives a file a second name, or copies it where the file system has no hard links."""
        try:
            os.link(source, self.path / TEMPORARY_FILE)
        except OSError:
            with open(source, "rb") as original, self._writing() as file:
                shutil.copyfileobj(original, file)
        self._install(name)

    @contextmanager
    def _reading(self, name: str) -> Iterator[BinaryIO]:
        try:
            with open(self.path / name, "rb") as file:
                yield file
        except (ValueError, RecursionError, UsageError) as error:
            raise CommandError(f"{self.path / name} is damaged or unusable: {error}") from None

    @contextmanager
    def _writing(self) -> Iterator[BinaryIO]:
        try:
            with writing_temporary(str(self.path / TEMPORARY_FILE), PRIVATE) as file:
                yield file
        except OSError as error:
            raise CommandError(f"cannot write to {self.path}: {error.strerror}") from None

    def _install(self, name: str) -> None:
        install(str(self.path / TEMPORARY_FILE), str(self.path / name))


def _records_file(topic: str, digest: str) -> str:
    return f"records-{topic[:MAX_TOPIC_LENGTH]}-{digest[:16]}.jsonl"


def _files_of(export: Export) -> set[str]:
    return {each.records.file for each in export.topics.values() if each.records}
