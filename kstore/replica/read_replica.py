"""Selects the replica that a consumer should read from: an in-sync one in its own rack (KIP-392).

Kafka: RackAwareReplicaSelector.java, LeaderSelector.java, ReplicaManager.findPreferredReadReplica. The leader decides,
and only in-sync replicas qualify, because a lagging one would send the consumer back at once.
"""

from collections.abc import Callable, Mapping

from kstore.replica.leader import Leader

RACK_AWARE_SELECTOR = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
LEADER_SELECTOR = "org.apache.kafka.common.replica.LeaderSelector"

# (leader, consumer's rack, fetch offset, racks of the brokers that the consumer can reach) -> a follower, or None for
# the leader.
type Selector = Callable[[Leader, str, int, Mapping[int, str | None]], int | None]


def rack_aware_replica(leader: Leader, rack: str, fetch_offset: int, racks: Mapping[int, str | None]) -> int | None:
    """The follower in `rack` with the largest log end; among equal ones, the one that was caught up last."""
    if not rack or racks.get(leader.broker_id) == rack:
        return None
    best: tuple[int, int, int] | None = None
    for replica, state in leader.followers.items():
        if replica not in leader.isr or racks.get(replica) != rack:
            continue
        if state.log_start_offset <= fetch_offset <= state.end_offset:
            candidate = (state.end_offset, state.last_caught_up_ms, replica)
            best = candidate if best is None else max(best, candidate)
    return None if best is None else best[2]


# None: consumers always read from the leader.
SELECTORS: Mapping[str, Selector | None] = {RACK_AWARE_SELECTOR: rack_aware_replica, LEADER_SELECTOR: None}
