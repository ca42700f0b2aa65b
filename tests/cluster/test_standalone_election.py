"""A starting broker leads the partitions whose log is complete, in a new epoch if the last records may be lost."""

import pytest

from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.cluster.standalone_election import LoadedLog, claim_leadership
from kstore.model import TopicPartition
from tests.cluster.images import apply_messages

TOPIC_ID = bytes(range(16))
LETTERS = TopicPartition("letters", 0)


def image(partition: PartitionImage, level: int = 30) -> ClusterImage:
    return ClusterImage(
        topics={"letters": TopicImage("letters", TOPIC_ID, {0: partition})},
        topic_names={TOPIC_ID: "letters"},
        features={"metadata.version": level},
    )


def partition(**fields: object) -> PartitionImage:
    known = PartitionImage((1,), (1,), 1, leader_epoch=4, partition_epoch=7)
    return known._replace(**fields)  # type: ignore[arg-type]


def claimed(before: PartitionImage, *unclean: TopicPartition, level: int = 30) -> PartitionImage:
    """The partition after broker 1 has started."""
    start = image(before, level)
    records = claim_leadership(start, broker_id=1, logs=dict.fromkeys(unclean, LoadedLog(4, is_unclean=True)))
    return apply_messages(start, records, offset=0, epoch=0).topics["letters"].partitions[0]


def test_healthy_partition_is_not_changed() -> None:
    assert claim_leadership(image(partition()), broker_id=1, logs={LETTERS: LoadedLog(4, is_unclean=False)}) == []


@pytest.mark.parametrize("level", [16, 21, 30])
def test_unclean_stop_raises_leader_epoch(level: int) -> None:
    assert claimed(partition(), LETTERS, level=level) == partition(leader_epoch=5, partition_epoch=8)
    assert claimed(partition(), TopicPartition("others", 0), level=level) == partition()


@pytest.mark.parametrize("level", [16, 21, 30])
def test_leaderless_partition_gets_leader(level: int) -> None:
    assert claimed(partition(leader=-1), level=level) == partition(leader_epoch=5, partition_epoch=8)


@pytest.mark.parametrize(
    "left",
    [
        {"isr": (), "eligible_leader_replicas": (1,), "last_known_elr": (1,)},
        {"isr": (), "last_known_elr": (1,)},
        {"isr": (), "replicas": (2, 1), "eligible_leader_replicas": (1,)},
    ],
)
def test_eligible_or_only_replica_leads_without_isr(left: dict[str, object]) -> None:
    found = claimed(partition(leader=-1, **left))
    assert (found.leader, found.isr, found.leader_epoch) == (1, (1,), 5)
    assert (found.eligible_leader_replicas, found.last_known_elr) == ((), ())


@pytest.mark.parametrize("leader", [1, 2, -1])
def test_replicas_of_other_brokers_leave_isr(leader: int) -> None:
    found = claimed(partition(replicas=(2, 1), isr=(2, 1), leader=leader))
    assert (found.leader, found.isr, found.replicas) == (1, (1,), (2, 1))


@pytest.mark.parametrize(
    "elsewhere",
    [
        {"replicas": (2,), "isr": (2,), "leader": 2},
        {"replicas": (2, 1), "isr": (2,), "leader": 2},
        {"replicas": (2, 1), "isr": (), "leader": -1},
        {"replicas": (2, 1), "isr": (), "leader": -1, "eligible_leader_replicas": (2,)},
    ],
)
def test_replica_outside_isr_does_not_lead(elsewhere: dict[str, object]) -> None:
    assert claimed(partition(**elsewhere), LETTERS) == partition(**elsewhere)
