"""The KRaft controllers of a cluster."""

from typing import NamedTuple

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.pool import Pool, SilenceError
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import Column
from kstore.errors import ClusterAuthorizationError
from kstore.model import METADATA_TOPIC, JsonObject
from kstore.protocol.messages.describe_quorum import DescribeQuorumRequest

VERSIONS = range(2, 3)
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


def read_quorum(pool: Pool) -> Quorum | None:
    """None with ZooKeeper, and if this client may not ask."""
    kind = DescribeQuorumRequest
    request = kind(topics=[kind.TopicData(topic_name=METADATA_TOPIC, partitions=[kind.PartitionData()])])
    try:
        response = pool.ask_any(request, VERSIONS, final=(SilenceError, UnsupportedRequestError))
    except SilenceError:
        return Quorum(None, [])  # the broker waits for a controller
    except CommandError:
        return None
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
