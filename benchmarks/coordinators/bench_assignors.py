"""How long a target assignment for 1,000 members and 10,000 partitions blocks the loop.

Each row is the whole heartbeat that computes it, up to its batch. The goal is less than 50 ms, unless each member has
other topics.
"""

import random
from collections.abc import Callable
from typing import Any

import pytest

from kstore._native.batches.builder import BatchBuilder
from kstore.coordinator.group.config import Timing
from tests.coordinator.group.consumer.shard_members import JOIN, with_topics

MEMBERS, PARTITIONS = 1000, 10_000
GOAL_S = 0.05
# The number of topics, and of different subscriptions. Each of several subscriptions has half of the topics.
SHAPES = {
    "1 topic": (1, 1),
    "1,000 topics": (1000, 1),
    "100 topics in 10 subscriptions": (100, 10),
    "100 topics in 1,000 subscriptions": (100, MEMBERS),
}


@pytest.mark.benchmark(group="consumer protocol: a target assignment")
@pytest.mark.parametrize("assignor", ["uniform", "range"])
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("event", ["all join", "one joins"])
def test_assignment(
    measure: Callable[..., Any], benchmark: Any, goal: Callable[..., None], assignor: str, shape: str, event: str
) -> None:
    topic_count, subscription_count = SHAPES[shape]
    names = [f"topic-{number}" for number in range(topic_count)]
    dice = random.Random(1)
    subscriptions = [dice.sample(names, topic_count // 2) for _ in range(subscription_count)]
    if subscription_count == 1:
        subscriptions = [names]
    coordinator = with_topics()

    def join(number: int, interval_ms: int) -> None:
        coordinator.metadata.times = Timing(assignment_interval_ms=interval_ms)
        fields = JOIN | {"topics": subscriptions[number % subscription_count], "assignor": assignor}
        coordinator.consumer_heartbeat(f"member-{number}", 0, **fields)

    def fill_group() -> None:
        nonlocal coordinator
        coordinator = with_topics(**dict.fromkeys(names, PARTITIONS // topic_count))
        for number in range(MEMBERS - 1):
            join(number, 0 if event == "one joins" and number == MEMBERS - 2 else 1000)
        coordinator.log.clear()

    def last_join() -> None:
        join(MEMBERS - 1, 0)
        builder = BatchBuilder()
        for _, (key, value) in coordinator.log:
            builder.append(0, key, value)
        builder.build()

    measure(last_join, "assignments", 1, rounds=7, setup=fill_group, warm_up_rounds=0)
    assert coordinator.state() == "Reconciling"
    if subscription_count != MEMBERS:
        goal(benchmark.stats.stats.median, GOAL_S, "s")
