"""`kstore remote rebuild`: repairs manifests, also while brokers run. `remote/rebuilding.py` has the decisions."""

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import offsets_texts, some_of, warn
from kstore.cli.terminal.progress import Progress
from kstore.client.stores.archive_files import with_new_write_id
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import NO_MANIFEST, ArchivedTopic
from kstore.client.stores.store import SwapConflictError
from kstore.remote import rebuilding
from kstore.remote.envelope import DamagedArchiveError, UnknownVersionError
from kstore.remote.manifest import Manifest
from kstore.remote.names import ObjectName
from kstore.remote.objects import Block
from kstore.remote.pieces import locate
from kstore.remote.rebuilding import FoundObject
from kstore.remote.recovery import with_reset_epoch
from kstore.remote.rows import GIVEN_UP, Rows

SWAP_ATTEMPTS = 5


class Choices(NamedTuple):
    gives_up: bool
    resets_epoch: bool
    is_dry_run: bool


def rebuild(topic: ArchivedTopic, partitions: Sequence[int], choices: Choices) -> bool:
    """False if damage remains. Raises CommandError, KstoreError."""
    if topic.is_unfinished_copy:
        raise CommandError(f"{topic.full_name} is only a partial copy; repeat `kstore remote restore` to finish it")
    for number in partitions:
        topic.check_partition(number)
    numbers = sorted(set(partitions)) or range(topic.partition_count)
    results = [PartitionRebuild(topic, each, choices).run() for each in numbers]
    if not choices.gives_up:
        print("the records within the objects were not checked; --give-up --dry-run does that")
    return all(results)


class PartitionRebuild:
    def __init__(self, topic: ArchivedTopic, partition: int, choices: Choices) -> None:
        self._topic = topic
        self._gives_up, self._resets_epoch, self._is_dry_run = choices
        self._files = topic.files(partition)
        self._name = f"{topic.name}-{partition}"
        # A second attempt reads only the objects that are new or were damaged.
        self._intact: dict[ObjectName, FoundObject] = {}

    def run(self) -> bool:
        for _ in range(SWAP_ATTEMPTS):
            with suppress(SwapConflictError):
                return self._attempt()
        raise CommandError(f"the leader of {self._name} keeps changing the manifest; repeat the command")

    def _attempt(self) -> bool:
        old, version = self._read_manifest()
        objects = self._inspect_all(old.rows if old else Rows())
        if version is None and not objects:
            print(f"{self._name}: {NO_MANIFEST}")
            return False
        base = old or rebuilding.in_place_of_lost(self._empty_manifest(), objects)
        new, lost = rebuilding.rebuild(base, objects, gives_up=self._gives_up)
        if old is None:
            # The first objects were deleted by retention, or a copy has not brought them yet.
            new = new.with_given_up_head(rebuilding.last_known_start(objects))
        if self._resets_epoch:
            new = with_reset_epoch(new)
        if new is not old and not self._is_dry_run:
            if old is not None:
                self._files.save(old)
            self._files.swap(with_new_write_id(new), version)
        elif lost and self._files.read_version() != version:
            raise SwapConflictError("retention may have deleted the missing objects")
        self._report(old, new, lost)
        if later := rebuilding.later_objects(new, objects):
            warn(
                f"{self._name}: there are later objects, up to offset {max(later).end_offset}. If no broker leads the"
                " partition any more, move its manifest away and repeat the command to include them"
            )
        if self._is_dry_run:
            return new is old and not lost
        return self._gives_up or not lost

    def _read_manifest(self) -> tuple[Manifest | None, str | None]:
        version = self._files.read_version()
        try:
            return self._files.read_latest_manifest() or (None, None)
        except UnknownVersionError:
            raise
        except DamagedArchiveError as error:
            warn(str(error))
            return None, version

    def _empty_manifest(self) -> Manifest:
        config = next((each.config for each in self._topic.readable_manifests()), {})
        return Manifest(self._topic.name, self._topic.partition_count, config)

    def _inspect_all(self, rows: Rows) -> rebuilding.Objects:
        sizes, objects = self._files.object_sizes(), {}
        progress = Progress(f"checking {self._name}", sum(sizes.values()), has_bar=True)

        def inspect(name: ObjectName) -> FoundObject | None:
            found = self._intact.get(name) or self._inspect(name, sizes[name], rows)
            if found is None or found.damaged:  # The bytes may have been damaged on their way.
                return self._inspect(name, sizes[name], rows)
            return self._intact.setdefault(name, found)

        try:
            for name, found in zip(sizes, map_ahead(inspect, sizes), strict=True):
                objects[name] = found
                progress.advance(sizes[name])
        finally:
            progress.clear()
        return objects

    def _inspect(self, name: ObjectName, size: int, rows: Rows) -> FoundObject | None:
        """Reads the records only if they may be given up, or were given up before."""
        row = rows.find(name.end_offset - 1)
        try:
            footer = self._files.read_footer(row) if row and row.name == name else self._files.find_footer(name, size)
        except UnknownVersionError:
            raise
        except DamagedArchiveError:
            return None
        found = FoundObject(footer.row(name.claim, time.time_ns() // 1_000_000), footer)
        if self._gives_up or any(row.claim == GIVEN_UP for row in rows.between(footer.first_offset, footer.end_offset)):
            return found._replace(damaged=[block for block in footer.blocks if self._is_damaged(found, block)])
        return found

    def _is_damaged(self, found: FoundObject, block: Block) -> bool:
        with suppress(DamagedArchiveError):
            self._files.read_block(locate(found.row, found.footer, block.first_offset))
            return False
        return True

    def _report(self, old: Manifest | None, new: Manifest, lost: Sequence[range]) -> None:
        outcome = "is unchanged" if new is old else "would be rebuilt" if self._is_dry_run else "was rebuilt"
        print(f"{self._name}: the manifest {outcome}, first_offset={new.start_offset} end_offset={new.end_offset}")
        if old is None:
            warn(f"{self._name}: the first offset was lost with the manifest, so deleted records may return")
        elif new.leader_epoch < old.leader_epoch:
            print(f"{self._name}: leader_epoch={new.leader_epoch} replaces {old.leader_epoch}; restart the leader")
        offsets = some_of(offsets_texts(lost))
        if lost and self._gives_up:
            print(f"{self._name}: the offsets {offsets} {'would be' if self._is_dry_run else 'were'} given up")
        elif lost:
            print(f"{self._name}: the offsets {offsets} have no intact object; put it back, or use --give-up")
