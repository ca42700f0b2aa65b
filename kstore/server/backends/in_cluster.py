"""The common part of the back ends that have other brokers: replicas follow leaders, and leaders watch their ISR."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping

from kstore.cluster.image import BrokerImage
from kstore.isolation import isolated
from kstore.log.dirs.incarnation import end_incarnation
from kstore.model import TopicPartition
from kstore.server.context import Context
from kstore.server.metadata.backend import FollowerLag, MetadataBackend, Periodic, Status
from kstore.server.replication.all_have_it import QUESTIONS_MS, AllHaveIt
from kstore.server.replication.member import Member
from kstore.server.replication.replica_fetchers import ReplicaFetchers
from kstore.server.requests.effects import Replication
from kstore.server.time_slices import TimeSlices
from kstore.server.transactions.other_brokers import OtherBrokers


class ClusterBackend(MetadataBackend, ABC):
    has_other_brokers = True

    def __init__(self, context: Context, member: Member, fetchers: ReplicaFetchers) -> None:
        self._context = context
        self._member = member
        self._fetchers = fetchers

    def attach_replication(self, replication: Replication) -> OtherBrokers:
        context = self._context
        context.replicas.alive = set()
        context.replicas.is_elsewhere = self._is_known
        context.effects.replication = replication
        context.transactions.other_brokers = OtherBrokers(self._member, context.node_id, context.client_security)
        self._all_have_it = AllHaveIt(context, context.transactions.other_brokers.ask, self.has_controller)
        return context.transactions.other_brokers

    @abstractmethod
    def has_controller(self) -> bool:
        """True if this broker would learn of a new replica."""

    async def answer_cleaner(self) -> None:
        await self._all_have_it.answer_all()

    def _is_known(self, topic: str, index: int) -> bool:
        return self._member.image.has_partition(TopicPartition(topic, index))

    def on_log_dir_failure(self) -> None:
        # End the incarnation in a thread and do not wait for it, because a failed disk may hang.
        self._context.loop.run_in_executor(None, end_incarnation, list(self._context.replicas.logs.dirs))

    @property
    def live_brokers(self) -> Mapping[int, BrokerImage]:
        return self._member.image.brokers

    def periodic_tasks(self) -> Iterable[Periodic]:
        # The ISR is checked twice within replica.lag.time.max.ms (ReplicaManager.startup).
        yield max(self._context.config.replica_lag_time_max_ms // 2, 1), self.shrink_isrs
        if self._context.config.log_cleaner_enable:
            yield QUESTIONS_MS, self._all_have_it.ask_replicas

    async def shrink_isrs(self) -> None:
        """Proposes to remove lagging replicas from the ISR."""
        context = self._context
        slices = TimeSlices()
        for partition in list(context.replicas):
            await slices.give_way()
            with isolated("%s: checking the ISR", partition.topic_partition):
                context.effects.deliver(partition.maybe_shrink_isr(context.clock.monotonic_ms()))
        self._fetchers.match_config()

    def status(self) -> Status:
        fetchers = self._fetchers
        lags = [FollowerLag(partition, key.leader_id, key.number, lag) for partition, key, lag in fetchers.lags()]
        return Status(
            lags=lags,
            max_lag=fetchers.max_lag,
            failed_partitions=fetchers.failed_partitions,
            held_partitions=self._all_have_it.held_partitions(),
        )
