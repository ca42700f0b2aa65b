"""Waiting requests by partition, and their timeouts."""

import asyncio
from collections.abc import Callable
from typing import Any, Protocol

from kstore.model import TopicPartition

class Timer:
    """One timeout. `cancel` may be called at any time."""

    def cancel(self) -> None: ...

class AnyTimer(Protocol):
    def cancel(self) -> object: ...

class AnyTimers(Protocol):
    def start(self, delay_ms: int, callback: Callable[[Any], object], argument: object) -> AnyTimer: ...

class Timers:
    """Timeouts that nearly always are cancelled, and nearly always are equally long.

    Timers of the same length share one timer of the event loop, because they expire in the order of their start.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None: ...
    def start(self, delay_ms: int, callback: Callable[[Any], object], argument: object) -> Timer:
        """Calls `callback(argument)` after `delay_ms`."""

class Purgatory:
    """The waiting requests of one kind, by partition.

    A request has the attributes `partitions` (a dictionary) and `timer`, and a method `complete(timed_out)`.
    """

    def __init__(self, timers: AnyTimers) -> None: ...
    def __len__(self) -> int: ...
    @property
    def timers(self) -> AnyTimers: ...
    @property
    def watched(self) -> dict[TopicPartition, dict[object, None]]: ...
    def watch(self, request: object, *, timeout_ms: int) -> None: ...
    def complete(self, request: object, *, timed_out: bool = False) -> None: ...
    def forget(self, request: object) -> None:
        """Removes the request without a response."""

    def stop_waiting_for(self, topic_partition: TopicPartition, request: object) -> None: ...
    def on_leader_change(self, topic_partition: TopicPartition) -> None:
        """Completes all requests that wait for the partition. Their responses report the new state."""

    def on_offset_reached(self, topic_partition: TopicPartition, offset: int) -> None:
        """Completes the requests whose partitions have all reached their offsets."""

class FetchPurgatory(Purgatory):
    """The fetches that wait for records. `subscriptions` are the sessions to notify of each partition.

    A request also has the method `on_new_data(topic_partition)`.
    """

    def __init__(self, timers: AnyTimers, subscriptions: object = None) -> None: ...
    @property
    def subscriptions(self) -> Any: ...
    def activate(self, topic_partition: TopicPartition) -> object:
        """Makes the next fetch of each session read the partition."""

    def on_new_data(self, topic_partition: TopicPartition) -> None:
        """Lets the fetches that wait for the partition look again."""
