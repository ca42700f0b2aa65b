"""Releases the records of members whose machines have fallen silent, so that their connections stay open.

A worker in a long job sends nothing to the leader either, but it still sends heartbeats to the group coordinator. So
the leader asks the coordinator whose sessions have timed out. A member that has left keeps its locks: a client leaves
after its max.poll.interval.ms, and may still finish the job. Kafka's coordinator names nobody, so the locks expire.
"""

import logging
from collections.abc import Container

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BrokerUnreachableError, GroupIdNotFoundError, KafkaError, error_of
from kstore.errors.names import error_name
from kstore.model import TopicPartition
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from kstore.server.groups.group_coordinator import GroupCoordinator
from kstore.server.shares.sessions import LocalGroup, Sessions, ShareSession

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

CHECK_INTERVAL_S = 3
DESCRIBE_VERSION = 1


class SilentMembers:
    def __init__(self, sessions: Sessions, groups: GroupCoordinator) -> None:
        self._sessions = sessions
        self._groups = groups
        self._context = sessions.client.context
        self._asked: set[LocalGroup] = set()

    def check_later(self) -> None:
        self._context.loop.call_later(CHECK_INTERVAL_S, self._check)

    def _check(self) -> None:
        if self._sessions.client.is_stopping:
            return
        self.check_later()
        for group in list(self._sessions.groups.values()):
            if group not in self._asked and self._silent_in(group):
                self._asked.add(group)
                self._context.start_task(self._release(group))

    def _silent_in(self, group: LocalGroup) -> list[ShareSession]:
        if not (silence_ms := group.settings.silence_ms):
            return []
        since_ms = self._context.clock.monotonic_ms() - silence_ms
        return [each for each in group.sessions.values() if each.last_request_ms <= since_ms and each.has_locks]

    async def _release(self, group: LocalGroup) -> None:
        try:
            expired = await self._expired_members(group.group_id)
        except GroupIdNotFoundError:
            return
        except (KafkaError, BrokerUnreachableError) as error:
            message = "share group %r: its coordinator is not available, so silent members keep their locks: %s"
            rarely.log(group.group_id, logging.WARNING, message, group.group_id, error)
            return
        finally:
            self._asked.discard(group)
        for session in self._silent_in(group):
            if session.member_id in expired:
                message = "share group %r: releasing the records of %r, whose session has timed out"
                log.warning(message, group.group_id, session.member_id)
                self._sessions.close(session)

    async def _expired_members(self, group_id: str) -> Container[str]:
        """Raises KafkaError, BrokerUnreachableError."""
        others, groups = self._sessions.client.others, self._groups
        key = TopicPartition(groups.topic.name, groups.partition_for(group_id))
        if others is None or (coordinator := others.leader_of(key)) == self._context.node_id:
            return groups.runner_for(group_id).shard.share_group(group_id).expired_members
        request = ShareGroupDescribeRequest(group_ids=[group_id], include_expired_members=True)
        (found,) = (await others.ask(coordinator, request, DESCRIBE_VERSION)).groups
        if found.error_code:
            raise error_of(found.error_code, f"broker {coordinator} responds with {error_name(found.error_code)}")
        return found.expired_members
