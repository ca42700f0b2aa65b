"""Lets one deadline pass at a time. The broker's own code for that deadline runs, and no clock moves.

A clock that moved by seven days would also expire every live member, and every record that a client writes later.
"""

from functools import partial
from operator import methodcaller
from typing import TYPE_CHECKING

from kstore.model import LONG_MAX, TopicPartition
from kstore.testing.child.forwarding import Forwarding, forwarded
from kstore.testing.coordinators import (
    committed_offsets,
    decide_while_stable,
    group_ids,
    group_shard,
    transaction_shard,
)
from kstore.testing.topics import wait_for_followers
from kstore.testing.waiting import CLIENT_TIMEOUT_S, poll, wait_for

if TYPE_CHECKING:
    from kstore.coordinator.group.results import Decision
    from kstore.coordinator.group.shard import GroupShard
    from kstore.testing.node import Node
    from kstore.testing.nodes import Nodes


class Expiry(Forwarding):
    """Makes a timeout expire now, so that a test need not wait for it. Use it through the attribute `time` of a broker
    or a cluster.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes

    @forwarded
    def pass_retention(self, topic: str, *, seconds: float | None = None) -> int:
        """Deletes the segments that retention would delete `seconds` from now. By default, it acts as if the topic's
        `retention.ms` had passed.

        Returns the number of deleted offsets.
        """
        partitions = self._nodes.topic(topic).partitions
        return sum(self._pass_retention(TopicPartition(topic, index), seconds) for index in partitions)

    def _pass_retention(self, key: TopicPartition, seconds: float | None) -> int:
        node, replica = self._nodes.leader(key)
        log, config = replica.log, replica.log.config
        if not config.delete or max(config.retention_ms, config.retention_bytes) < 0:
            raise ValueError(f"topic {key.topic!r} has no retention: see its cleanup.policy and retention.ms")
        wait_for_followers(replica)
        passed_ms = config.retention_ms + 1 if seconds is None else round(seconds * 1000)
        if replica.archive is not None:
            self._nodes.settle()
        before = replica.start_offset
        if replica.archive is not None:
            from kstore.testing.archives import TieredPartition

            TieredPartition(node, replica.archive).apply_retention(node.host.clock.now_ms() + passed_ms)

        def delete() -> bool:
            if log in node.context.replicas.logs.cleaner.in_progress:
                return False
            log.delete_old_segments(node.host.clock.now_ms() + passed_ms)
            node.context.effects.fetches.activate(key)  # tells the followers of the new log start
            return True

        wait_for(f"the cleaning of {key} to end", lambda: node.host.call_locked(delete))
        replicas = [each.context.replicas.partitions.get(key) for each in self._nodes.running]
        wait_for(
            f"the followers of {key} to delete the records",
            lambda: all(each.log.log_start_offset >= log.log_start_offset for each in replicas if each is not None),
        )
        return replica.start_offset - before

    @forwarded
    def expire_member(self, group: str, member: str | None = None, *, timeout_s: float = CLIENT_TIMEOUT_S) -> str:
        """Waits until the group is stable, makes the session of one member expire, and returns its member id.

        `member` is a client id, a group instance id or a member id. You can leave it out if the group has only one
        member.
        """
        named: list[str] = []

        def expire(shard: GroupShard, monotonic_ms: int) -> Decision:
            members = shard.describe_group(group).members
            for each in members:
                if member in (None, each.client_id, each.group_instance_id, each.member_id):
                    named.append(each.member_id)
            if len(named) != 1:
                known = [each.member_id for each in members]
                raise ValueError(f"member={member!r} matches {len(named)} of the members of group {group!r}: {known}")
            return shard.expire_member(group, named[0], monotonic_ms)

        decide_while_stable(self._nodes, group, timeout_s, expire)
        return named[0]

    @forwarded
    def expire_offsets(self, group: str) -> int:
        """Deletes the offsets that would expire after `offsets.retention.minutes`, and returns their number."""
        before = committed_offsets(self._nodes, group)
        if not before:
            raise AssertionError(f"group {group!r} has no committed offsets")
        group_shard(self._nodes, group).decide(lambda shard, monotonic_ms: shard.expire_offsets(group, monotonic_ms))
        expired = before.keys() - committed_offsets(self._nodes, group).keys()
        if not expired:
            raise AssertionError(f"no offset of group {group!r} expires while its members subscribe to the topics")
        return len(expired)

    @forwarded
    def expire_locks(self, group: str, *, timeout_s: float = CLIENT_TIMEOUT_S) -> int:
        """Waits until members of a share group hold records, and then makes all their locks expire. Returns the number
        of expired locks.
        """

        def expire_on(node: Node) -> int:
            local = node.context.shares.sessions.groups.get(group)
            return sum(share.expire(LONG_MAX) for share in list(local.partitions.values())) if local else 0

        def expire() -> int | None:
            return sum(node.host.call_locked(partial(expire_on, node)) for node in self._nodes.running) or None

        count = poll(self._nodes.until_reset(expire), timeout_s)
        if count is None:
            raise AssertionError(f"no member of share group {group!r} holds a record after {timeout_s:g} s")
        return count

    @forwarded
    def time_out_transaction(self, transactional_id: str, *, timeout_s: float = CLIENT_TIMEOUT_S) -> None:
        """Waits until a transaction is open, and makes it time out. Returns once its abort markers are written."""
        access = transaction_shard(self._nodes, transactional_id)

        def time_out() -> bool:
            return access.has_coordinator and access.decide(
                lambda shard, monotonic_ms: shard.time_out(transactional_id, monotonic_ms),
                only_if=lambda shard: shard.can_time_out(transactional_id),
            )

        wait_for(f"an open transaction of {transactional_id!r}", self._nodes.until_reset(time_out), timeout_s)
        self._nodes.wait_for_markers()


def expire_all_members(nodes: Nodes) -> None:
    for group in group_ids(nodes):
        for member in group_shard(nodes, group).ask(methodcaller("describe_group", group)).members:
            _expire_member(nodes, group, member.member_id)


def _expire_member(nodes: Nodes, group: str, member_id: str) -> None:
    group_shard(nodes, group).decide(lambda shard, monotonic_ms: shard.expire_member(group, member_id, monotonic_ms))
