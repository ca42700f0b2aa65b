"""`kstore.restore`: finds a point, downloads it, builds its indexes, and moves the files into their directory."""

import os
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from kstore._native.batches.builder import BatchBuilder
from kstore._native.system_clock import SystemClock
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.cluster.records import encode_at_level
from kstore.cluster.tiered import tiered_topics
from kstore.common.times import Time, timestamp_ms_of, timestamp_text
from kstore.embedded.paths.home import expand_home
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import BackupError, KstoreError
from kstore.log.file_table import ADOPT_FILE, RESTORED_FILE
from kstore.log.storage.directory import LOG_SUFFIX, parse_partition_dir_name
from kstore.model import INTERNAL_TOPICS
from kstore.operations.backups.building import OnProgress
from kstore.operations.backups.indexing import Indexing, needs_adoption
from kstore.operations.backups.points.choosing import UnusablePointError, point_at, require_complete, with_topics
from kstore.operations.backups.points.continuity import identity_of
from kstore.operations.backups.points.destination import Destination
from kstore.operations.backups.points.download import Download
from kstore.operations.backups.points.giving_up import give_up
from kstore.operations.backups.points.health import omissions_of
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DamagedObjectError, State
from kstore.operations.backups.points.lease import Lease
from kstore.operations.backups.readers import forget_lost_records
from kstore.protocol.messages.metadata_records import RemoveTopicRecord

RECOVERY_THREADS = 4


class RestoreResult(NamedTuple):
    """The result of `restore`, as a named tuple."""

    timestamp_ms: int
    """The time of the point. The directory has every record that was acknowledged before it, except `omissions`."""
    partitions: int
    """The number of partitions, not counting the metadata log."""
    restored_bytes: int
    """The size of the files that were downloaded."""
    needs_adoption: bool
    """True if there are tiered topics, whose archives `kstore remote adopt` has to give to the restored broker."""
    omissions: tuple[str, ...]
    """A text for each thing that is not restored, such as offsets that were given up, or a cluster's passwords."""


def restore(
    address: str,
    directory: str | os.PathLike[str],
    *,
    at: Time | None = None,
    point: int | None = None,
    topics: Collection[str] | None = None,
    incomplete: bool = False,
    give_up: bool = False,
    take_over: bool = False,
    endpoint: str | None = None,
    region: str | None = None,
    on_progress: OnProgress | None = None,
) -> RestoreResult:
    """Creates a log directory from a point of the backup in a store, and checks every byte of it.

    It takes the newest point, the last one that is not later than `at`, or the one with the number `point`. `directory`
    must be new or empty. With `topics` it gets only those, and the groups. `incomplete` allows a point in which some
    partitions are behind, and `give_up` leaves out the records that are damaged in the store. With `take_over` the
    directory replaces the source, and continues its backup under the same address. That is refused while the source's
    backup is running, which takes 12 s to find out. The other arguments are as for `backup`.

    Raises BackupError if the restore is refused or fails, and leaves `directory` as it was. It can also raise OSError.
    """
    if at is not None and point is not None:
        raise ValueError("give only one of at and point")
    if isinstance(topics, str) or (topics is not None and not topics):
        raise ValueError(f"topics must be a list with at least one name, not {topics!r}")
    at_ms = None if at is None else timestamp_ms_of("at", at)
    destination = Destination(os.path.realpath(expand_home(directory)))
    limit_read_files()
    try:
        history = History(address, endpoint=endpoint, region=region)
        (lease := Lease(history)).read()
        sequences, download = history.require_sequences(), Download(history, may_give_up=give_up)
        if point is not None and point not in sequences:
            raise BackupError(f"{history.address} has the points {sequences[0]} to {sequences[-1]}, but not {point}")
        with destination.locked():
            if take_over:
                newest = history.read_header(sequences[-1])
                lease.refuse_slow_holder(newest.time_ms if newest else 0, SystemClock().now_ms())
                lease.watch(sequences[-1])
            try:
                chosen = point or (sequences[-1] if at_ms is None else point_at(history, sequences, at_ms))
                header, state = history.read_state(chosen)
                state = state if topics is None else with_topics(state, topics)
                if not incomplete:
                    require_complete(history, header, state)
                destination.require_space(state.size)
                losses = _Building(state, download, destination.new, topics).run(on_progress or (lambda *_: None))
            except DamagedObjectError as error:
                raise UnusablePointError(f"{error}. {_offer(history, sequences, error)}") from None
            destination.make_durable()
            if take_over:
                lease.hand_over(identity_of([destination.new]), sequences[-1])
            destination.install()
    except BackupError:
        raise
    except KstoreError as error:
        raise BackupError(f"the restore has failed: {error}") from error
    behind = (f"the later records of {name} ({reason})" for name, reason in sorted(state.lagging.items()))
    count, has_archives = (
        len(state.logs.keys() - {str(METADATA_PARTITION)}),
        Path(destination.path, ADOPT_FILE).exists(),
    )
    return RestoreResult(header.time_ms, count, state.size, has_archives, (*losses, *behind, *omissions_of(state)))


def _offer(history: History, sequences: Sequence[int], error: DamagedObjectError) -> str:
    download, below = Download(history), error.sequence
    others = "--give-up restores all that is intact, and --topic only the topics that you name. " * error.is_pack
    for sequence in reversed(sequences):
        try:
            if sequence < below and not (found := history.read_state(sequence))[1].lagging:
                download.check(found[1])
                time = timestamp_text(found[0].time_ms)
                return f"{others}The newest whole point before it can be restored with --at {time}"
        except DamagedObjectError as earlier:
            below = earlier.sequence
    return f"{others}No earlier point is whole"


class _Building:
    """Downloads the files of a point, and adds those that it leaves out. Raises KstoreError and OSError."""

    def __init__(self, state: State, download: Download, directory: str, topics: Collection[str] | None) -> None:
        self._state, self._download, self._directory, self._topics = state, download, directory, topics
        self._indexing = Indexing(directory)
        self._tiered: list[str] = []
        self._losses: list[str] = []

    def run(self, show: OnProgress) -> list[str]:
        """Returns the texts of what was given up. A log is indexed while the next ones are downloaded."""
        state, directory, metadata = self._state, self._directory, str(METADATA_PARTITION)
        done, total = 0, state.size

        def advance(size: int) -> None:
            nonlocal done
            show(done := done + size, total)

        first = {name: file for name, file in state.files.items() if name.startswith(f"{metadata}/")}
        if metadata in state.logs:
            for name in self._download.write(
                state._replace(logs={metadata: state.logs[metadata]}, files=first), directory, advance
            ):
                self._complete_log(name)
        others = state._replace(
            logs={name: each for name, each in state.logs.items() if name != metadata},
            files={name: file for name, file in state.files.items() if name not in first},
        )
        threads = ThreadPoolExecutor(RECOVERY_THREADS, "kstore-restore")
        try:
            for _ in threads.map(self._complete_log, self._download.write(others, directory, advance)):
                pass
        finally:
            threads.shutdown(cancel_futures=True)
        self._losses += give_up(state, "", directory, self._download.damaged)
        self._indexing.write_checkpoints()
        for name, entry in state.logs.items():
            if (key := parse_partition_dir_name(name)) is not None:
                forget_lost_records(directory, key, entry.recoveries)
        Path(directory, RESTORED_FILE).write_text(f"{os.urandom(8).hex()}\n")
        return sorted(self._losses)

    def _complete_log(self, name: str) -> None:
        if (key := parse_partition_dir_name(name)) is None:
            return
        if self._download.damaged:
            self._losses.extend(give_up(self._state, name, self._directory, self._download.damaged))
        for path in Path(self._directory, name).glob(f"*{LOG_SUFFIX}"):
            # Retention takes this time for records without a timestamp.
            if modified_ns := self._state.files[f"{name}/{path.name}"].modified_ns:
                os.utime(path, ns=(modified_ns, modified_ns))
        if key == METADATA_PARTITION:
            self._read_metadata(f"{self._directory}/{name}")
        entry = self._state.logs[name]
        self._indexing.recover(key, entry.start_offset, entry.clean_offset, is_tiered=key.topic in self._tiered)

    def _read_metadata(self, path: str) -> None:
        image = read_image(path)
        if self._topics is not None and (others := image.topics.keys() - {*self._topics, *INTERNAL_TOPICS}):
            _delete_topics(path, image, others)
            image = read_image(path)
        self._tiered = tiered_topics(image)
        if needs_adoption(image):
            Path(self._directory, ADOPT_FILE).touch()


def _delete_topics(metadata_path: str, image: ClusterImage, names: Collection[str]) -> None:
    """A broker would otherwise report their partitions as lost."""
    builder = BatchBuilder(base_offset=image.offset + 1, partition_leader_epoch=image.epoch)
    for name in sorted(names):
        builder.append(
            0, None, encode_at_level(RemoveTopicRecord(topic_id=image.topics[name].id), image.metadata_version)
        )
    with max(Path(metadata_path).glob(f"*{LOG_SUFFIX}")).open("ab") as segment:
        segment.write(builder.build())
