"""Keeps the group epoch and the target assignment up to date with the members' subscriptions and the topics.

- A heartbeat matches the pattern of its own member, with the rights of that member: against new topics at once, and
  against all topics after group.consumer.regex.refresh.interval.ms, because the permissions may have changed. It stops
  after a short time, and the next heartbeat continues.
- The metadata hash shows whether the subscribed topics have changed. It differs from Kafka's, which costs one group
  epoch when the coordinator changes between the two.
- A target assignment is computed at most once in group.consumer.assignment.interval.ms, so that many joins share one.
"""

import logging
from collections.abc import Callable
from zlib import crc32

from kstore.coordinator.group.consumer.assignors import ASSIGNORS, Candidate
from kstore.coordinator.group.consumer.changes import Changes
from kstore.coordinator.group.consumer.group import ConsumerGroup, MetadataHash, PatternCheck
from kstore.coordinator.group.consumer.member import NO_SUBSCRIPTION, NO_TARGET, Subscription, Target
from kstore.coordinator.group.consumer.records import WHOLE_GROUP, GroupEpoch, Matches, TargetEpoch
from kstore.coordinator.group.results import CONSUMER
from kstore.coordinator.group.topics import Topics
from kstore.coordinator.patterns import match_some

logger = logging.getLogger(__name__)


def update_subscription(changes: Changes, member_id: str, new: Subscription) -> bool:
    """Stores the subscription of a new or known member. True if it has other topics or another pattern."""
    group = changes.group
    old = group.subscriptions.get(member_id)
    if new == old:
        return False
    shared = group.shared(new.topics)
    changes.put(group.subscriptions, member_id, new if shared is new.topics else new._replace(topics=shared))
    forget_unused_patterns(changes)
    old = old or NO_SUBSCRIPTION
    return (new.topics, new.pattern) != (old.topics, old.pattern)


def forget_unused_patterns(changes: Changes) -> None:
    group = changes.group
    for pattern in sorted(group.matches.keys() - group.patterns.keys()) if group.matches else ():
        changes.put(group.matches, pattern, None)
        group.pattern_checks.pop(pattern, None)


def match_pattern(changes: Changes, pattern: str, topics: Topics, may_describe: Callable[[str], bool]) -> bool:
    """Finds the topics of a pattern, if they may have changed. True if they have."""
    group, context = changes.group, changes.context
    check, known = group.pattern_checks.get(pattern), group.matches.get(pattern)
    if check is None or (not check.untested and context.monotonic_ms >= check.next_refresh_ms):
        next_refresh_ms = context.monotonic_ms + context.config.pattern_refresh_interval_ms
        check = PatternCheck(topics, list(topics.by_name), next_refresh_ms)
    elif check.topics is not topics:
        new = topics.by_name.keys() - check.topics.by_name.keys()
        check = check._replace(topics=topics, untested=[*check.untested, *new])
    elif not check.untested:
        return False
    group.pattern_checks[pattern] = check
    results = dict.fromkeys(() if known is None else known.topics, True)
    results |= {name: is_match and may_describe(name) for name, is_match in match_some(pattern, check.untested).items()}
    found = frozenset(name for name, is_match in results.items() if is_match and name in topics.by_name)
    if known is not None and known.topics == found:
        return False
    changes.put(group.matches, pattern, Matches(found, context.wall_ms))
    return True


def metadata_hash(group: ConsumerGroup, topics: Topics) -> int:
    """The number of subscribed partitions, and below it 32 bits of a checksum of their topics."""
    names = group.subscribed_topics
    known = group.last_hash
    if known is None or known.topics is not topics or (known.names is not names and known.names != names):
        subscribed = sorted(topics.existing(names))
        checksum = crc32(b"".join(topic.id + topic.partition_count.to_bytes(4) for topic in subscribed))
        value = sum(topic.partition_count for topic in subscribed) << 32 | checksum
        known = group.last_hash = MetadataHash(topics, names, value)
    return known.value


def has_other_topics(group: ConsumerGroup, topics: Topics) -> bool:
    """True if a subscribed topic was created, deleted or got more partitions since the group epoch began."""
    if group.hashed_topics is not topics and metadata_hash(group, topics) == group.group_epoch.metadata_hash:
        group.hashed_topics = topics
    return group.hashed_topics is not topics


def begin_epoch(changes: Changes, topics: Topics) -> None:
    group = changes.group
    changes.put(group.group_epochs, WHOLE_GROUP, GroupEpoch(group.epoch + 1, metadata_hash(group, topics)))
    group.hashed_topics = topics
    changes.context.state.consumer_rebalances += group.TYPE == CONSUMER


def set_empty_target(changes: Changes) -> None:
    """An empty group needs no assignor. Its target has no time, so the next member gets its partitions at once."""
    changes.put(changes.group.target_epochs, WHOLE_GROUP, TargetEpoch(changes.group.epoch, 0))


def update_targets(
    changes: Changes, topics: Topics, assign: Callable[[list[Candidate], Topics], dict[str, Target]] | None = None
) -> None:
    """Computes the target assignment of the group epoch, unless it exists or the last one is too young."""
    group, context = changes.group, changes.context
    if group.target_epoch.epoch >= group.epoch:
        return
    age_ms = context.wall_ms - group.target_epoch.timestamp_ms
    # A negative age comes from a clock that was set back. Classic members ask only when they join, and must not wait.
    is_young = 0 <= age_ms < context.state.metadata.timing(group).assignment_interval_ms
    if is_young and not group.has_only_classic_members:
        return
    assignor = group.preferred_assignor(context.config.assignors)
    for member_id, target in (assign or ASSIGNORS[assignor])(_candidates(group), topics).items():
        if target != group.targets.get(member_id):
            changes.put(group.targets, member_id, target)
    changes.put(group.target_epochs, WHOLE_GROUP, TargetEpoch(group.epoch, context.wall_ms))
    logger.info("%s: new target assignment, assignor=%s", group, assignor)


def _candidates(group: ConsumerGroup) -> list[Candidate]:
    topics_of: dict[tuple[frozenset[str], str], frozenset[str]] = {}
    candidates = []
    for member_id, subscription in group.subscriptions.items():
        key = subscription.topics, subscription.pattern
        if key not in topics_of:
            topics_of[key] = group.topics_of(subscription)
        previous = group.targets.get(member_id, NO_TARGET)
        candidates.append(Candidate(member_id, subscription.instance_id, topics_of[key], previous))
    return candidates
