"""What `kstore cluster drain` does about the brokers themselves, apart from moving their replicas.

A KRaft controller keeps the registration of a stopped broker, and gives it replicas of new topics
(StripedReplicaPlacer.java). So a broker that is empty and no longer live has to be unregistered.
"""

from collections.abc import Sequence

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import raise_if_refused
from kstore.cli.inspection.configs import read_broker_values
from kstore.cli.inspection.quorum import read_quorum
from kstore.cli.moves.cluster_state import State
from kstore.cli.moves.throttle import throttled_brokers
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, count_text, warn
from kstore.errors import BrokerIdNotRegisteredError
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.messages.unregister_broker import UnregisterBrokerRequest

LISTS_FENCED = range(2, 3)
# The replication factors of topics that may be created later.
FACTORS = {
    "default.replication.factor": "new topics",
    "offsets.topic.replication.factor": "__consumer_offsets",
    "transaction.state.log.replication.factor": "__transaction_state",
    "share.coordinator.state.topic.replication.factor": "__share_group_state",
}


class Removal:
    def __init__(self, client: ClusterClient, state: State, brokers: Sequence[int]) -> None:
        """Refuses a mistyped id, because a script would continue and stop the broker that was meant."""
        self._client = client
        self._has_kraft = read_quorum(client) is not None
        self._unknown = set(brokers).difference(
            state.brokers, *(each.replicas for each in state.survey.partitions.values())
        )
        if self._unknown:
            # After an interrupted drain of a lost broker, only the throttle that is still to be removed names it.
            self._unknown -= throttled_brokers(state.survey.aside())
        if self._unknown and self._has_kraft:
            response = state.survey.ask_one(DescribeClusterRequest(include_fenced_brokers=True), LISTS_FENCED)
            if response is None:
                return  # Before Kafka 4.0, only the attempt to unregister a broker shows whether it exists.
            self._unknown -= {each.broker_id for each in response.brokers}
        if self._unknown:
            raise CommandError(f"nothing was moved, because {_unknown_text(state, sorted(self._unknown))}")

    def finish(self, state: State, broker: int, *, may_change: bool) -> str:
        """Returns what has become of a broker without replicas. Raises CommandError."""
        if broker in state.brokers:
            if self._has_kraft:
                warn(f"after stopping broker {broker}, run `kstore cluster drain {broker} --execute` to unregister it")
            return "can be stopped"
        if not self._has_kraft:
            return "is not live"
        if not may_change:
            return "is not live. Add --execute to unregister it"
        response = self._client.send(UnregisterBrokerRequest(broker_id=broker), 0)
        if response.error_code != BrokerIdNotRegisteredError.code:
            raise_if_refused(response)
        elif broker in self._unknown:
            raise CommandError(_unknown_text(state, [broker]))
        return "is not live. It is now unregistered"


def _unknown_text(state: State, brokers: Sequence[int]) -> str:
    return (
        f"the cluster has no live {brokers_text(brokers)}, and no replicas there. It has {brokers_text(state.brokers)}."
        " If an earlier drain has removed that broker, nothing is left to do"
    )


def warn_of_replication_factors(state: State, drained: Sequence[int]) -> None:
    remaining = set(state.brokers) - set(drained)
    values = read_broker_values(state.survey.aside(), list(FACTORS))
    for key, topic in FACTORS.items():
        factor = max((int(values.get(broker, {}).get(key, 0)) for broker in remaining), default=0)
        if factor > len(remaining) and topic not in state.survey.topics:
            warn(f"with {count_text(len(remaining), 'broker')}, {topic} cannot be created: lower {key}={factor}")
