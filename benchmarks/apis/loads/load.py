"""A load and its goals."""

from collections.abc import Callable
from typing import NamedTuple

from benchmarks.apis.producer import SMALL, SmallProducer, Traffic
from benchmarks.apis.scene import Scene, Step
from benchmarks.apis.stage import Stage
from benchmarks.apis.timing import Sample


class Goals(NamedTuple):
    """Upper limits for kstore: its CPU time as a part of Kafka's, the small producer's wait, and the peak memory."""

    cpu_ratio: float | None = None
    wait_ms: int | None = None
    peak_mb: int | None = None


class RepeatedLoad(NamedTuple):
    """`title` says what one step does."""

    name: str
    title: str
    goals: Goals
    prepare: Callable[[Scene], Step]
    traffic: Traffic = SMALL


# Runs and measures a load once.
Round = Callable[[], Sample]


class RestartLoad(NamedTuple):
    """It has brokers of its own."""

    name: str
    title: str
    goals: Goals
    prepare: Callable[[Scene, SmallProducer], Round]
    stage: Stage


Load = RepeatedLoad | RestartLoad
