"""Decides on an ISR that a leader proposes (KafkaController.tryProcessAlterPartition).

kstore is stricter than Kafka with ZooKeeper: a replica cannot join the ISR with fetches from before its last restart,
because its broker epoch has changed since, and it may have lost records (rule broker-epoch, KIP-903).
"""

from collections.abc import Container, Mapping
from typing import NamedTuple

from kstore.cluster.controller.election import RECOVERED, RECOVERING
from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.errors import (
    FencedLeaderEpochError,
    IneligibleReplicaError,
    InvalidRequestError,
    InvalidUpdateVersionError,
    NotControllerError,
)

UNKNOWN_EPOCH = -1


class IsrProposal(NamedTuple):
    """An ISR that a leader proposes.

    `isr` maps each replica to the broker epoch with which it fetches, or UNKNOWN_EPOCH.
    """

    broker_id: int
    leader_epoch: int
    partition_epoch: int
    isr: Mapping[int, int]
    leader_recovery_state: int = RECOVERED


def decide_isr(
    current: PartitionImage,
    proposal: IsrProposal,
    *,
    brokers: Mapping[int, BrokerImage],
    shutting_down: Container[int],
) -> PartitionImage | None:
    """The partition state with the proposed ISR. None if the ISR is already as proposed, because the leader retries
    after a lost response (rule compare-and-set).

    Raises a KafkaError to refuse the proposal.
    """
    if proposal.leader_epoch > current.leader_epoch or proposal.partition_epoch > current.partition_epoch:
        raise NotControllerError(f"the proposal is newer than the state of this controller: {proposal}, {current}")
    if proposal.leader_epoch < current.leader_epoch or proposal.broker_id != current.leader:
        raise FencedLeaderEpochError(
            f"the leader is broker {current.leader} with leader epoch {current.leader_epoch}: {proposal}"
        )
    if set(proposal.isr) == set(current.isr) and proposal.leader_recovery_state == current.leader_recovery_state:
        return None
    if proposal.partition_epoch < current.partition_epoch:
        raise InvalidUpdateVersionError(f"the partition epoch is {current.partition_epoch}: {proposal}")
    if current.leader not in proposal.isr or not set(proposal.isr) <= set(current.replicas):
        raise InvalidRequestError(
            f"the ISR lacks the leader or has brokers other than the replicas {current.replicas}: {proposal}"
        )
    if proposal.leader_recovery_state == RECOVERING and (
        len(proposal.isr) > 1 or current.leader_recovery_state == RECOVERED
    ):
        raise InvalidRequestError(f"a recovering leader must be alone in the ISR: {proposal}")
    for replica, epoch in proposal.isr.items():
        broker = brokers.get(replica)
        if replica not in current.isr and (broker is None or replica in shutting_down):
            raise IneligibleReplicaError(f"broker {replica} is not alive or is shutting down: {proposal}")
        if broker is not None and epoch not in (UNKNOWN_EPOCH, broker.epoch) and replica not in current.isr:
            raise IneligibleReplicaError(f"the broker epoch of {replica} is {broker.epoch}: {proposal}")
    isr = tuple(replica for replica in current.replicas if replica in proposal.isr)
    return current._replace(isr=isr, leader_recovery_state=proposal.leader_recovery_state)
