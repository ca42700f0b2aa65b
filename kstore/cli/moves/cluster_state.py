"""The state from which `rebalance`, `drain` and `topics reassign` plan, and the reasons to refuse any plan."""

import time
from collections.abc import Iterable

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import METADATA_VERSIONS
from kstore.cli.clients.refusals import DeniedError
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.disks import partition_sizes, read_disks
from kstore.cli.inspection.moves import Move, list_moves
from kstore.cli.inspection.problems import read_problems
from kstore.cli.moves.placement import Placement
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, some_of, warn
from kstore.cli.terminal.places import Key
from kstore.errors import TopicAuthorizationError
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.problem_kinds import ProblemKind

# A broker shows the union of the old and the new replicas for a moment after the controller has finished a move. A plan
# from that would add a replica for good. Older controllers cannot be told to refuse it.
METADATA_DELAY_S = 0.5
DELAY_WHILE_MOVING_S = 3.0


class State:
    """`placement` has the replicas that each partition will have when the `running` moves have ended."""

    def __init__(self, client: ClusterClient, tolerated: tuple[type[CommandError], ...] = ()) -> None:
        """Raises CommandError. After a `tolerated` error it continues without knowing the running moves."""
        self.running: dict[Key, Move] = {}
        try:
            self.running = list_moves(client)
        except tolerated as error:
            warn(f"the plan does not consider moves in progress, because they cannot be listed: {error}")
            self.survey = Survey(client)
        else:
            time.sleep(DELAY_WHILE_MOVING_S if self.running else METADATA_DELAY_S)
            self.survey = Survey(client)
            self.running |= list_moves(client)
        self.placement = {
            key: self.running[key].target if key in self.running else each.replicas
            for key, each in self.survey.partitions.items()
        }
        self.brokers = sorted(self.survey.brokers)
        self.problems = read_problems(self.survey)
        self.disks = read_disks(self.survey, skipped=self.problems.brokers_with(ProblemKind.HUNG_DISK))
        self.sizes = partition_sizes(self.disks)

    def original(self, key: Key) -> list[int]:
        """The replicas of a partition without those that a running move adds."""
        return self.running[key].original if key in self.running else self.placement[key]

    def check_hidden_topics(self, client: ClusterClient) -> None:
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
