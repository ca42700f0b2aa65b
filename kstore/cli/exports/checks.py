"""The reasons to refuse an import. Finding them changes nothing."""

from collections.abc import Iterable, Iterator, Mapping

from kstore.cli.admin.changes import NewTopic, create_topics
from kstore.cli.clients.pool import NoResponseError
from kstore.cli.clients.refusals import reason
from kstore.cli.exports.directory import MAIN_FILE, ExportDirectory
from kstore.cli.exports.history import part
from kstore.cli.exports.model import EDIT_HINT
from kstore.cli.exports.plan import Left, Plan, TopicPlan, changelogs_of
from kstore.cli.exports.replay import DELETION_ADVICE, check_replayed, has_other_records
from kstore.cli.exports.session import Session, chunks
from kstore.cli.exports.target import PROBE, ExistingTopic
from kstore.cli.exports.writing import configure_groups, set_quotas
from kstore.cli.inspection.configs import DEFAULT, read_broker_config
from kstore.cli.inspection.groups import SHARE, Group
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, one_line, some_of
from kstore.cluster import tiered
from kstore.errors import TopicAlreadyExistsError
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC

FACTOR_KEYS = {
    GROUPS_TOPIC: "offsets.topic.replication.factor",
    SHARE_GROUPS_TOPIC: "share.coordinator.state.topic.replication.factor",
}
# A standalone broker has none of these.
CLUSTER_KEYS = ("zookeeper.connect", "controller.quorum.voters", "controller.quorum.bootstrap.servers")


def check_plan(session: Session, directory: ExportDirectory, plan: Plan) -> None:
    """Raises CommandError."""
    facts, target = plan.facts, plan.facts.target
    if facts.history.has_store and facts.archives is None and (plan.open_topics or not facts.history.has_ever_finished):
        raise CommandError("this import has begun with --store, and needs it to continue")
    refuse([*topic_conflicts(plan, target.topics), *group_conflicts(plan, target.groups)])
    refuse(_refilled_topics(session, directory, plan))
    if stranded := list(_stranded_groups(plan)):
        title = "these groups would skip new records, because their offsets lie beyond a log that has lost records"
        raise CommandError(_listed(title, stranded, "Move them with `kstore groups reset-offsets --to beginning`"))
    if partial := list(_groups_with_partial_state(plan)):
        title = "these Kafka Streams applications can neither continue nor start again with only a part of their state"
        remedy = "Use an export that has the records of all their changelogs or of none"
        raise CommandError(_listed(title, partial, remedy))
    new = [each for each in plan.open_topics if each.name not in target.topics]
    if names := [each.name for each in new if each.replicas > target.brokers]:
        raise CommandError(
            f"the cluster has only {count_text(target.brokers, 'live broker')}, too few for the replicas of"
            f" {some_of(names)}; start the others, or pass --replicas {target.brokers}"
        )
    _check_internal_topics(session, plan)
    for topic in plan.open_topics:
        if topic.records and facts.claim_of(topic.name):
            check_replayed(session, directory, topic)
    if refusals := [*_refused_topics(session, plan), *_refused_groups_and_quotas(session, plan)]:
        raise CommandError(_listed("the cluster refuses a part of the export", refusals, "Change the cluster"))


def refuse(conflicts: Iterable[str]) -> None:
    """Raises CommandError if there are any."""
    if found := list(conflicts):
        title = "the cluster has topics or groups that the import must not change"
        advice = DELETION_ADVICE if any(each.startswith("topic ") for each in found) else "Stop the clients"
        raise CommandError(_listed(title, found, f"{advice}. Otherwise import into a new cluster"))


def _listed(title: str, lines: list[str], remedy: str) -> str:
    items = "".join(f"  {one_line(each)}\n" for each in lines)
    return f"{title}:\n{items}{remedy}, or edit {MAIN_FILE} ({EDIT_HINT})"


def topic_conflicts(plan: Plan, existing: Mapping[str, ExistingTopic]) -> Iterator[str]:
    for name in sorted(existing):
        if conflict := _topic_conflict(plan, plan.topics[name], existing[name]):
            yield f"topic {name} {conflict}"


def _topic_conflict(plan: Plan, topic: TopicPlan, existing: ExistingTopic) -> str | None:
    if topic.left:
        is_smaller = topic.saved and topic.partitions and len(topic.partitions) < len(topic.saved.end_offsets)
        return "has fewer partitions than the export" if is_smaller and topic.keeps_offsets else None
    if claim := plan.facts.claim_of(topic.name):
        if claim.archive_id != topic.archive_id:
            return f"is partly imported from another source ({claim.archive_id or 'the export'})"
        return "is partly imported with fewer partitions" if len(existing.end_offsets) < len(topic.partitions) else None
    earlier = plan.facts.history.topics.get(topic.name)
    if earlier and earlier.topic_id == existing.id and (any(existing.end_offsets) or existing.may_have_archive):
        if topic.archive:
            return "was imported without its archive, for example without --store; `kstore remote restore --as` gets it"
        return "was imported without these saved records; `kstore produce --json` can add them"
    if any(existing.end_offsets):
        return "already has records, or has had some"
    if len(existing.end_offsets) > len(topic.partitions):
        return f"has {len(existing.end_offsets)} partitions instead of {len(topic.partitions)}"
    if existing.may_have_archive and not tiered.may_have_archive(topic.initial_settings):
        return "already has an archive of its own"
    return None


def _refilled_topics(session: Session, directory: ExportDirectory, plan: Plan) -> Iterator[str]:
    """A topic of the exported cluster may have lost its records, and got others since."""
    for name, topic in plan.topics.items():
        if topic.left is not Left.KEPT or part("topic", name) not in plan.parts:
            continue
        if not (topic.saved and topic.saved.has_records) or plan.facts.target.topics[name].may_have_archive:
            continue
        if any(each.was_emptied for each in topic.partitions) or has_other_records(session, directory, topic):
            yield f"topic {name} has lost saved records, but also has records that a replay would have to replace"


def _stranded_groups(plan: Plan) -> Iterator[str]:
    """In the exported cluster, a group's offsets can outlast the records. The import replaces only some of them."""
    target = plan.facts.target
    for name, group in sorted(target.groups.items()) if target.is_source else ():
        replaced = plan.groups[name].offsets if name in plan.groups else {}
        for (topic, number), offset in sorted((group.committed or {}).items()):
            saved, existing = plan.facts.export.topics.get(topic), target.topics.get(topic)
            if saved is None or existing is None or topic in replaced or plan.topics[topic].left is Left.IMPORTED:
                continue
            end, saved_end = (dict(enumerate(each.end_offsets)).get(number, 0) for each in (existing, saved))
            if end < min(offset, saved_end):
                yield f"group {name} has the offset {offset} in {topic}-{number}, which ends at {end}"


def _groups_with_partial_state(plan: Plan) -> Iterator[str]:
    for name in (name for name, group in plan.groups.items() if group.offsets):
        changelogs = changelogs_of(plan.facts.export, name, plan.topics)
        lost = [each.name for each in changelogs if each.has_lost_all_records]
        if lost and (kept := [each.name for each in changelogs if not each.is_empty]):
            yield (
                f"group {name} has the records of {some_of(kept)}, but not of {some_of(lost)}. To rebuild all state,"
                ' remove the former from "topics" and from the cluster. To continue without the latter, remove those'
                ' from "topics"'
            )


def _check_internal_topics(session: Session, plan: Plan) -> None:
    """The first commit creates them, which is too late to find that they need more brokers."""
    groups, brokers = [each for each in plan.groups.values() if each.offsets], plan.facts.target.brokers
    needed = {GROUPS_TOPIC: bool(groups), SHARE_GROUPS_TOPIC: any(each.is_share_group for each in groups)}
    if not (missing := [name for name in FACTOR_KEYS if needed[name] and name not in session.survey.topics]):
        return
    rows = {row["key"]: row for row in read_broker_config(session.survey, min(session.survey.brokers)) or ()}
    is_standalone = brokers == 1 and not any(rows[key]["value"] for key in CLUSTER_KEYS if key in rows)
    for name in missing:
        row = rows.get(key := FACTOR_KEYS[name])
        # A standalone broker lowers the default by itself.
        if row and int(row["value"]) > brokers and not (is_standalone and row["source"] == DEFAULT):
            raise CommandError(
                f"the cluster has only {count_text(brokers, 'live broker')}, too few to create {name} with"
                f" {key}={row['value']}; start the others, or lower that setting on the brokers"
            )


def group_conflicts(plan: Plan, existing: Mapping[str, Group]) -> Iterator[str]:
    claimed, is_in_use = set(plan.facts.history.groups), plan.facts.is_in_use
    for name in sorted(plan.groups.keys() & existing):
        group, wanted = existing[name], plan.groups[name]
        if is_in_use and not wanted.offsets:
            continue
        if group.members or (group.members is None and group.state != "Empty"):
            yield f"group {name} has members"
        elif group.committed and name not in claimed and not is_in_use:
            yield f"group {name} already has offsets"
        elif wanted.offsets and wanted.is_share_group != (group.type == SHARE):
            yield f"group {name} exists with another type"


def _refused_topics(session: Session, plan: Plan) -> Iterator[str]:
    """The settings of an existing topic are tried under another name."""
    existing, brokers = plan.facts.target.topics, plan.facts.target.brokers
    for chunk in chunks(plan.open_topics):
        tried = {f"{PROBE}{index}" if each.name in existing else each.name: each for index, each in enumerate(chunk)}
        topics = [NewTopic(name, 1, min(each.replicas, brokers), each.settings) for name, each in tried.items()]
        for result in create_topics(session.client, topics, validate_only=True):
            if result.error_code not in (0, TopicAlreadyExistsError.code):  # A killed run may just be creating it.
                yield f"topic {tried[result.name].name}: {reason(result.error_code, result.error_message)}"


def _refused_groups_and_quotas(session: Session, plan: Plan) -> Iterator[str]:
    try:
        configure_groups(session.client, plan.groups, validate_only=True)
        set_quotas(session.client, plan.quotas, validate_only=True)
    except NoResponseError:
        raise
    except CommandError as error:
        yield str(error)
