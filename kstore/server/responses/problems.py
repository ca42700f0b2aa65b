"""The problems of this broker that need an operator's eye. They come from memory, so a hung disk does not delay
them."""

from collections.abc import Iterable, Iterator

from kstore.common.steps import Steps
from kstore.common.units import size_text
from kstore.coordinator.share_state.state import Range, ShareKey
from kstore.log.dirs.kept_space import kept_space
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.health import State
from kstore.model import TopicPartition
from kstore.protocol.messages.describe_cluster import DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind
from kstore.replica.partition import Partition
from kstore.server.context import Context
from kstore.server.filling_disks import filling_disks

Problem = DescribeClusterResponse.BrokerProblem

MAX_OF_A_KIND = 20
# A transaction is late this long after transaction.max.timeout.ms (KIP-664).
LATE_AFTER_MS = 5 * 60 * 1000
# A repair is listed for this long.
REPAIRS_SHOWN_MS = 24 * 3_600_000


def find_problems(context: Context) -> Steps[list[Problem]]:
    """The first of each kind. The last of them has the number of further ones."""
    found: dict[str, list[Problem]] = {}

    def add(problems: Iterable[Problem]) -> None:
        for problem in problems:
            found.setdefault(problem.kind, []).append(problem)

    add(_of_disks(context))
    add(_of_contacts(context))
    add(_of_backup(context))
    for each in (context.groups, context.transactions, context.shares):
        if reason := each.creation_problem():
            add([Problem(kind=ProblemKind.MISSING_INTERNAL_TOPIC, since_ms=-1, topic=each.topic.name, detail=reason)])
    for sentence in context.certificates.describe().values() if context.certificates else ():
        add([Problem(kind=ProblemKind.EXPIRING_CERTIFICATE, since_ms=-1, detail=sentence[:500])])
    for topic, reason in context.backend.waiting_deletions().items():
        add([Problem(kind=ProblemKind.WAITING_DELETION, since_ms=-1, topic=topic, detail=reason)])
    for log in list(context.replicas.logs.cleaner.in_repair):
        add(_of_damage(context, log))
        yield
    add(_of_repairs(context))
    add(_of_filling_disks(context))
    add(_of_share_groups(context))
    for runner in list(context.shares.loaded_runners()):
        for key, failing in runner.shard.failing_records():
            add(_of_failing_records(context, key, failing))
            yield
    with_one_copy: dict[str, str] = {}
    can_have_copies = len(context.backend.live_brokers) > 1
    for partition in context.replicas.visit():
        if partition.leader is not None and partition.log.producer_state.ongoing:
            add(hanging_transactions(context, partition.log))
        add(_late_deletions(context, partition.log))
        if can_have_copies and (reason := _reason_for_one_copy(partition)):
            with_one_copy[partition.topic_partition.topic] = reason
        yield
    add(Problem(kind=ProblemKind.ONE_COPY, since_ms=-1, topic=name, detail=why) for name, why in with_one_copy.items())
    if context.tiering is not None:
        from kstore.server.remote.figures import problems_of

        for archive in context.tiering.archives:
            add(problems_of(archive))
            yield
    for problems in found.values():
        problems.sort(key=lambda each: (not each.is_unreadable, each.since_ms, each.topic, each.partition))
        problems[:MAX_OF_A_KIND][-1].left_out = max(0, len(problems) - MAX_OF_A_KIND)
    return [each for problems in found.values() for each in problems[:MAX_OF_A_KIND]]


def _in_log(kind: ProblemKind, log: PartitionLog, since_ms: int, detail: str = "") -> Problem:
    topic, index = log.topic_partition
    return Problem(kind=kind, since_ms=since_ms, log_dir=log.log_dir.path, topic=topic, partition=index, detail=detail)


def _of_contacts(context: Context) -> Iterator[Problem]:
    controller = None if context.backend.hears_controller else Problem(kind=ProblemKind.NO_CONTROLLER, since_ms=-1)
    for lost in context.backend.lost_contacts():
        since_ms, detail = context.clock.now_ms() - int(1000 * lost.duration_s), str(lost)[:500]
        if lost.broker_id is None:
            controller = Problem(kind=ProblemKind.NO_CONTROLLER, since_ms=since_ms, detail=detail)
        else:
            yield Problem(kind=ProblemKind.NO_CONTACT, since_ms=since_ms, detail=detail)
    if (session := context.backend.status().zookeeper_session) is not None and not session.is_connected:
        yield Problem(kind=ProblemKind.NO_ZOOKEEPER, since_ms=-1)
    elif controller is not None:
        yield controller


def _of_backup(context: Context) -> Iterator[Problem]:
    if (backup := context.backup) is None:
        return
    if backup.replacement is not None:
        yield Problem(kind=ProblemKind.REPLACED_BROKER, since_ms=-1, detail=backup.address)
    elif (reason := backup.problem) is not None:
        since_ms = context.clock.now_ms() - round(1000 * backup.age_s)
        yield Problem(kind=ProblemKind.LATE_BACKUP, since_ms=since_ms, detail=reason[:1000])


def _of_disks(context: Context) -> Iterator[Problem]:
    now_ms, damage = context.clock.now_ms(), context.damage
    for log_dir in context.replicas.logs.dirs:
        path, disk = log_dir.path, context.hung_disks.disks.get(log_dir.path)
        if log_dir.failure is not None:
            since_ms = damage.failed_ms.get(path, now_ms)
            yield Problem(kind=ProblemKind.FAILED_DISK, since_ms=since_ms, log_dir=path, detail=log_dir.failure[:500])
            continue
        if disk is not None and disk.is_stalled:
            detail = "" if disk.is_slow else "it responds again, and is on probation"
            yield Problem(kind=ProblemKind.HUNG_DISK, since_ms=now_ms - disk.stalled_ms, log_dir=path, detail=detail)
        if log_dir.space.is_full:
            since_ms = damage.full_ms.get(path, now_ms)
            detail = "; ".join(map(str, kept_space(context.replicas.logs.logs_in(log_dir))))
            yield Problem(kind=ProblemKind.FULL_DISK, since_ms=since_ms, log_dir=path, detail=detail)


def _of_filling_disks(context: Context) -> Iterator[Problem]:
    for disk in filling_disks(context.replicas.logs):
        detail = f"{disk.used_ratio:.0%} used, {size_text(disk.available_bytes)} free"
        if disk.topics:
            named = ", ".join(f"{topic} ({size_text(size)})" for topic, size in disk.topics)
            detail += f"; the largest topics without a limit: {named}"
        yield Problem(kind=ProblemKind.FILLING_DISK, since_ms=-1, log_dir=disk.path, detail=detail)


def _of_share_groups(context: Context) -> Iterator[Problem]:
    sessions = context.shares.started_sessions
    for group in sessions.groups.values() if sessions else ():
        for share in group.partitions.values():
            if (held := share.hold_up()) is not None:
                yield _held_record(group.group_id, *share.partition.topic_partition, *held)


def _of_failing_records(context: Context, key: ShareKey, failing: list[Range]) -> Iterator[Problem]:
    """The share coordinator reports these, because a leader forgets a group that has no members."""
    if (topic := context.topics.name_of(key.topic_id)) is None:
        return
    # The state learns of deleted records only from a member's next fetch.
    stored = context.replicas.logs.logs.get(TopicPartition(topic, key.partition))
    start = 0 if stored is None else stored.log_start_offset
    if failing := [each for each in failing if each.last_offset >= start]:
        count = sum(each.last_offset + 1 - max(each.first_offset, start) for each in failing)
        reason = f"it has been delivered {failing[0].delivery_count} times"
        reason += f", and is the first of {count} such records" if count > 1 else ""
        yield _held_record(key.group_id, topic, key.partition, max(failing[0].first_offset, start), reason)


def _held_record(group_id: str, topic: str, index: int, offset: int, reason: str) -> Problem:
    detail = f"share group {group_id!r:.200}: {reason:.500}"
    problem = Problem(kind=ProblemKind.HELD_SHARE_GROUP, since_ms=-1, topic=topic, partition=index, detail=detail)
    problem.first_offset, problem.end_offset = offset, offset + 1
    return problem


def _reason_for_one_copy(partition: Partition) -> str | None:
    """A partition with two replicas is left out, because it would refuse writes during each restart otherwise."""
    if partition.leader is None:
        return None
    if partition.replica_count == 1:
        return "it has one replica"
    if partition.replica_count > 2 and partition.log.config.min_insync_replicas == 1:
        return "it has min.insync.replicas=1"
    return None


def _of_damage(context: Context, log: PartitionLog) -> Iterator[Problem]:
    """Consumers read from the leader, so the damage of a follower hides nothing unless the leader has it too."""
    partition = context.replicas.partitions.get(log.topic_partition)
    is_leader = partition is not None and partition.leader is not None
    delay = context.damage.delays.get(log.topic_partition, "")[:500]
    for segment in log.segments:
        health = segment.health
        if health.findings is None:
            continue
        ranges = health.open_ranges(log.log_start_offset)
        if delay and health.state(log.log_start_offset) is State.IN_DOUBT and health.findings.missing_end is not None:
            ranges.append(health.findings.missing_end)
        for damaged in ranges:
            if damaged.is_final:
                problem = _in_log(ProblemKind.LOST_RECORDS, log, health.found_ms)
            else:
                problem = _in_log(ProblemKind.DAMAGED_RECORDS, log, health.found_ms, delay)
            problem.first_offset, problem.end_offset = (
                max(damaged.first_offset, log.log_start_offset),
                damaged.end_offset,
            )
            problem.is_unreadable = damaged.is_final or is_leader
            yield problem


def _of_repairs(context: Context) -> Iterator[Problem]:
    for each in context.damage.last_repairs:
        log = context.replicas.logs.logs.get(each.topic_partition)
        if log is not None and each.time_ms > context.clock.now_ms() - REPAIRS_SHOWN_MS:
            problem = _in_log(ProblemKind.REPAIRED_RECORDS, log, each.time_ms)
            problem.first_offset, problem.end_offset = each.first_offset, each.end_offset
            yield problem


def hanging_transactions(context: Context, log: PartitionLog) -> Iterator[Problem]:
    state = log.producer_state
    latest_ms = context.clock.now_ms() - context.config.transaction_max_timeout_ms - LATE_AFTER_MS
    for txn in state.ongoing.values():
        if 0 < (written_ms := state.producers[txn.producer_id].last_timestamp) < latest_ms:
            problem = _in_log(ProblemKind.HANGING_TRANSACTION, log, written_ms, f"producer {txn.producer_id}")
            problem.first_offset, problem.end_offset = log.last_stable_offset, log.high_watermark
            yield problem


def late_from_ms(context: Context, log: PartitionLog, deadline_ms: int) -> int:
    """Adds the intervals of the checks to a deadline (section 7 of docs/reference/promises.md).

    They count only while this broker has the log, because it could delete nothing before.
    """
    interval_ms = context.config.log_retention_check_interval_ms
    first_check_ms = log.opened_ms + max(interval_ms, context.replicas.logs.first_retention_ms)
    return max(deadline_ms + interval_ms, first_check_ms) + context.config.log_cleaner_backoff_ms


def _late_deletions(context: Context, log: PartitionLog) -> Iterator[Problem]:
    deadlines = context.replicas.logs.cleaner.deadlines(log)
    if (due_ms := late_from_ms(context, log, min(deadlines))) < context.clock.now_ms():
        name = deadlines._fields[deadlines.index(min(deadlines))]
        yield _in_log(ProblemKind.LATE_DELETION, log, due_ms, name.replace("_", " "))
