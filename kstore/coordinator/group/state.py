"""States of a group, and the previous states of each in a classic group (ClassicGroupState.java).

Empty                no members; may have committed offsets, and may never have had members
PreparingRebalance   waits for the members to join
CompletingRebalance  waits for the leader's assignment of the new generation
Assigning            consumer protocol: the target assignment is older than the group epoch
Reconciling          consumer protocol: a member has not reached its target yet
Stable               all members have an assignment
Dead                 its tombstones are being written; members get COORDINATOR_NOT_AVAILABLE and look for it again
"""

from enum import Enum


class GroupState(Enum):
    EMPTY = "Empty"
    PREPARING_REBALANCE = "PreparingRebalance"
    COMPLETING_REBALANCE = "CompletingRebalance"
    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"
    DEAD = "Dead"


EMPTY = GroupState.EMPTY
PREPARING_REBALANCE = GroupState.PREPARING_REBALANCE
COMPLETING_REBALANCE = GroupState.COMPLETING_REBALANCE
STABLE = GroupState.STABLE
DEAD = GroupState.DEAD

VALID_PREVIOUS_STATES: dict[GroupState, frozenset[GroupState]] = {
    EMPTY: frozenset({PREPARING_REBALANCE, DEAD}),  # from Dead if the tombstones were not written
    PREPARING_REBALANCE: frozenset({STABLE, COMPLETING_REBALANCE, EMPTY}),
    COMPLETING_REBALANCE: frozenset({PREPARING_REBALANCE}),
    STABLE: frozenset({COMPLETING_REBALANCE}),
    DEAD: frozenset({EMPTY}),
}
