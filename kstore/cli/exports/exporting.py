"""`kstore cluster export`. All functions raise CommandError and OSError."""

import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial

from kstore._native.batches.record import Record
from kstore.cli.admin.open_transactions import describe_transactions
from kstore.cli.clients.survey import Survey
from kstore.cli.exports import reading, replacing
from kstore.cli.exports.directory import ExportDirectory
from kstore.cli.exports.history import read_history
from kstore.cli.exports.model import UNSAVED_TOPICS, Commit, Export, SavedGroup, SavedRecords, SavedTopic
from kstore.cli.exports.session import Session
from kstore.cli.exports.settings import (
    DEFAULT_REPLICAS,
    inherited_by,
)
from kstore.cli.inspection.groups import SHARE, Group
from kstore.cli.inspection.moves import read_moves
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line, some_of, warn
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.transaction_wait import POLL_S, TransactionWait
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.common.times import timestamp_text
from kstore.model import uuid_to_text

# Compaction may remove an unread record in favour of a later one. So further passes read what has been added meanwhile.
COMPACTED_PASSES = 5
REPLACEMENT_CHARACTER = "\ufffd"


def export_cluster(session: Session, directory: ExportDirectory, with_records: Collection[str]) -> None:
    if internal := UNSAVED_TOPICS.intersection(with_records):
        raise UsageError(f"--records: {min(internal)} is an internal topic, which an export leaves out")
    with directory.locked(is_writer=True):
        session.retry(
            lambda survey: reading.require_all_topics_visible(survey, reading.read_acls(session.client) or [])
        )
        if previous := replacing.read_previous(directory):
            replacing.check_ids(directory, previous, session.survey)
        session.client.metadata(list(with_records))  # It names a topic that is missing or hidden.
        with directory.removing_leftovers():
            export = _read_cluster(session)
            wait = TransactionWait(partial(describe_transactions, session.client))
            for name in sorted(with_records):
                export.topics[name] = _with_records(session, directory, export, name, wait)
            if previous:
                # A retry may have reached a new cluster at this address.
                replacing.check_ids(directory, previous, session.survey)
                replacing.check_imports(session, directory, previous)
                replacing.check_offsets(session, directory, previous, export)
                _warn_of_omissions(previous, export)
                directory.keep_as_previous(previous)
            directory.write(export)
    counts = {
        "topic": len(export.topics),
        "record": sum(each.records.count for each in export.topics.values() if each.records),
        "group": len(export.groups),
        "ACL": len(export.acls),
        "quota": len(export.quotas),
        "user": len(export.users),
    }
    content = ", ".join(count_text(count, noun) for noun, count in counts.items())
    print(one_line(f"exported {content} to {directory.path}"))


def _warn_of_omissions(previous: Export, export: Export) -> None:
    now = {name: each.records for name, each in export.topics.items() if each.records}
    if dropped := [name for name, each in previous.topics.items() if each.records and name not in now]:
        warn(f"the previous export has the records of {some_of(dropped)}, but this one leaves them out; see --records")
    empty = [name for name, records in now.items() if not records.count]
    if gone := [name for name in empty if name in previous.topics and previous.topics[name].has_records]:
        warn(f"all records of {some_of(gone)} were deleted; previous-export has them only until the next run")


def _read_cluster(session: Session) -> Export:
    client, imports = session.client, read_history(session).values()
    if not all(each.is_finished for each in imports):
        warn("an import into this cluster has not finished, so the export may lack parts, and have temporary settings")

    def read(survey: Survey) -> Export:
        factors = _read_replication_factors(survey)
        # The groups come before the topics, so that no offset is beyond the saved end.
        export = Export(
            cluster_id=survey.cluster_id,
            exported_at=timestamp_text(round(1000 * time.time())),
            acls=reading.read_acls(client) or [],
            quotas=reading.read_quotas(client),
            users=reading.read_users(client),
            groups=_read_groups(survey),
            topics=dict(sorted(_read_topics(survey, factors))),
            ignored_archives=sorted({id for each in imports for id in each.foreign_archives}),
        )
        _check_ids(export, Survey(client))
        return export

    return session.retry(read)


def _check_ids(export: Export, survey: Survey) -> None:
    """Offsets and records are read by name, and must not be saved under the id of an earlier topic."""
    for name in survey.topics:
        if name in export.topics and export.topics[name].id != uuid_to_text(survey.topic_ids[name]):
            raise CommandError(f"{name} was recreated during the export")


def _read_replication_factors(survey: Survey) -> dict[str, int]:
    """A moving partition lists its old and its new replicas, and only the controller can tell them apart."""
    replicas = {key: each.replicas for key, each in survey.partitions.items()}
    # A move ends when its replicas are in sync, so a cluster at rest needs no controller here.
    if any(len(each.isr) < len(each.replicas) for each in survey.partitions.values()):
        replicas |= {key: move.target for key, move in read_moves(survey.aside()).items()}
    return {
        name: min((len(replicas[name, each.number]) for each in partitions), default=0)
        for name, partitions in survey.topics.items()
    }


def _read_topics(survey: Survey, factors: Mapping[str, int]) -> Iterator[tuple[str, SavedTopic]]:
    bounds = reading.read_offsets(survey, survey.topics.keys() - UNSAVED_TOPICS)
    choices = reading.read_broker_choices(survey)
    for name, own, inherited in reading.read_settings(survey, TOPIC_RESOURCE, bounds):
        saved = inherited_by(inherited, choices)
        if factors[name] == 1 and DEFAULT_REPLICAS in choices:
            saved[DEFAULT_REPLICAS] = choices[DEFAULT_REPLICAS]
        topic = SavedTopic(
            id=uuid_to_text(survey.topic_ids[name]),
            replicas=factors[name],
            first_offsets=[each.first_offset for each in bounds[name]],
            end_offsets=[each.end_offset for each in bounds[name]],
            settings=own,
            inherited=saved,
        )
        yield name, topic


def _read_groups(survey: Survey) -> dict[str, SavedGroup]:
    groups = reading.read_all_groups(survey)
    settings = reading.read_group_settings(survey, groups)
    saved = {name: SavedGroup(False, {}, own) for name, own in settings.items()}
    for name, group in groups.items():
        if (offsets := _offsets_of(group)) or name in settings:
            saved[name] = SavedGroup(group.type == SHARE, offsets, settings.get(name, {}))
    return dict(sorted(saved.items()))


def _offsets_of(group: Group) -> dict[str, list[Commit]]:
    offsets: dict[str, list[Commit]] = {topic: [] for topic, _ in group.partitions if topic not in UNSAVED_TOPICS}
    for (topic, number), offset in sorted((group.committed or {}).items()):
        if topic in offsets:
            offsets[topic].append(Commit(number, offset, group.metadata.get((topic, number), "")))
    return offsets


def _with_records(
    session: Session, directory: ExportDirectory, export: Export, name: str, wait: TransactionWait
) -> SavedTopic:
    if (topic := export.topics.get(name)) is None:
        raise CommandError(f"{name} was created or deleted during the export")

    is_compacted = "compact" in (topic.inherited | topic.settings).get("cleanup.policy", "")
    ends: list[int] = []
    odd_headers: set[str] = set()

    def stable_ends(number: int, offset: int) -> Iterator[int]:
        """The end of each pass. It waits for the transactions that were open when the topic's end was read."""
        passes, needed = COMPACTED_PASSES if is_compacted else 1, topic.end_offsets[number]
        while passes or offset < needed:
            if (end_offset := session.retry(reading.read_stable_end, (name, number))) > offset:
                yield (offset := end_offset)
                passes = max(0, passes - (offset >= needed))
            elif offset >= needed:
                return
            else:
                progress.clear()
                _check_ids(export, session.retry(lambda survey: Survey(survey.pool, [name])))
                wait.check({(name, number): range(offset, needed)})
                time.sleep(POLL_S)

    def read() -> Iterator[tuple[int, Record]]:
        for number, offset in enumerate(topic.first_offsets):
            for end_offset in stable_ends(number, offset):
                for record in reading.read_records(session, (name, number), offset, end_offset):
                    yield number, record
                    if record.headers:
                        odd_headers.update(key for key, _ in record.headers if REPLACEMENT_CHARACTER in key)
                    progress.advance(1)
                offset = end_offset
            ends.append(offset)

    with Progress(f"saving {name}", 0, amount_text="{:,} records".format) as progress:
        records = SavedRecords(*directory.write_records(name, read()), ends)
    if odd_headers:
        warn(
            f"{name} has header names with U+FFFD, such as {min(odd_headers)!r}. The export has this character in place"
            " of bytes that are not UTF-8, so an import does not bring those back"
        )
    _check_ids(export, Survey(session.client, [name]))
    return replace(topic, records=records)
