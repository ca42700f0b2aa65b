"""Share sessions, and the partitions of their groups on this broker (SharePartitionManager.java).

- A session belongs to a group and a member id. Only `silent_members` asks the group coordinator about them.
- Epoch 0 opens a session, each request adds 1, and -1 closes it. A session that replaces another one keeps its locks.
- A session ends with the connection that opened it, and its records are released at once.
- A group's partitions are forgotten when its last session has ended and their changes are written.
"""

from itertools import count
from typing import TYPE_CHECKING, Protocol

from kstore.cluster.image import DEAD_LETTERS_LEVEL, GROUP_RESOURCE
from kstore.coordinator.group.topics import PartitionId
from kstore.coordinator.share_state.state import ShareKey
from kstore.errors import (
    InvalidShareSessionEpochError,
    KafkaStorageError,
    NotLeaderOrFollowerError,
    ShareSessionLimitReachedError,
    ShareSessionNotFoundError,
)
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.connections.connection import Connection
from kstore.server.groups.group_configs import DEAD_LETTER_TOPIC, ShareSettings, share_settings
from kstore.server.shares.counters import ShareCounters
from kstore.server.shares.fresh_configs import FreshConfigs
from kstore.server.shares.share_partition import SharePartition
from kstore.server.shares.state_client import StateClient

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

OPENING_EPOCH, CLOSING_EPOCH = 0, -1
LAST_EPOCH = 2**31 - 1


class WaitingFetch(Protocol):
    def on_new_data(self, topic_partition: TopicPartition) -> None: ...
    def give_up(self) -> None: ...


class ShareSession:
    def __init__(self, group: LocalGroup, member_id: str, owner: int, connection: Connection) -> None:
        self.group = group
        self.member_id = member_id
        self.owner = owner  # of its locks
        self.connection = connection
        self.next_epoch = 1
        self.last_request_ms = group.client.context.clock.monotonic_ms()
        self._turns = 0
        self._poison: PartitionId | None = None
        self._is_extra_turn = False
        self.is_closed = False
        # Partition -> True if the next response has to name it, because it is new or had an error.
        self.partitions: dict[PartitionId, bool] = {}

    def next_order(self) -> list[PartitionId]:
        """The partitions for one fetch. They take turns at the front, so that none has to wait for the others."""
        keys, poison, self._poison = list(self.partitions), self._poison, None
        if poison is not None and poison in self.partitions:
            first, self._is_extra_turn = keys.index(poison), True
        else:
            first, self._is_extra_turn = self._turns % len(keys), False
            self._turns += 1
        return keys[first:] + keys[:first]

    def on_poison_left_out(self, key: PartitionId) -> None:
        """Its records need a response to themselves, so it gets an extra turn at the front."""
        if self._poison is None and not self._is_extra_turn:
            self._poison = key

    @property
    def has_locks(self) -> bool:
        return any(self.owner in share.window.owners() for share in self.group.partitions.values())

    def end_wait(self) -> None:
        if fetch := self.group.waiting.get(self):
            fetch.give_up()


class LocalGroup:
    """The sessions and partitions of one group."""

    def __init__(self, owner: Sessions, group_id: str) -> None:
        self.group_id = group_id
        self.client, self.configs, self.counters = owner.client, owner.configs, owner.counters
        self.sessions: dict[str, ShareSession] = {}
        self.partitions: dict[PartitionId, SharePartition] = {}
        self.waiting: dict[ShareSession, WaitingFetch] = {}  # the longest waiting first
        self._owner = owner
        self.settings = self._read_settings()

    def update_settings(self) -> ShareSettings:
        """Takes the settings from the present image, and passes a change on to the partitions."""
        context = self.client.context
        if context.topics.image is not self._image or context.config is not self._config:
            before, self.settings = self.settings, self._read_settings()
            if self.settings != before:
                for share in self.partitions.values():
                    share.configure()
        return self.settings

    def _read_settings(self) -> ShareSettings:
        context = self.client.context
        self._image, self._config = context.topics.image, context.config
        configs = self._image.configs.get((GROUP_RESOURCE, self.group_id), {})
        if context.backend.share_version < DEAD_LETTERS_LEVEL:
            configs = {**configs, DEAD_LETTER_TOPIC: ""}
        return share_settings(configs, self._config)

    def led_partition(self, topic: str, key: PartitionId) -> Partition:
        """Raises KafkaError."""
        topic_id, index = key
        partition = self.client.context.replicas.get(topic, index)
        partition.require_leader(partition.leader_epoch)
        if partition.log.topic_id != topic_id or partition.awaits_epoch or self.client.is_stopping:
            raise NotLeaderOrFollowerError(f"{partition.topic_partition} is not served here now")
        return partition

    def load(self, topic: str, key: PartitionId) -> SharePartition:
        """The partition under its present leader, which may still be loading. Raises KafkaError."""
        if (old := self.partitions.get(key)) and not old.is_current:
            old.end()
        if key not in self.partitions:
            partition = self.led_partition(topic, key)
            if partition.archive is not None and partition.archive.holds_clients:
                # The state of the group would be cut to a log end that is about to rise (rule wait-briefly).
                raise KafkaStorageError(f"{partition.topic_partition} waits for its manifest in remote storage")
            self.partitions[key] = SharePartition(self, ShareKey(self.group_id, *key), partition)
        return self.partitions[key]

    def on_change(self, share: SharePartition) -> None:
        key = share.partition_id
        if not self.sessions and not share.is_busy:
            share.end()
        if share.error is not None and self.partitions.get(key) is share:
            del self.partitions[key]
            self.forget_if_unused()
        for fetch in list(self.waiting.values()):
            if share.error is None and not share.has_records():
                break
            fetch.on_new_data(share.partition.topic_partition)

    def forget_if_unused(self) -> None:
        if not self.sessions and not self.partitions and self._owner.groups.get(self.group_id) is self:
            del self._owner.groups[self.group_id]


class Sessions:
    def __init__(self, context: CoreContext, client: StateClient) -> None:
        self.client = client
        self.configs = FreshConfigs(client)
        self.counters = ShareCounters()
        self.groups: dict[str, LocalGroup] = {}
        self.count = 0
        self._context = context
        self._by_connection: dict[Connection, dict[ShareSession, None]] = {}
        self._owners = count(1)

    def open(self, group_id: str, member_id: str, connection: Connection) -> ShareSession:
        """Raises ShareSessionLimitReachedError."""
        group = self.groups.get(group_id) or LocalGroup(self, group_id)
        old, limit = group.sessions.get(member_id), self._context.config.group_share_max_share_sessions
        if old is not None:
            self._remove(old)
        elif self.count >= limit:
            raise ShareSessionLimitReachedError(f"the broker has {limit} sessions (group.share.max.share.sessions)")
        session = ShareSession(group, member_id, next(self._owners) if old is None else old.owner, connection)
        self.groups[group_id], group.sessions[member_id] = group, session
        self._by_connection.setdefault(connection, {})[session] = None
        self.count += 1
        return session

    def resume(self, group_id: str, member_id: str, epoch: int) -> ShareSession:
        """The session of a request that does not open one. Raises KafkaError."""
        if epoch == OPENING_EPOCH:
            raise InvalidShareSessionEpochError("only ShareFetch opens a session")
        group = self.groups.get(group_id)
        session = None if group is None else group.sessions.get(member_id)
        if session is None:
            raise ShareSessionNotFoundError(f"member {member_id!r} has no session on this broker")
        if epoch not in (CLOSING_EPOCH, session.next_epoch):
            raise InvalidShareSessionEpochError(f"the session expects epoch {session.next_epoch}, not {epoch}")
        session.next_epoch = session.next_epoch % LAST_EPOCH + 1
        session.last_request_ms = self._context.clock.monotonic_ms()
        return session

    def close(self, session: ShareSession) -> None:
        if session.is_closed:
            return
        self._remove(session)
        group = session.group
        for share in list(group.partitions.values()):
            share.release(session.owner)
            group.on_change(share)
        group.forget_if_unused()

    def _remove(self, session: ShareSession) -> None:
        session.is_closed = True
        self.count -= 1
        of_connection = self._by_connection[session.connection]
        del session.group.sessions[session.member_id], of_connection[session]
        if not of_connection:
            del self._by_connection[session.connection]
        session.end_wait()

    def has_locks_on(self, connection: Connection) -> bool:
        return any(session.has_locks for session in self._by_connection.get(connection, ()))

    def on_connection_closed(self, connection: Connection) -> None:
        # Not at once, because a connection may close while a partition sends a response.
        for session in self._by_connection.get(connection, ()):
            self._context.loop.call_soon(self.close, session)

    def stop(self) -> None:
        for share in [share for group in self.groups.values() for share in group.partitions.values()]:
            share.end()
