"""The one interface to the place of the cluster's metadata. `app.py` chooses a back end at the start.

No other code asks which one it is. It asks whether there are other brokers, reads a flag of the dialect, or lets the
back end do the work.

Under KRaft controllers, requests that change metadata are forwarded before they reach a handler. So these methods only
raise NotControllerError there: `elect_leaders`, `reassign` and `reassignments`, the catalog's `change` and
`change_configs`, and `add`, `remove` and `change` of the registries.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import ExitStack
from typing import NamedTuple, Protocol

from kstore.cluster.access.rules import AccessRules
from kstore.cluster.image import DEAD_LETTERS_LEVEL, BrokerImage, ClusterImage, PartitionImage
from kstore.errors import KafkaError
from kstore.log.dirs.manager import IsStray, LogManager
from kstore.log.dirs.space_check import SpaceCheck
from kstore.model import NO_LEADER, TopicPartition
from kstore.server.access.registries import AclRegistry, UserRegistry
from kstore.server.apis import Apis
from kstore.server.connections.connection import Request
from kstore.server.metadata.contact import LostContact
from kstore.server.metadata.dialect import Dialect
from kstore.server.quotas.client_quotas import ClientQuotas
from kstore.server.quotas.registry import QuotaRegistry

type Dispatch = Callable[[Request], object]
# Applies the broker's part of a changed configuration.
type Reconfigure = Callable[[ClusterImage], None]
# An interval in milliseconds, and the task.
type Periodic = tuple[int, Callable[[], Awaitable[None]]]
# The error of each partition, or None.
type Results = Mapping[TopicPartition, KafkaError | None]
# The new replicas of each partition. None cancels its reassignment.
type Targets = Mapping[TopicPartition, tuple[int, ...] | None]


class Levels(NamedTuple):
    lowest: int
    highest: int


class Features(NamedTuple):
    """Features and their levels (KIP-584). A feature that is not finalized is at 0."""

    supported: Mapping[str, Levels] = {}
    finalized: Mapping[str, int] = {}
    epoch: int = 0  # rises with every change of a level


class Registries(NamedTuple):
    acls: AclRegistry | None  # None without an authorizer
    users: UserRegistry
    quotas: QuotaRegistry


class FollowerLag(NamedTuple):
    topic_partition: TopicPartition
    leader_id: int
    fetcher_number: int
    records: int


class SessionCounts(Protocol):
    @property
    def is_connected(self) -> bool: ...
    @property
    def connects(self) -> int: ...
    @property
    def disconnects(self) -> int: ...
    @property
    def expirations(self) -> int: ...


class Status(NamedTuple):
    """The figures of a back end for the metrics."""

    reassigning: Collection[TopicPartition] = ()
    lags: Iterable[FollowerLag] = ()  # can be iterated once, with pauses
    max_lag: int = 0
    failed_partitions: int = 0
    held_partitions: Mapping[int, int] = {}  # by the id of the broker that they wait for (rule all-have-it)
    zookeeper_session: SessionCounts | None = None
    controller_image: ClusterImage | None = None  # with ZooKeeper, where only the controller knows all reassignments
    metadata_offset: int | None = None  # under KRaft controllers
    reports_for_controller: bool = False  # one broker does, so that sums over the brokers are right


class MetadataBackend(ABC):
    """`App.start` calls the steps of the start in the order below, and `App.stop` those of the end."""

    dialect: Dialect
    has_other_brokers: bool
    # False if no controller keeps a list of replicas that it may elect from outside the ISR (KIP-966).
    may_have_eligible_replicas = True

    # --- start ---

    @abstractmethod
    async def open(self, logs: LogManager, undo: ExitStack) -> ClusterImage:
        """Finds the ids of the cluster and this broker, and returns the metadata that loading the logs needs.

        `undo` is closed if the start fails. Raises KstoreError, OSError.
        """

    @abstractmethod
    def attach(self, reconfigure: Reconfigure) -> None:
        """Sets `topics` and `producer_ids` of the context, and connects to its replicas and coordinators."""

    @abstractmethod
    async def load_registries(self, rules: AccessRules | None, quotas: ClientQuotas) -> Registries:
        """Fills `rules` and `quotas`, and keeps them up to date."""

    def guard(self, dispatch: Dispatch) -> Dispatch:
        """A dispatcher that may hold requests back."""
        return dispatch

    def stray_check(self) -> IsStray | None:
        """Finds the logs that belong to no partition of this broker."""
        return None

    async def load_logs(self, load: Callable[[], None]) -> None:
        load()

    @abstractmethod
    async def join(self, accept_connections: Callable[[], None]) -> None:
        """Registers, sets strays aside, and takes up the roles of this broker.

        The listeners are bound, and accept after `accept_connections`.
        """

    # --- end ---

    async def hand_over(self) -> None:  # noqa: B027
        """Passes the roles of this broker on to others, while its connections are open."""

    async def leave(self) -> None:  # noqa: B027
        """Leaves the cluster, before the logs are closed, so that the others need not wait for these disks."""

    def close(self) -> list[str]:
        """Closes the files of the metadata. Returns the errors."""
        return []

    # --- events of a running broker ---

    @abstractmethod
    def periodic_tasks(self) -> Iterable[Periodic]: ...

    async def answer_cleaner(self) -> None:  # noqa: B027
        """Waits until the cleaner's questions to other replicas have their answers (rule all-have-it)."""

    def space_checks(self) -> Iterable[SpaceCheck]:
        """The checks of disks beside those of `log.dirs`."""
        return ()

    @abstractmethod
    async def on_space_checked(self, *, has_space_again: bool) -> None: ...

    def on_log_dir_failure(self) -> None:  # noqa: B027
        """Called after the partitions of the directory were taken offline."""

    def on_log_moved(self, key: TopicPartition) -> None:  # noqa: B027
        """Called when a replica lies in another log directory."""

    # --- requests ---

    @property
    @abstractmethod
    def apis(self) -> Apis: ...

    @property
    def has_metadata(self) -> bool:
        """False until a broker that has started knows the partitions of the cluster."""
        return True

    @property
    def hears_controller(self) -> bool:
        """False if this broker's view of the cluster may be out of date."""
        return self.has_metadata

    def lost_contacts(self) -> Iterable[LostContact]:
        """The controller and the brokers that this broker needs and cannot reach."""
        return ()

    @property
    def has_current_settings(self) -> bool:
        """False if a change of a topic's settings, made more than a few seconds ago, may not have arrived yet."""
        return True

    def waiting_deletions(self) -> Mapping[str, str]:
        """The topics whose deletion waits for a broker that is down, each with that reason. The controller knows."""
        return {}

    @property
    def may_lead(self) -> bool:
        """False while other brokers may have taken over the partitions of this one (rule session-expiry)."""
        return True

    @property
    def has_lease(self) -> bool:
        """True if this broker `may_lead`, and was a member so recently that its session cannot have ended since."""
        return self.may_lead

    @property
    @abstractmethod
    def live_brokers(self) -> Mapping[int, BrokerImage]: ...

    @property
    @abstractmethod
    def is_controller(self) -> bool:
        """True if this broker writes the metadata."""

    @property
    @abstractmethod
    def controller_id(self) -> int:
        """The broker to which clients send changes of the cluster."""

    @property
    def fenced_brokers(self) -> Collection[BrokerImage]:
        """The brokers that are registered and not alive."""
        return ()

    @property
    def liveness(self) -> object:
        """A value that stays equal while `offline_replicas` and `leader_of` give the same results for a partition."""
        return frozenset(self.live_brokers)

    def offline_replicas(self, partition: PartitionImage) -> list[int]:
        return list(partition.offline_replicas)

    def leader_of(self, partition: PartitionImage) -> int:
        """The leader for clients, or NO_LEADER."""
        return partition.leader if partition.leader in self.live_brokers else NO_LEADER

    def features(self) -> Features:
        return Features()

    @property
    def consumer_protocol_switch(self) -> str | None:
        """The setting that turns the consumer protocol on, if the back end keeps it off."""
        return None

    @property
    def may_share_with_kafka(self) -> bool:
        """True if Kafka brokers may serve the same share groups."""
        return False

    @property
    def share_version(self) -> int:
        """The level of share groups that this broker serves now. 0 turns them off."""
        return DEAD_LETTERS_LEVEL

    def prepare_feature(self, name: str, level: int, check: Callable[[], object]) -> Awaitable[object] | None:
        """The work before a group may use this level of a feature, if there is any.

        `check` raises the KafkaError of a join that would be refused.
        """
        return None

    @abstractmethod
    async def elect_leaders(self, election_type: int, keys: Collection[TopicPartition] | None) -> Results:
        """Elects leaders of these partitions, or of all. Raises KafkaError."""

    @abstractmethod
    async def reassign(self, targets: Targets, *, keeps_counts: bool = False) -> Results:
        """With `keeps_counts`, it refuses targets that would change the replication factor. Raises KafkaError."""

    @abstractmethod
    async def reassignments(self) -> Mapping[TopicPartition, PartitionImage]:
        """The partitions whose replicas are being changed. Raises KafkaError."""

    def status(self) -> Status:
        return Status()
