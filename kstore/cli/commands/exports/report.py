"""The texts of an import: its plan, its warnings, and what does not come back."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest

from kstore.cli.commands.exports.archives import Skip
from kstore.cli.commands.exports.model import Export
from kstore.cli.commands.exports.plan import Plan, TopicPlan
from kstore.cli.commands.remote.listing import offsets_texts
from kstore.cli.terminal.output import Column, count_text, one_line, print_table, size_text, some_of
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import BYTE_RATES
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
    rows = (
        {"topic": name, "partitions": len(each.partitions), "replicas": each.replicas, "action": _action_of(each)}
        for name, each in plan.topics.items()
    )
    print_table(COLUMNS, rows)
    for name, skip in sorted(archives.skipped.items()) if archives else ():
        say(f"skip the archive {name}: {skip.value}")
    for name in plan.groups:
        say(f"group {name}: {'; '.join(_group_changes(plan, name)) or 'no offsets'}")
    say(f"set {count_text(len(export.quotas), 'quota')} and {count_text(len(plan.acls), 'ACL')}")
    present = {Entity.of(each.entity): each.limits for each in plan.facts.target.quotas}
    for quota in export.quotas:
        limits = present.get(entity := Entity.of(quota.entity), {})
        if keys := [key for key, value in quota.limits.items() if limits.get(key, value) != value]:
            say(f"warning: the saved quota of {entity} replaces its current {', '.join(keys)}")
    for topic in plan.topics.values():
        for warning in (*_warnings_of(plan, topic), *_expiry_warnings(topic, now_ms)):
            say(f"warning: {topic.name} {warning}")


def _action_of(topic: TopicPlan) -> str:
    if topic.archive:
        origin = "" if topic.keeps_offsets else f", {'recreated' if topic.saved else 'created'} after the export"
        return f"restore {size_text(sum(each.size for each in topic.partitions))} from {topic.archive.id}{origin}"
    count = sum(each.end_offset for each in topic.partitions)
    return f"create, and replay {count_text(count, 'record')}" if topic.records else "create empty"


def _group_changes(plan: Plan, name: str) -> Iterator[str]:
    for topic, commits in plan.groups[name].offsets.items():
        if not plan.topics[topic].keeps_offsets:
            yield f"starts {topic} at its first offset"
            continue
        saved = {each.partition: each.offset for each in plan.facts.export.groups[name].offsets[topic]}
        lowered = [
            f"{topic}-{each.partition} from {saved[each.partition]} to {each.offset}"
            for each in commits
            if each.offset < saved.get(each.partition, 0)
        ]
        yield f"continues {topic}" + (f", lowered in {some_of(lowered)}" if lowered else "")
    if settings := plan.groups[name].settings:
        yield f"gets {count_text(len(settings), 'setting')}"


def _warnings_of(plan: Plan, topic: TopicPlan) -> Iterator[str]:
    facts, saved = plan.facts, topic.saved
    if topic.name in facts.target.topics and not facts.claim_of(topic.name):
        yield "exists, but is empty. It gets the saved settings"
    if saved and saved.is_tiered and facts.archives is None:
        yield "was tiered. Without --store it becomes an ordinary topic, and its archive is not restored"
    elif facts.skip_of(topic.name) is Skip.DELETED:
        yield "was deleted after the export, so the records from before stay deleted"
    elif saved and saved.is_tiered and not topic.archive and not facts.skip_of(topic.name):
        yield "was tiered, but the store has no archive to restore it from"
    if saved and saved.records and topic.archive:
        yield "is restored from its archive, so its saved records are not replayed"
    if topic.archive and topic.archive.is_doubtful and any(each.size for each in topic.partitions):
        yield "has only records from before the export. If the store is a copy, they may belong to an earlier cluster"
    if any(each.holes for each in topic.partitions):
        yield "lacks offsets in its archive. Consumers stop there, unless `kstore remote rebuild` has given them up"


def _expiry_warnings(topic: TopicPlan, now_ms: int) -> Iterator[str]:
    limits = _limits_of(topic)
    if any(each.oldest_ms >= 0 and 0 <= limits.max_age_ms < now_ms - each.oldest_ms for each in topic.partitions):
        yield f"has records that expire at once, because they are older than retention.ms={limits.max_age_ms}"
    if any(0 <= limits.max_bytes < each.size for each in topic.partitions):
        yield f"has records that may expire at once, because it is larger than retention.bytes={limits.max_bytes}"


def show_reset_advice(plan: Plan) -> None:
    """No committed offset is safe from retention, and an import leaves many groups at the oldest record."""
    at_risk = {
        name
        for name, topic in plan.topics.items()
        if max(_limits_of(topic)) >= 0 and any(each.size for each in topic.partitions)
    }
    if groups := [
        name for name, each in plan.groups.items() if not each.is_share_group and at_risk & set(each.offsets)
    ]:
        say(f"Use auto.offset.reset=earliest for {some_of(groups)}, because retention may pass the imported offsets.")


def _limits_of(topic: TopicPlan) -> Limits:
    return Limits.of_settings(topic.settings if "delete" in topic.settings.get("cleanup.policy", "delete") else {})


def losses_of(plan: Plan) -> Iterator[str]:
    export = plan.facts.export
    for name, topic in plan.topics.items():
        if lost := {number: ranges for number, ranges in enumerate(_lost_offsets(topic)) if ranges}:
            count = sum(len(each) for ranges in lost.values() for each in ranges)
            places = (f"{name}-{number} {' '.join(offsets_texts(ranges))}" for number, ranges in lost.items())
            yield f"{name}: {count_text(count, 'offset')} lost ({', '.join(places)})"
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
    for name, group in export.groups.items():
        if name not in plan.groups:
            yield f"share group {name}, because this cluster has no share groups"
        elif keys := sorted(group.settings.keys() - plan.groups[name].settings):
            yield f"group {name}: settings that this cluster does not have ({', '.join(keys)})"
        if absent := sorted(group.offsets.keys() - plan.topics):
            yield f"group {name}: its offsets in topics that the export does not have ({', '.join(absent)})"
    if keys := sorted({key for each in export.quotas for key in each.limits}.difference(BYTE_RATES)):
        yield f"on kstore brokers, which enforce only byte rates: the effect of the other quotas ({', '.join(keys)})"
    if export.acls and not plan.acls:
        yield f"{count_text(len(export.acls), 'ACL')}, because this cluster has no authorizer and allows everything"


def _lost_offsets(topic: TopicPlan) -> Iterator[list[range]]:
    """For each partition. Retention has deleted what lies below the start of an archive, so that is no loss."""
    tails = []
    if saved := topic.saved:
        for number, (first_offset, end_offset) in enumerate(zip(saved.first_offsets, saved.end_offsets, strict=True)):
            kept_end = topic.records.end_offsets[number] if topic.records else 0
            if topic.keeps_offsets:
                kept_end = topic.partitions[number].end_offset
            tails.append(range(max(first_offset, kept_end), end_offset))
    for extent, tail in zip_longest(topic.partitions, tails):
        yield [each for each in (*(extent.holes if extent else ()), tail) if each]


def show_losses(title: str, losses: Sequence[str], export: Export, users: Mapping[str, list[str]]) -> None:
    """`users` are those of the new cluster."""
    say(title)
    for line in (*losses, f"whatever was written after {export.exported_at}, unless it was archived"):
        say(f"  {line}")
    for name, mechanisms in export.users.items():
        if missing := [each for each in mechanisms if each not in users.get(name, ())]:
            say(f"  user {name} needs a password ({', '.join(missing)}); set it with `kstore users add`")
