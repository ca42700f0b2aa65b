"""The texts of an import: its plan, its warnings, and what does not come back."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest

from kstore.cli.exports.archives import Skip
from kstore.cli.exports.history import part
from kstore.cli.exports.model import Export, SavedAcl
from kstore.cli.exports.plan import NO_AUTHORIZER, Left, Plan, TopicPlan, changelogs_of
from kstore.cli.terminal.output import Column, count_text, offsets_texts, one_line, print_table, some_of
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import BYTE_RATES
from kstore.common.units import size_text
from kstore.remote.expiry import Limits

COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITIONS", "partitions", right=True),
    Column("REPLICAS", "replicas", right=True),
    Column("ACTION", "action"),
)
# An archive that is skipped for one of these reasons may hold records that the application needs.
POSSIBLE_LOSSES = (Skip.GROWN_COPY, Skip.EARLIER, Skip.NAMESAKE)


def say(text: str) -> None:
    print(one_line(text), flush=True)


def show_plan(plan: Plan, now_ms: int) -> None:
    export, archives = plan.facts.export, plan.facts.archives
    say(f"The plan for the export of cluster {export.cluster_id} from {export.exported_at}:")
    if plan.facts.target.is_source:
        say("This is the exported cluster itself. It keeps what it has, and gets back what is missing.")
    rows = (
        {"topic": name, "partitions": len(each.partitions), "replicas": each.replicas, "action": _action_of(each)}
        for name, each in plan.topics.items()
    )
    print_table(COLUMNS, rows)
    for name, skip in sorted(archives.skipped.items()) if archives else ():
        say(f"skip the archive {name}: {skip.value}")
    for name in export.groups:
        if (changes := "; ".join(_group_changes(plan, name))) or name in plan.groups:
            say(f"group {name}: {changes or 'no offsets'}")
    say(f"set {count_text(len(plan.quotas), 'quota')} and {count_text(len(plan.acls), 'ACL')}")
    for acl in plan.acls if plan.facts.target.is_source else ():
        say(f"warning: the ACL {_acl_text(acl)} returns, although it was deleted after the export")
    show_departures(plan)
    present = {Entity.of(each.entity): each.limits for each in plan.facts.target.quotas}
    for quota in plan.quotas:
        limits = present.get(entity := Entity.of(quota.entity), {})
        if keys := [key for key, value in quota.limits.items() if limits.get(key, value) != value]:
            say(f"warning: the saved quota of {entity} replaces its current {', '.join(keys)}")
    for topic in plan.topics.values():
        for warning in (*_displaced_records(topic), *_warnings_of(plan, topic), *_expiry_warnings(plan, topic, now_ms)):
            say(f"warning: {topic.name} {warning}")


def show_departures(plan: Plan) -> None:
    """Names the topics and ACLs that the cluster lacks, although this run does not add them."""
    present, names = plan.facts.target.acls, []
    if present is not None:
        known = {*present, *plan.acls}
        names = [f"the ACL {_acl_text(each)}" for each in plan.facts.export.acls if each not in known]
    if names := [f"topic {name}" for name, each in plan.topics.items() if each.left is Left.DELETED] + names:
        say(f"An earlier run counts as having imported these, so they stay deleted: {some_of(names)}.")
        say('To get one again, import an edited copy that has only this part, and a slightly later "exported_at".')


def _acl_text(acl: SavedAcl) -> str:
    return f"{acl.permission} {acl.operation} for {acl.principal} on {acl.resource} {acl.name}"


def _action_of(topic: TopicPlan) -> str:
    if topic.left:
        return topic.left.value
    if topic.archive:
        origin = "" if topic.keeps_offsets else f", {'recreated' if topic.saved else 'created'} after the export"
        return f"restore {size_text(sum(each.size for each in topic.partitions))} from {topic.archive.id}{origin}"
    count = sum(each.end_offset for each in topic.partitions)
    return f"create, and replay {count_text(count, 'record')}" if topic.records else "create empty"


def _group_changes(plan: Plan, name: str) -> Iterator[str]:
    group = plan.groups.get(name)
    for topic in plan.facts.export.groups[name].offsets:
        if group and topic in group.offsets:
            yield from _offset_changes(plan, name, plan.topics[topic])
        elif part("offsets", name, topic) in plan.parts:
            yield f"keeps the offsets that it has in {topic}"
    if group and group.settings:
        yield f"gets {count_text(len(group.settings), 'setting')}"


def _offset_changes(plan: Plan, group: str, topic: TopicPlan) -> Iterator[str]:
    if not any(each.end_offset for each in topic.partitions):
        yield f"starts {topic.name} at its first offset"
        return
    saved = {each.partition: each.offset for each in plan.facts.export.groups[group].offsets[topic.name]}
    restarted, lowered = [], []
    for commit, extent in zip(plan.groups[group].offsets[topic.name], topic.partitions, strict=True):
        number = commit.partition
        if commit.offset == extent.first_offset:
            restarted.append(f"{topic.name}-{number}")
        elif saved[number] > (end := topic.records.end_offsets[number] if topic.records else commit.offset):
            lowered.append(f"{topic.name}-{number} from {saved[number]} to {end}")
    if len(restarted) < len(topic.partitions):
        yield f"continues {topic.name}" + (f", lowered in {some_of(lowered)}" if lowered else "")
    if restarted:
        yield f"starts {', '.join(restarted)} at the first offset"


def _displaced_records(topic: TopicPlan) -> Iterator[str]:
    saved = topic.saved
    if not (saved and saved.records and saved.has_records and (topic.archive or topic.left is Left.KEPT)):
        return
    source = "is restored from an archive" if topic.archive else "stays as it is"
    if not topic.keeps_offsets:
        yield f"{source}, so its {count_text(saved.records.count, 'saved record')} in {saved.records.file} stay out"
        return
    bounds = zip(saved.first_offsets, topic.partitions, saved.records.end_offsets, strict=False)
    lacking = {
        number: [*extent.holes, range(max(first_offset, extent.end_offset), end_offset)]
        for number, (first_offset, extent, end_offset) in enumerate(bounds)
    }
    if places := _places_text(topic.name, lacking):
        yield f"{source}, so the saved records that it lacks are not replayed ({places} in {saved.records.file})"


def _places_text(topic: str, offsets: Mapping[int, list[range]]) -> str:
    texts = {number: offsets_texts(filter(None, ranges)) for number, ranges in offsets.items()}
    return ", ".join(f"{topic}-{number} {' '.join(each)}" for number, each in texts.items() if each)


def _warnings_of(plan: Plan, topic: TopicPlan) -> Iterator[str]:
    facts, saved = plan.facts, topic.saved
    if topic.left:
        return
    if topic.name in facts.target.topics and not facts.claim_of(topic.name):
        yield "exists, but is empty. It gets the saved settings"
    if saved and saved.is_tiered and facts.archives is None:
        yield "was tiered. Without --store it becomes an ordinary topic, and its archive is not restored"
    elif facts.skip_of(topic.name) is Skip.DELETED:
        yield "was deleted after the export, so its records stay deleted; `kstore remote restore` may still get them"
    elif saved and saved.is_tiered and not topic.archive and not facts.skip_of(topic.name):
        yield "was tiered, but the store has no archive to restore it from"
    if topic.archive and topic.archive.is_doubtful and any(each.size for each in topic.partitions):
        yield "has only records from before the export. If the store is a copy, they may belong to an earlier cluster"
    if any(each.holes for each in topic.partitions):
        yield "lacks offsets in its archive. Consumers stop there, unless `kstore remote rebuild` has given them up"


def _expiry_warnings(plan: Plan, topic: TopicPlan, now_ms: int) -> Iterator[str]:
    limits = _limits_of(plan, topic)
    if any(each.oldest_ms >= 0 and 0 <= limits.max_age_ms < now_ms - each.oldest_ms for each in topic.partitions):
        yield f"has records that expire at once, because they are older than retention.ms={limits.max_age_ms}"
    if any(0 <= limits.max_bytes < each.size for each in topic.partitions):
        yield f"has records that may expire at once, because it is larger than retention.bytes={limits.max_bytes}"


def show_reset_advice(plan: Plan) -> None:
    """No committed offset is safe from retention, and an import leaves many groups at the oldest record."""
    at_risk = {
        name
        for name, topic in plan.topics.items()
        if max(_limits_of(plan, topic)) >= 0 and any(each.size for each in topic.partitions)
    }
    if groups := [
        name for name, each in plan.groups.items() if not each.is_share_group and at_risk & set(each.offsets)
    ]:
        say(f"Use auto.offset.reset=earliest for {some_of(groups)}, because retention may pass the imported offsets.")


def _limits_of(plan: Plan, topic: TopicPlan) -> Limits:
    applied = {} if topic.left else plan.facts.target.topic_defaults | topic.settings
    return Limits.of_settings(applied if "delete" in applied.get("cleanup.policy", "delete") else {})


def losses_of(plan: Plan) -> Iterator[str]:
    for name, topic in plan.topics.items():
        if topic.left is Left.DELETED:
            continue
        lost = dict(enumerate(_lost_offsets(plan.facts.export, topic)))
        if count := sum(len(each) for ranges in lost.values() for each in ranges):
            yield f"{name}: {count_text(count, 'offset')} lost ({_places_text(name, lost)})"
        if topic.left is Left.KEPT and plan.facts.archives and (archive := plan.facts.archives.chosen.get(name)):
            yield f"the archive {name}.{archive.id}: a new topic has its name; `kstore remote restore --as` can get it"
        if topic.has_deleted_saved_records:
            yield f"{name}: its saved records, which it has deleted; to replay them, delete the topic and repeat this"
        if topic.left:
            continue
        if topic.records and any(0 <= _limits_of(plan, topic).max_bytes < each.size for each in topic.partitions):
            yield f"{name}: possibly its oldest records, because it is larger than its retention.bytes"
        if topic.replicas < (wanted := plan.facts.replicas or (topic.saved or topic).replicas):
            yield f"{name}: its {wanted} replicas, because it existed with {topic.replicas}; see `topics reassign`"
        for number in (number for number, each in enumerate(topic.partitions) if each.lacks_archive):
            yield f"{name}-{number}: all records, because it has no archive"
        if topic.saved is None:
            yield f"{name}: the offsets of its groups; set them, or auto.offset.reset=latest skips its records"
        if topic.unknown_keys:
            yield f"{name}: settings that this cluster does not have ({', '.join(topic.unknown_keys)})"
    for name, skip in plan.facts.archives.skipped.items() if plan.facts.archives else ():
        if skip in POSSIBLE_LOSSES:
            yield f"the archive {name}: {skip.value}; `kstore remote restore` can get it"
    for name in (name for name, group in plan.groups.items() if group.offsets):
        if lost_state := [
            each.name for each in changelogs_of(plan.facts.export, name, plan.topics) if each.has_lost_all_records
        ]:
            yield (
                f"group {name}: its offsets, because its state in {some_of(lost_state)} is lost. It starts at the first"
                " records, rebuilds what it can of the state, and writes its output again"
            )
    yield from unsupported_parts(plan)


def unsupported_parts(plan: Plan) -> Iterator[str]:
    export, target = plan.facts.export, plan.facts.target
    for name, group in export.groups.items():
        if group.is_share_group and not target.has_share_groups:
            yield f"share group {name}, because this cluster has no share groups"
        elif keys := sorted(group.settings.keys() - target.group_keys):
            yield f"group {name}: settings that this cluster does not have ({', '.join(keys)})"
        if absent := sorted(group.offsets.keys() - plan.topics):
            yield f"group {name}: its offsets in topics that the export does not have ({', '.join(absent)})"
    if keys := sorted({key for each in export.quotas for key in each.limits}.difference(BYTE_RATES)):
        yield f"on kstore brokers, which enforce only byte rates: the effect of the other quotas ({', '.join(keys)})"
    if export.acls and target.acls is None:
        yield f"{count_text(len(export.acls), 'ACL')}, {NO_AUTHORIZER} and allows everything"


def _lost_offsets(export: Export, topic: TopicPlan) -> Iterator[list[range]]:
    """For each partition. Retention has deleted what lies below the start of an archive, so that is no loss."""
    tails = []
    if saved := topic.saved:
        processed = _processed_offsets(export, topic.name)
        for number, (first_offset, end_offset) in enumerate(zip(saved.first_offsets, saved.end_offsets, strict=True)):
            kept_end = topic.records.end_offsets[number] if topic.records else 0
            if topic.keeps_offsets and not topic.partitions[number].was_emptied:
                kept_end = topic.partitions[number].end_offset
            tails.append(range(max(first_offset, kept_end, processed.get(number, 0)), end_offset))
    for extent, tail in zip_longest(topic.partitions, tails):
        yield [each for each in (*(extent.holes if extent else ()), tail) if each]


def _processed_offsets(export: Export, topic: str) -> dict[int, int]:
    """Kafka Streams no longer needs what it has read from its APPLICATION-NAME-repartition topics."""
    groups = export.groups if topic.endswith("-repartition") else {}
    commits = (each.offsets.get(topic, ()) for name, each in groups.items() if topic.startswith(f"{name}-"))
    return {commit.partition: commit.offset for each in commits for commit in each}


def show_losses(title: str, losses: Sequence[str], export: Export, users: Mapping[str, list[str]]) -> None:
    """`users` are those of the new cluster."""
    say(title)
    for line in (*losses, f"whatever was written after {export.exported_at}, unless it was archived"):
        say(f"  {line}")
    for name, mechanisms in export.users.items():
        if missing := [each for each in mechanisms if each not in users.get(name, ())]:
            say(f"  user {name} needs a password ({', '.join(missing)}); set it with `kstore users add`")
