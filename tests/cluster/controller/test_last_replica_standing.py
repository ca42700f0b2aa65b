"""What a partition's state remembers, and when logs have to be compared (rule last-replica-standing)."""

from kstore.cluster.controller.last_replica_standing import (
    IsrIntegrity,
    isr_integrity,
    needs_log_comparison,
    next_former_isr,
    next_incarnations,
)
from kstore.cluster.image import BrokerImage, PartitionImage
from kstore.cluster.zk.restore import restored_state
from kstore.cluster.zk.znodes import parse_state, state_json

# Broker 1 was the only ISR member, and led in epoch 4.
LOST = PartitionImage((1, 2, 3), isr=(1,), leader=-1, leader_epoch=5, partition_epoch=7)
NOTHING = frozenset[int]()
UNKNOWN = IsrIntegrity(NOTHING, NOTHING)


def suspect(*replicas: int) -> IsrIntegrity:
    return IsrIntegrity(NOTHING, frozenset(replicas))


def brokers(**incarnations: str) -> dict[int, BrokerImage]:
    """`b1="a"` is broker 1 with incarnation a and broker epoch 101."""
    return {
        int(name[1:]): BrokerImage(int(name[1:]), (), None, 100 + int(name[1:]), of)
        for name, of in incarnations.items()
    }


def test_unknown_incarnation_needs_comparison_after_restart() -> None:
    assert needs_log_comparison(LOST, electable={1, 2}, restarted={1}, integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={1, 2}, restarted=(), integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={1}, restarted={1}, integrity=UNKNOWN)
    assert not needs_log_comparison(LOST, electable={2, 3}, restarted={2, 3}, integrity=UNKNOWN)
    # Another ISR member never failed.
    assert not needs_log_comparison(LOST._replace(isr=(1, 2)), electable={1, 2, 3}, restarted={1}, integrity=UNKNOWN)


def test_intact_replica_needs_no_comparison() -> None:
    assert not needs_log_comparison(
        LOST, electable={1, 2}, restarted={1}, integrity=IsrIntegrity(frozenset({1}), NOTHING)
    )
    both = LOST._replace(isr=(1, 2))
    assert not needs_log_comparison(
        both, electable={1, 2}, restarted={1, 2}, integrity=IsrIntegrity(frozenset({2}), frozenset({1}))
    )


def test_suspect_replica_always_needs_comparison() -> None:
    assert needs_log_comparison(LOST, electable={1}, restarted=(), integrity=suspect(1))
    assert not needs_log_comparison(LOST, electable={2}, restarted=(), integrity=suspect(1))
    # No other replica could have a longer log.
    assert not needs_log_comparison(LOST._replace(replicas=(1,)), electable={1}, restarted={1}, integrity=suspect(1))


def test_replica_is_intact_if_its_incarnation_is_unchanged() -> None:
    state = LOST._replace(isr=(1, 2, 3), incarnations={1: "a", 2: "b"})
    assert isr_integrity(state, brokers(b1="a", b2="c", b3="d")) == IsrIntegrity(frozenset({1}), frozenset({2}))
    # Kafka brokers register no incarnation, and offline brokers have no registration.
    assert isr_integrity(state, brokers(b2="")) == UNKNOWN


def test_isr_member_keeps_stored_incarnation() -> None:
    before = LOST._replace(leader=1, isr=(1, 2), incarnations={1: "a", 2: "b"})
    after = before._replace(isr=(1, 2, 3))
    # Broker 2 has returned, and the controller has not noticed yet. Broker 3 joins the ISR.
    assert next_incarnations(before, after, brokers(b1="a", b2="x", b3="c")) == {1: "a", 2: "b", 3: "c"}
    elected = before._replace(leader=2, isr=(2,))
    assert next_incarnations(before, elected, brokers(b1="a", b2="x")) == {1: "a", 2: "x"}


def test_incarnation_after_write_of_kafka_controller() -> None:
    before = LOST._replace(leader=1, isr=(1, 2, 3), mzxid=103)
    assert next_incarnations(before, before, brokers(b1="a", b2="b", b3="c")) == {1: "a", 2: "b"}
    assert next_incarnations(before._replace(mzxid=-1), before, brokers(b1="a", b2="b", b3="c")) == {}


def test_state_remembers_the_order_in_which_members_left_and_their_incarnations() -> None:
    live = brokers(b1="a", b2="x", b3="y")
    state = LOST._replace(leader=1, isr=(1, 2, 3), incarnations={1: "a", 2: "b", 3: "c"})
    steps = [((1, 2), {3: 7}, "abc"), ((1,), {3: 7, 2: 8}, "abc"), ((1, 3), {2: 8}, "aby")]
    for isr, former_isr, incarnations in steps:
        after = state._replace(isr=isr, partition_epoch=state.partition_epoch + 1)
        state = after._replace(
            former_isr=next_former_isr(state, after), incarnations=next_incarnations(state, after, live)
        )
        assert (state.former_isr, state.incarnations) == (former_isr, dict(enumerate(incarnations, 1)))
        assert parse_state("", state_json(state), version=state.partition_epoch, replicas=state.replicas) == state
    assert next_former_isr(state, state._replace(replicas=(1, 3))) == {}


def test_restored_state_leaves_no_former_members() -> None:
    restored = restored_state(LOST._replace(isr=(1, 2), former_isr={3: 4}), now_ms=0)
    elected = restored._replace(leader=3, isr=(3,))
    assert next_former_isr(restored, elected) == {}
    assert next_incarnations(restored, elected, brokers(b3="c")) == {3: "c"}
