"""Refuses to replace an export with a worse one. All functions raise CommandError.

Cron does not stop for a disaster. Brokers that have lost their disks still have their cluster id and their topic ids if
ZooKeeper or the controllers have survived, so only the offsets show the loss.
"""

from collections.abc import Iterable, Iterator

from kstore.cli.clients.survey import Survey
from kstore.cli.exports.directory import PREVIOUS_DIRECTORY, ExportDirectory
from kstore.cli.exports.history import read_history
from kstore.cli.exports.model import Export, has_shrunk
from kstore.cli.exports.reading import hidden_topics, read_offsets
from kstore.cli.exports.session import Session
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import some_of
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC, uuid_to_text

ADVICE = "It was not replaced; export into a new directory"


def read_previous(directory: ExportDirectory) -> Export | None:
    try:
        return directory.read()
    except CommandError as error:
        raise CommandError(f"{error}. {ADVICE}") from None


def check_ids(directory: ExportDirectory, previous: Export, survey: Survey) -> None:
    """Refuses another cluster, and one that no longer shows a topic whose records are saved."""
    ids = {name: uuid_to_text(survey.topic_ids[name]) for name in survey.topics}
    title = f"{directory.path} contains the export of another cluster"
    if previous.cluster_id != survey.cluster_id:
        raise CommandError(f"{title}: its cluster id is {previous.cluster_id}, not {survey.cluster_id}. {ADVICE}")
    if previous.topics and {each.id for each in previous.topics.values()}.isdisjoint(ids.values()):
        raise CommandError(f"{title}: this cluster has none of its topic ids, or has deleted them all. {ADVICE}")
    gone = (name for name, each in previous.topics.items() if each.has_records and each.id != ids.get(name))
    _refuse(directory, (f"{name} was {'recreated' if name in ids else 'deleted'}" for name in gone))


def check_imports(session: Session, directory: ExportDirectory, previous: Export) -> None:
    """Refuses to drop an export that an unfinished import still needs. The cluster has only a part of its records."""
    unfinished = {identity for identity, each in read_history(session).items() if not each.is_finished}
    if not unfinished:
        return
    for export in (previous, ExportDirectory(str(directory.path / PREVIOUS_DIRECTORY)).read()):
        if export is not None and export.identity in unfinished:
            raise CommandError(
                f"the import of the export from {export.exported_at} in {directory.path} has not finished; repeat that"
                f" import first. {ADVICE}"
            )


def check_offsets(session: Session, directory: ExportDirectory, previous: Export, export: Export) -> None:
    """Refuses a cluster that has lost much of what the previous export has seen."""
    losses = list(_shrunk_topics(previous, export))
    groups = [each for each in previous.groups.values() if any(each.offsets.values())]
    # A group that was deleted or has expired leaves tombstones, so its topic still ends above 0.
    for topic in sorted({SHARE_GROUPS_TOPIC if each.is_share_group else GROUPS_TOPIC for each in groups}):
        if not session.retry(_has_had_records, topic):
            losses.append(f"{topic} has lost the offsets of all its groups")
    _refuse(directory, losses)


def _shrunk_topics(previous: Export, export: Export) -> Iterator[str]:
    """Each partition with saved records counts by itself, because the export may be their last copy."""
    for name, before in previous.topics.items():
        if (now := export.topics.get(name)) is None or now.id != before.id:
            continue
        if has_shrunk(saved_end := sum(before.end_offsets), end := sum(now.end_offsets)):
            yield f"{name} has {end} offsets instead of {saved_end}"
        elif before.records:
            ends = zip(before.records.end_offsets, (now.records or now).end_offsets, strict=False)
            for number, (saved_end, end) in enumerate(ends):
                if has_shrunk(saved_end, end):
                    yield f"{name}-{number} ends at offset {end} instead of {saved_end}"


def _has_had_records(survey: Survey, topic: str) -> bool:
    """Also true if this user cannot find that out."""
    if topic not in survey.topics:
        return bool(hidden_topics(survey, [topic]))
    return any(each.end_offset for each in read_offsets(survey, [topic])[topic])


def _refuse(directory: ExportDirectory, losses: Iterable[str]) -> None:
    if found := list(losses):
        raise CommandError(
            f"the cluster has lost data since the export in {directory.path}: {some_of(found)}. The export was not"
            " replaced. To get the data back, stop the regular exports and see `kstore cluster import`"
            " (docs/failures/restore-cluster.md). If you accept the loss, rename the directory, or export into a new"
            " directory"
        )
