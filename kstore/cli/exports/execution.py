"""Carries out the plan of an import. Each step can be repeated, so a run after an interruption takes them again."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy

from kstore.cli.admin import acls
from kstore.cli.admin.changes import commit_offsets, set_start_offsets
from kstore.cli.archives.restore import Restore, Wanted
from kstore.cli.clients.pool import MAX_IDLE
from kstore.cli.clients.refusals import DeniedError, reason, refusal
from kstore.cli.clients.survey import Survey
from kstore.cli.exports import writing
from kstore.cli.exports.archives import IMPORT_MARK
from kstore.cli.exports.checks import group_conflicts, refuse, topic_conflicts
from kstore.cli.exports.directory import ExportDirectory
from kstore.cli.exports.history import Claim, Entry, append_entry, create_history, part, read_history
from kstore.cli.exports.model import SavedAcl
from kstore.cli.exports.plan import Plan, TopicPlan
from kstore.cli.exports.reading import UNSUPPORTED, read_all_groups, read_offsets
from kstore.cli.exports.replay import replay
from kstore.cli.exports.report import losses_of, say
from kstore.cli.exports.session import Session, chunks
from kstore.cli.exports.target import read_topics
from kstore.cli.inspection.groups import Group
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, warn
from kstore.cli.terminal.places import Bounds
from kstore.cli.terminal.progress import Progress
from kstore.cluster.access.acl import Permission, ResourceType

ACLS_PER_REQUEST = 1000
# Kafka's controllers refuse a request that makes more than 10,000 changes, and a broker needs time for each log.
PARTITIONS_PER_REQUEST = 500


class Execution:
    """The methods raise CommandError, KstoreError and OSError."""

    def __init__(self, session: Session, directory: ExportDirectory, plan: Plan) -> None:
        self._session, self._directory, self._plan, self._facts = session, directory, plan, plan.facts
        self._known = deepcopy(plan.facts.history)

    def run(self, foreign_archives: list[str]) -> list[str]:
        """Returns what did not come back."""
        topics, facts = self._plan.open_topics, self._facts
        create_history(self._session, min(facts.replicas or 3, facts.target.brokers))
        self._note(Entry(has_store=facts.archives is not None, foreign_archives=foreign_archives))
        self._create([each for each in topics if not facts.claim_of(each.name)])
        self._restore([each for each in topics if each.archive])
        self._replay([each for each in topics if each.records])
        advanced = self._place_groups()
        losses = [*losses_of(self._plan), *(f"group {name}: offsets that a client has advanced" for name in advanced)]
        # This large entry precedes the quotas, which apply to the import too.
        self._note(Entry(losses=losses), self._plan.parts)
        say("setting the group settings, quotas and ACLs")
        self._session.retry(lambda _: writing.configure_groups(self._session.client, self._plan.groups))
        self._session.retry(lambda _: writing.set_quotas(self._session.client, self._plan.quotas))
        refused = self._session.retry(lambda _: self._create_acls())
        try:
            self._note(Entry(is_finished=True, losses=losses + refused if refused else None))
        except DeniedError:
            warn("the imported ACLs keep this user from noting the success; repeat the command as a super user")
        return losses + refused

    def _note(self, entry: Entry, parts: Collection[str] | None = None) -> None:
        append_entry(self._session, self._facts.export.identity, entry, parts)
        self._known.add(entry, parts)

    def _refuse(self, conflicts: Iterable[str]) -> None:
        if found := list(conflicts):
            stored = read_history(self._session)[self._facts.export.identity]
            if (stored.topics, set(stored.groups)) != (self._known.topics, set(self._known.groups)):
                raise CommandError("another run of this import has overtaken this one; let it end")
            refuse(found)

    def _create(self, topics: Sequence[TopicPlan]) -> None:
        """A topic may exist already, from a killed run or from a client that has asked for it."""
        if not topics:
            return
        session, names = self._session, [each.name for each in topics]
        say(f"creating {count_text(len(topics), 'topic')}")
        with Progress("creating", len(topics), has_bar=True, amount_text="{:,} topics".format) as progress:
            for chunk in chunks(topics):
                for some in chunks(chunk, PARTITIONS_PER_REQUEST // max(len(each.partitions) for each in chunk) or 1):
                    session.retry(writing.create_missing, [each.new_topic for each in some])
                    progress.advance(len(some))
        self._refuse(topic_conflicts(self._plan, session.retry(read_topics, names)))
        writing.replace_settings(session, {each.name: each.initial_settings for each in topics})
        # A client may have written before the settings took effect.
        self._refuse(topic_conflicts(self._plan, existing := session.retry(read_topics, names)))
        claims = {}
        for topic in topics:
            session.retry(writing.grow, topic.name, len(topic.partitions))
            session.retry(Survey.chosen, topic.name, [len(topic.partitions) - 1])
            ends = [each.end_offset for each in topic.partitions] if topic.archive else []
            claims[topic.name] = Claim(existing[topic.name].id, topic.archive_id, ends)
        self._note(Entry(topics=claims))

    def _restore(self, topics: Sequence[TopicPlan]) -> None:
        for index, topic in enumerate(topics, 1):
            assert topic.archive is not None
            say(f"restoring {topic.name} ({index} of {len(topics)})")
            restore = Restore(
                topic.archive.source, self._session.client, Wanted(settings=IMPORT_MARK), wait_s=self._session.wait_s
            )
            restore.fill(restore.read_manifests(len(topic.partitions)), topic.settings, should_warn=False)

    def _replay(self, topics: Sequence[TopicPlan]) -> None:
        if not topics:
            return
        # The first id in the history counts, even if another run has written it a moment ago.
        while (producer_id := read_history(self._session)[self._facts.export.identity].producer_id) is None:
            self._note(Entry(producer_id=self._session.retry(writing.new_producer_id)))
        for index, topic in enumerate(topics, 1):
            say(f"replaying {topic.name} ({index} of {len(topics)})")
            replay(self._session, self._directory, topic, self._facts.records[topic.name].compression, producer_id)
        writing.replace_settings(self._session, {each.name: each.settings for each in topics})

    def _place_groups(self) -> list[str]:
        """Returns the groups that a client has advanced since an earlier run. They keep those offsets."""
        if not (groups := self._plan.groups):
            return []
        say(f"setting the offsets of {count_text(len(groups), 'group')}")
        # The plan may be hours old by now.
        self._refuse(group_conflicts(self._plan, existing := self._session.retry(read_all_groups)))
        self._note(Entry(groups=list(groups)))
        bounds = self._session.retry(read_offsets, {topic for each in groups.values() for topic in each.offsets})
        progress = Progress("committing", len(groups), has_bar=True, amount_text="{:,} groups".format)
        advanced = []
        with progress, ThreadPoolExecutor(MAX_IDLE) as threads:
            results = threads.map(lambda name: self._place_group(name, existing.get(name), bounds), groups)
            for name, is_ahead in zip(groups, results, strict=True):
                advanced += [name] if is_ahead else []
                progress.advance(1)
        return advanced

    def _place_group(self, name: str, existing: Group | None, bounds: Mapping[str, list[Bounds]]) -> bool:
        """Sets the missing offsets. True if another one is ahead of the plan."""
        group, committed = self._plan.groups[name], (existing.committed if existing else None) or {}
        present = {key: offset for key, offset in committed.items() if not self._is_stale(key[0], offset)}
        commits = {(topic, each.partition): each for topic, own in group.offsets.items() for each in own}
        # Retention may already have raised a first offset.
        offsets = {key: bounds[key[0]][each.partition].within(each.offset) for key, each in commits.items()}
        missing = {key: offset for key, offset in offsets.items() if key not in present}
        if missing and group.is_share_group:
            self._session.retry(set_start_offsets, name, missing)
        elif missing:
            self._session.retry(commit_offsets, name, missing, {key: each.metadata for key, each in commits.items()})
        return any(present.get(key, 0) > offset for key, offset in offsets.items())

    def _is_stale(self, name: str, offset: int) -> bool:
        """True for an offset from the time when a topic that this run has filled was empty, or had its old records."""
        topic, facts = self._plan.topics.get(name), self._facts
        # A run lists its parts after it has set the offsets. From then on, a client may have advanced them.
        was_set = facts.claim_of(name) is not None and part("topic", name) in (facts.history.begun or ())
        return topic is not None and not topic.left and (offset == 0 or (facts.target.is_source and not was_set))

    def _create_acls(self) -> list[str]:
        """Denials come first. The cluster's own ACLs come last and at once, because they may lock this user out."""
        ordered = sorted(map(SavedAcl.parse, self._plan.acls), key=lambda acl: acl.permission is not Permission.DENY)
        last = [each for each in ordered if each.pattern.resource_type is ResourceType.CLUSTER]
        others = [each for each in ordered if each.pattern.resource_type is not ResourceType.CLUSTER]
        refused = []
        for chunk in filter(None, (*chunks(others, ACLS_PER_REQUEST), last)):
            for acl, result in zip(chunk, acls.create(self._session.client, chunk), strict=True):
                subject = f"the ACL for {acl.operation.label} by {acl.principal} on {acl.pattern.name}"
                if result.error_code in UNSUPPORTED and acl.permission is Permission.ALLOW:
                    refused.append(f"{subject}: {reason(result.error_code, result.error_message)}")
                elif result.error_code:
                    raise refusal(result.error_code, result.error_message, f"cannot create {subject}")
        return refused
