"""`kstore remote init`: tests a store, and marks it as that of a cluster."""

from collections.abc import Sequence
from contextlib import suppress
from os.path import normpath
from urllib.parse import unquote

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.inspection.offsets import replica_offsets
from kstore.cli.inspection.problems import read_problems
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import some_of, warn
from kstore.client.stores.archive_files import with_new_write_id
from kstore.client.stores.catalog import ArchivedTopic
from kstore.client.stores.initializing import NotInitializedError, initialize, is_initialized
from kstore.client.stores.store import ObjectStore, SwapConflictError
from kstore.cluster import tiered
from kstore.model import EARLIEST_TIMESTAMP
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.recovery import given_up


def init(store: ObjectStore, survey: Survey, *, is_forced: bool, topics: Sequence[str]) -> None:
    """Raises CommandError, StoreError."""
    if not survey.cluster_id:
        raise CommandError(f"the brokers at {survey.pool.bootstrap} report no cluster id")
    is_known = is_initialized(store, survey.cluster_id)
    if not (is_known or is_forced):
        _require_no_tiered_topics(store, survey)
    lost = _choose_lost(survey, topics) if is_forced and (topics or not is_known) else []
    left_out: list[str] = []

    def give_up() -> None:
        """It precedes the mark, without which no leader begins an archive at its tail."""
        for name in lost:
            topic = ArchivedTopic(store, survey.cluster_id, name, survey.topic_ids[name])
            left_out.extend(_give_up_missing(topic, survey))

    initialize(store, survey.cluster_id, give_up)
    print(f"{store.address} {'was already' if is_known else 'is now'} initialized for cluster {survey.cluster_id}")
    if mismatch := find_other_store(store, survey):
        warn(mismatch)
    if left_out:
        raise CommandError(f"nothing was given up in {some_of(left_out)}, for the reasons above")


def _choose_lost(survey: Survey, wanted: Sequence[str]) -> Sequence[str]:
    names, unread = _find_tiered_topics(survey)
    if others := sorted(set(wanted).difference(names)):
        raise CommandError(f"the cluster reports no tiered topic {some_of(others)}")
    if unread and not wanted:
        warn(f"the settings of {some_of(unread)} cannot be read, so no missing archive of theirs is given up")
    return wanted or names


def _give_up_missing(topic: ArchivedTopic, survey: Survey) -> list[str]:
    """Ends the wait of the leaders whose archives are missing (rule keep-note). Returns the partitions left out."""
    left_out = []
    starts, partitions = replica_offsets(survey, topic.name, EARLIEST_TIMESTAMP), survey.topics[topic.name]
    for partition in partitions:
        name, files = f"{topic.name}-{partition.number}", topic.files(partition.number)
        try:
            has_files = next(topic.store.list_files(files.folder), None) is not None
            stored = files.read_latest_manifest() if has_files else None
            closed, version = stored or (Manifest(topic.name, len(partitions)), None)
        except DamagedArchiveError, NotInitializedError:
            warn(f"{name} has files, but no usable manifest; see `kstore remote rebuild`")
            left_out.append(name)
            continue
        if closed.is_open:
            continue
        if (partition.leader, partition.number) not in starts:
            warn(f"{name} has no leader that responds; later, repeat the command with --topic {topic.name}")
            left_out.append(name)
        elif local_start := max(starts.get((broker, partition.number), 0) for broker in partition.replicas):
            with suppress(SwapConflictError):  # The leader has begun an archive, or the folder has returned.
                files.swap(with_new_write_id(given_up(closed, local_start)), version)
                print(f"{name}: it has no archive, so the offsets below {local_start} were given up")
    return left_out


def find_other_store(store: ObjectStore, survey: Survey) -> str | None:
    """Describes a broker that reports another store, or none."""
    for broker, address in sorted(read_problems(survey).stores.items()):
        if normpath(store.address) not in (normpath(address), normpath(unquote(address))):
            needed = f"remote.log.storage.system.enable=true and rsm.config.url={store.address}"
            return f"broker {broker} has {address}, but needs {needed}"
    return None


def _find_tiered_topics(survey: Survey) -> tuple[list[str], list[str]]:
    """The tiered topics, and those whose settings cannot be read."""
    configs = read_topic_configs(survey, sorted(survey.topics), [tiered.KEY])
    names = [name for name, rows in configs.items() if any(row["value"] == "true" for row in rows)]
    return names, sorted(survey.topics.keys() - configs.keys())


def _require_no_tiered_topics(store: ObjectStore, survey: Survey) -> None:
    names, unread = _find_tiered_topics(survey)
    if unread:
        raise CommandError(
            f"{some_of(unread)} may be tiered, but their settings cannot be read; that needs the permission"
            " DescribeConfigs. Repeat the command as a user who has it. --force skips this check, but also gives up"
            " the archives that this store lacks"
        )
    if names:
        raise CommandError(
            f"the cluster already has tiered topics ({some_of(names)}), but {store.address} does not contain their"
            " archives. Check the address, and that the store is mounted. If they have never had a store, or it is"
            " lost, add --force"
        )
