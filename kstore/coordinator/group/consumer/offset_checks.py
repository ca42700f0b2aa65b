"""Which members of a consumer group may commit and fetch offsets (ConsumerGroup.validateOffsetCommit).

The current epoch of a member may commit any partition. An older epoch may commit the partitions that the member has
held since then, because a commit can cross a heartbeat (KIP-1251). A commit does not renew the session.
"""

from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.coordinator.group.requests import CommitRequest
from kstore.coordinator.group.topics import Topics
from kstore.errors import IllegalGenerationError, StaleMemberEpochError, UnsupportedVersionError


def check_commit(group: ConsumerGroup, request: CommitRequest, topics: Topics) -> None:
    """Checks a commit that claims to come from a member. Raises KafkaError."""
    member_id, epoch = request.member_id, request.generation_id
    is_old_producer = request.producer is not None and not request.knows_group_errors
    has_generations = group.validate_member(member_id).classic is not None or is_old_producer
    if not has_generations and not request.supports_member_epoch:
        raise UnsupportedVersionError("a member of the consumer protocol needs version 9 of OffsetCommit")
    assignment = group.assignments[member_id]
    if epoch == assignment.epoch:
        return
    held = assignment.held
    for offset in request.offsets:
        topic = topics.by_name.get(offset.topic)
        since_epoch = None if topic is None else held.get((topic.id, offset.partition))
        if since_epoch is None or not since_epoch <= epoch < assignment.epoch:
            error = IllegalGenerationError if has_generations else StaleMemberEpochError
            raise error(f"member {member_id!r} is at epoch {assignment.epoch}, not {epoch}")


def check_fetch(group: ConsumerGroup, member_id: str | None, epoch: int) -> None:
    """A member must send its current epoch. Other clients send no member id. Raises KafkaError."""
    if member_id is None and epoch < 0:
        return
    is_classic = group.validate_member(member_id or "").classic is not None
    current = group.assignments[member_id or ""].epoch
    if epoch != current:
        error = IllegalGenerationError if is_classic else StaleMemberEpochError
        raise error(f"member {member_id!r} is at epoch {current}, not {epoch}")
