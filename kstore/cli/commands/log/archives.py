"""Finds the archives of tiered storage for the commands that only read. Everything raises KstoreError."""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import some_of
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic
from kstore.client.stores.store import StoreError
from kstore.embedded.archives.log import ArchivedLog
from kstore.embedded.archives.source import ArchiveSource, Caches
from kstore.embedded.archives.walking import FOLDER, find_partitions
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.log.storage.directory import shell_word
from kstore.remote.names import STORE_FILE


class Archives(NamedTuple):
    """The part of a store that a command line names."""

    address: str
    topic: str | None = None
    endpoint: str | None = None
    region: str | None = None

    def __str__(self) -> str:
        return self.address

    def partitions(self) -> list[tuple[ArchivedTopic, int]]:
        if self.topic is not None and FOLDER.fullmatch(self.address):
            raise UsageError("the address already names a topic, so leave out --topic")
        try:
            return find_partitions(self.address, topic=self.topic, endpoint=self.endpoint, region=self.region)
        except StoreError as error:
            if STORE_FILE in str(error):  # The store responds, but has no archives.
                self._refuse_backup()
            raise

    def _refuse_backup(self) -> None:
        """Raises UsageError if the address is that of a continuous backup."""
        from kstore.operations.backups.points.history import History

        place = {"endpoint": self.endpoint, "region": self.region}
        if History(self.address, **place).sequences():
            options = [f"--{name} {shell_word(value)}" for name, value in place.items() if value]
            address, rest = shell_word(self.address), "".join(f" {each}" for each in options)
            raise UsageError(
                f"{self.address} is a continuous backup, which has to be restored before it can be read: run `kstore"
                f" log restore {address} DIR{rest}`, and then use this command on DIR. `kstore log points"
                f" {address}{rest}` checks that the backup is complete"
            )

    def logs_of_one_topic(self, numbers: Sequence[int] = ()) -> list[ReadonlyLog]:
        found, caches = self.partitions(), Caches()
        if len(names := sorted({topic.full_name for topic, _ in found})) != 1:
            raise UsageError(f"name one topic of {self.address} with --topic; it has {some_of(names) or 'none'}")
        if missing := set(numbers) - {number for _, number in found}:
            raise UsageError(f"{self.address} has no partition {min(missing)} of '{found[0][0].name}'")
        chosen = [(topic, number) for topic, number in found if not numbers or number in numbers]
        return list(map_ahead(lambda each: ArchivedLog(ArchiveSource(*each, caches)), chosen))
