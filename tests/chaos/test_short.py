"""A short chaos run for `make test`: three brokers under load, and one fault of each family."""

import pytest

from tests.chaos.cluster import Cluster, eventually
from tests.chaos.faults import (
    EndSession,
    Isolate,
    Kill,
    Pause,
    controller,
    coordinator,
    follower_of,
    happening,
    leader_of,
)
from tests.chaos.history import History
from tests.chaos.load import (
    AssignReader,
    Committer,
    EndWatcher,
    GroupReader,
    LibrdkafkaProducer,
    Where,
    Worker,
)
from tests.chaos.story import Story, transactional_load

pytestmark = pytest.mark.kafka


def load(history: History, where: Where) -> list[Worker]:
    return [
        LibrdkafkaProducer(history, "idempotent", where, idempotent=True),
        LibrdkafkaProducer(history, "plain", where, idempotent=False, per_second=100),
        AssignReader(history, "reader", where),
        GroupReader(history, "member", where, "readers"),
        EndWatcher(history, "watcher", where),
        Committer(history, "committer", where),
    ]


def wait_until_whole(cluster: Cluster) -> None:
    """Waits for a full ISR, because a fault of the last ISR member would rightly take the partition offline."""
    eventually(cluster.registered, wanted=lambda ids: ids == {1, 2, 3}, what="all are registered again")
    eventually(
        lambda: cluster.state("orders"),
        wanted=lambda state: state is not None and state.isr == {1, 2, 3},
        what="all are in sync again",
    )


def wait_until_dropped(cluster: Cluster, number: int) -> None:
    """A broker that is resumed too early may join the ISR, and then lose its session during the next fault."""
    eventually(cluster.registered, wanted=lambda ids: number not in ids, what=f"broker {number} has lost its session")
    eventually(
        lambda: cluster.state("orders"),
        wanted=lambda state: state is not None and number not in state.isr,
        what=f"broker {number} has left the ISR",
    )


def test_nothing_acknowledged_is_lost_or_seen_twice_while_brokers_die_sleep_and_are_cut_off(cluster: Cluster) -> None:
    cluster.create_groups_topic()
    transactions = Story(cluster, "transactions", load=transactional_load)
    with transactions, Story(cluster, "orders", load=load) as story:
        with happening(Kill(leader_of("orders")), cluster):
            story.wait_for_progress()
        wait_until_whole(cluster)
        with happening(pause := Pause(coordinator()), cluster):
            wait_until_dropped(cluster, pause.struck)
            story.wait_for_progress()
        wait_until_whole(cluster)
        with happening(EndSession(controller()), cluster):
            story.wait_for_progress()
        wait_until_whole(cluster)
        with happening(isolation := Isolate(follower_of("orders")), cluster):
            wait_until_dropped(cluster, isolation.struck)
            story.wait_for_progress()
