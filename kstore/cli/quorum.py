"""The KRaft controllers of a cluster, for `kstore cluster status`."""

import argparse
from typing import NamedTuple

from kstore.cli.cluster_client import ClusterClient
from kstore.cli.errors import CommandError
from kstore.cli.output import Column
from kstore.errors import ClusterAuthorizationError
from kstore.model import JsonObject
from kstore.protocol.messages.describe_quorum import DescribeQuorumRequest

VERSION = 2
COLUMNS = (
    Column("CONTROLLER", "controller", right=True),
    Column("ADDRESS", "address"),
    Column("ROLE", "role"),
    Column("LAG", "lag", right=True),
    Column("SILENT MS", "silent_ms", right=True),
)


class Quorum(NamedTuple):
    """`leader` is None, and `voters` is empty, if no controller has responded."""

    leader: int | None
    voters: list[JsonObject]


def read_quorum(options: argparse.Namespace) -> Quorum | None:
    """None with ZooKeeper, and if this client may not ask."""
    kind = DescribeQuorumRequest
    request = kind(topics=[kind.TopicData(topic_name="__cluster_metadata", partitions=[kind.PartitionData()])])
    try:
        client = ClusterClient.from_options(options)
    except CommandError:
        return None  # --config may have settings that only librdkafka can use
    with client:
        if not client.supports(request, VERSION):
            return None
        try:
            response = client.send(request, VERSION)
        except CommandError:
            return Quorum(None, [])
    if response.error_code == ClusterAuthorizationError.code:
        return None
    if response.error_code or (found := response.topics[0].partitions[0]).error_code:
        return Quorum(None, [])
    addresses = {node.node_id: f"{each.host}:{each.port}" for node in response.nodes for each in node.listeners[:1]}
    # The leader reports its own clock as its time of the last fetch.
    now_ms = max(each.last_fetch_timestamp for each in found.current_voters)
    voters: list[JsonObject] = [
        {
            "controller": each.replica_id,
            "address": addresses.get(each.replica_id),
            "role": "leader" if each.replica_id == found.leader_id else "follower",
            "lag": max(0, found.high_watermark - each.log_end_offset) if each.log_end_offset >= 0 else None,
            "silent_ms": now_ms - each.last_fetch_timestamp if each.last_fetch_timestamp >= 0 else None,
        }
        for each in sorted(found.current_voters, key=lambda each: each.replica_id)
    ]
    return Quorum(found.leader_id, voters)
