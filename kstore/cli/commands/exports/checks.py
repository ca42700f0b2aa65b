"""The reasons to refuse an import. Finding them changes nothing."""

from collections.abc import Iterable, Iterator, Mapping

from kstore.cli.changes import NewTopic, create_topics
from kstore.cli.clients.pool import NoResponseError
from kstore.cli.clients.refusals import reason
from kstore.cli.commands.exports.directory import MAIN_FILE, ExportDirectory
from kstore.cli.commands.exports.model import EDIT_HINT
from kstore.cli.commands.exports.plan import Plan, TopicPlan
from kstore.cli.commands.exports.replay import check_replayed
from kstore.cli.commands.exports.session import Session, chunks
from kstore.cli.commands.exports.target import PROBE, ExistingTopic
from kstore.cli.commands.exports.writing import configure_groups, set_quotas
from kstore.cli.figures.groups import SHARE, Group
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, one_line, some_of
from kstore.errors import TopicAlreadyExistsError
from kstore.server.metadata import tiered


def check_plan(session: Session, directory: ExportDirectory, plan: Plan) -> None:
    """Raises CommandError."""
    facts, target = plan.facts, plan.facts.target
    refuse([*topic_conflicts(plan, target.topics), *group_conflicts(plan, target.groups)])
    new = [each for each in plan.topics.values() if each.name not in target.topics]
    if names := [each.name for each in new if each.replicas > target.brokers]:
        raise CommandError(
            f"the cluster has only {count_text(target.brokers, 'live broker')}, too few for the replicas of"
            f" {some_of(names)}; start the others, or pass --replicas {target.brokers}"
        )
    for topic in plan.topics.values():
        if topic.records and facts.claim_of(topic.name):
            check_replayed(session, directory, topic.name, topic.records)
    if refusals := [*_refused_topics(session, plan), *_refused_groups_and_quotas(session, plan)]:
        raise CommandError(_listed("the cluster refuses a part of the export", refusals, "Change the cluster"))


def refuse(conflicts: Iterable[str]) -> None:
    """Raises CommandError if there are any."""
    if found := list(conflicts):
        title = "the cluster has topics or groups that the import must not change"
        raise CommandError(_listed(title, found, "Stop their clients and delete them"))


def _listed(title: str, lines: list[str], remedy: str) -> str:
    items = "".join(f"  {one_line(each)}\n" for each in lines)
    return f"{title}:\n{items}{remedy}, or edit {MAIN_FILE} ({EDIT_HINT})"


def topic_conflicts(plan: Plan, existing: Mapping[str, ExistingTopic]) -> Iterator[str]:
    for name in sorted(existing):
        if conflict := _topic_conflict(plan, plan.topics[name], existing[name]):
            yield f"topic {name} {conflict}"


def _topic_conflict(plan: Plan, topic: TopicPlan, existing: ExistingTopic) -> str | None:
    if claim := plan.facts.claim_of(topic.name):
        if claim.archive_id != topic.archive_id:
            return f"is partly imported from another source ({claim.archive_id or 'the export'})"
        return "is partly imported with fewer partitions" if len(existing.end_offsets) < len(topic.partitions) else None
    if any(existing.end_offsets):
        return "already has records, or has had some"
    if len(existing.end_offsets) > len(topic.partitions):
        return f"has {len(existing.end_offsets)} partitions instead of {len(topic.partitions)}"
    if existing.may_have_archive and not tiered.may_have_archive(topic.initial_settings):
        return "already has an archive of its own"
    return None


def group_conflicts(plan: Plan, existing: Mapping[str, Group]) -> Iterator[str]:
    claimed = set(plan.facts.journal.groups)
    for name in sorted(plan.groups.keys() & existing):
        group, wanted = existing[name], plan.groups[name]
        if group.members or (group.members is None and group.state != "Empty"):
            yield f"group {name} has members"
        elif group.committed and name not in claimed:
            yield f"group {name} already has offsets"
        elif wanted.offsets and wanted.is_share_group != (group.type == SHARE):
            yield f"group {name} exists with another type"


def _refused_topics(session: Session, plan: Plan) -> Iterator[str]:
    """The settings of an existing topic are tried under another name."""
    existing, brokers = plan.facts.target.topics, plan.facts.target.brokers
    for chunk in chunks(plan.topics.values()):
        tried = {f"{PROBE}{index}" if each.name in existing else each.name: each for index, each in enumerate(chunk)}
        topics = [NewTopic(name, 1, min(each.replicas, brokers), each.settings) for name, each in tried.items()]
        for result in create_topics(session.client, topics, validate_only=True):
            if result.error_code not in (0, TopicAlreadyExistsError.code):  # A killed run may just be creating it.
                yield f"topic {tried[result.name].name}: {reason(result.error_code, result.error_message)}"


def _refused_groups_and_quotas(session: Session, plan: Plan) -> Iterator[str]:
    try:
        configure_groups(session.client, plan.groups, validate_only=True)
        set_quotas(session.client, plan.facts.export.quotas, validate_only=True)
    except NoResponseError:
        raise
    except CommandError as error:
        yield str(error)
