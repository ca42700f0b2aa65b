"""`kstore log dump` for the store of tiered storage. It shows each object like a segment."""

from kstore.cli.commands.log.archives import Archives
from kstore.cli.commands.log.dump import Dump
from kstore.cli.commands.log.rows import BATCH_TITLE
from kstore.cli.terminal.output import warn
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.embedded.archives.walking import Walk, is_still_listed, walk_objects
from kstore.log.segment.batch_walk import Damage
from kstore.model import TopicPartition
from kstore.operations.verifying.files import OTHER, SEGMENT, LogFile
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.names import MANIFEST
from kstore.remote.rows import GIVEN_UP, Row


class ArchiveDump(Dump):
    def archives(self, archives: Archives) -> None:
        """Raises KstoreError if the store fails."""
        given = self.options
        for topic, number in archives.partitions():
            files, key = topic.files(number), TopicPartition(topic.name, number)
            try:
                rows = topic.manifest(number).rows
            except DamagedArchiveError as error:
                address = files.address_of(MANIFEST)
                self._damage(LogFile(address, address, OTHER, -1, "", key), None, Damage(0, str(error), False))
                continue
            wanted = rows.between(given.first_offset, given.last_offset + 1)
            for _, row, walk in walk_objects((files, row) for row in wanted):
                self._object(files, key, row, walk)

    def _object(self, files: ArchiveFiles, key: TopicPartition, row: Row, walk: Walk) -> None:
        if row.claim == GIVEN_UP:
            warn(f"{key}: the offsets {row.first_offset} to {row.end_offset - 1} were given up")
            return
        address = files.address_of(row.name if row.has_object else MANIFEST)
        file = LogFile(address, address, SEGMENT, row.first_offset, "", key)
        self.out.write(self._title(file, row.size))
        if not self.options.as_json:
            self.out.write(BATCH_TITLE + "\n")
        for position, found in walk:
            if isinstance(found, str):
                if not is_still_listed(files, row):
                    warn(f"{address} was deleted since its manifest was read")
                    return
                self._damage(file, position, Damage(0, found, False))
            else:
                self.out.writelines(self._lines_of_batch(file, position, found, found.is_crc_valid()))
