"""Changes are collected during a turn of the event loop, and wake waiting requests once at its end."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.model import TopicPartition
from kstore.replica.leader_core import HighWatermarkAdvanced
from kstore.server.waiting.effects import Effects
from kstore.server.waiting.purgatory import DelayedRequest, DeletePurgatory, ProducePurgatory
from kstore.server.waiting.purgatory_core import FetchPurgatory

KEY = TopicPartition("orders", 0)


@pytest.mark.parametrize("is_in_request", [False, True])
def test_end_of_turn_is_scheduled_once_and_not_during_a_request(is_in_request: bool) -> None:
    scheduled: list[Callable[[], None]] = []
    completed: list[bool] = []

    timers: Any = SimpleNamespace(start=lambda *_: SimpleNamespace(cancel=lambda: None))
    produces = ProducePurgatory(timers)
    effects = Effects(
        produces,
        FetchPurgatory(timers),
        DeletePurgatory(timers, lambda _key: 0),
        {},
        call_soon=scheduled.append,
    )
    produces.watch(DelayedRequest({KEY: 2}, completed.append), timeout_ms=1000)
    produces.watch(gone := DelayedRequest({KEY: 1}, completed.append), timeout_ms=1000)
    effects.is_in_request = is_in_request
    effects.deliver((HighWatermarkAdvanced(KEY, 1),))
    effects.deliver((HighWatermarkAdvanced(KEY, 2),))
    assert (len(scheduled), completed) == (0 if is_in_request else 1, [])
    produces.forget(gone)  # Its connection closes after the commit.
    # The connection does this after the last request of its turn.
    (effects.end_turn if is_in_request else scheduled[0])()
    assert completed == [False]
