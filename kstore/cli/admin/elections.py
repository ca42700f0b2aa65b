"""Asks the controller for preferred and unclean leader elections (KIP-183, KIP-460)."""

from collections.abc import Collection

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import reason
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key, by_topic
from kstore.protocol.messages.elect_leaders import ElectLeadersRequest, ElectLeadersResponse

ELECT_VERSION = 2
KINDS = {"preferred": 0, "unclean": 1}


def elect_preferred(client: ClusterClient, keys: Collection[Key]) -> None:
    """Skips the partitions whose preferred replica is not in sync. Raises CommandError."""
    if keys:
        elect_leaders(client, "preferred", keys)


def elect_leaders(client: ClusterClient, kind: str, keys: Collection[Key] | None) -> ElectLeadersResponse:
    wanted = None
    if keys is not None:
        wanted = [
            ElectLeadersRequest.TopicPartitions(topic=topic, partitions=partitions)
            for topic, partitions in by_topic(keys).items()
        ]
    request = ElectLeadersRequest(election_type=KINDS[kind], topic_partitions=wanted, timeout_ms=client.timeout_ms)
    answer = client.send_to_controller(request, ELECT_VERSION, codes=error_codes)
    if answer.error_code:
        raise CommandError(reason(answer.error_code, None))
    return answer


def error_codes(answer: ElectLeadersResponse) -> list[int]:
    results = [each.error_code for topic in answer.replica_election_results for each in topic.partition_result]
    return [answer.error_code, *results]
