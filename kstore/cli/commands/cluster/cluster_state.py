"""The state from which `kstore cluster rebalance` and `drain` plan, and the reasons to refuse any plan."""

import time
from collections.abc import Iterable

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import METADATA_VERSIONS
from kstore.cli.clients.refusals import DeniedError
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics.placement import Placement
from kstore.cli.figures.disks import partition_sizes, read_disks
from kstore.cli.figures.moves import list_moves
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, some_of
from kstore.errors import TopicAuthorizationError
from kstore.protocol.messages.metadata import MetadataRequest

# A broker shows the union of the old and the new replicas for a moment after the controller has finished a move. A plan
# from that would add a replica for good. Older controllers cannot be told to refuse it.
METADATA_DELAY_S = 0.5
DELAY_WHILE_MOVING_S = 3.0


class State:
    """`placement` has the replicas that each partition will have. `running` has those of the moves in progress."""

    def __init__(self, client: ClusterClient) -> None:
        """Raises CommandError."""
        self.running = _read_targets(client)
        time.sleep(DELAY_WHILE_MOVING_S if self.running else METADATA_DELAY_S)
        self.survey = Survey(client)
        self.running |= _read_targets(client)
        self.placement = {key: self.running.get(key, each.replicas) for key, each in self.survey.partitions.items()}
        self.brokers = sorted(self.survey.brokers)
        self.sizes = partition_sizes(read_disks(self.survey))
        self._check_hidden_topics(client)

    def _check_hidden_topics(self, client: ClusterClient) -> None:
        """The metadata silently leaves out the topics that the client may not describe, but the disks show them."""
        if unlisted := sorted({topic for topic, _ in self.sizes} - self.survey.topics.keys()):
            topics = [MetadataRequest.MetadataRequestTopic(name=name) for name in unlisted]
            found = client.ask_any(MetadataRequest(topics=topics, allow_auto_topic_creation=False), METADATA_VERSIONS)
            if hidden := [each.name or "" for each in found.topics if each.error_code == TopicAuthorizationError.code]:
                raise DeniedError(
                    f"nothing was moved, because this client lacks the permission Describe on {some_of(hidden)}"
                )

    def check_racks(self, brokers: Iterable[int]) -> None:
        racks = {broker: self.survey.racks[broker] for broker in brokers}
        if any(racks.values()) and (without := [broker for broker, rack in racks.items() if not rack]):
            raise CommandError(
                f"nothing was moved, because broker.rack is set on some brokers but not on {brokers_text(without)}"
            )

    def absent_in(self, placement: Placement) -> list[int]:
        """The brokers that have replicas there, but are not live."""
        return sorted({each for replicas in placement.values() for each in replicas} - set(self.brokers))


def _read_targets(client: ClusterClient) -> Placement:
    return {
        (row["topic"], row["partition"]): [each for each in row["replicas"] if each not in row["removing"]]
        for row in list_moves(client)
    }
