"""The CPU time and the small producer's longest wait in one run. Kafka's CPU time is without its JIT compilers."""

import time
from collections.abc import Sequence
from typing import NamedTuple

from benchmarks.apis.producer import SMALL, SmallProducer, Traffic
from benchmarks.apis.scene import Scene, Step
from benchmarks.growth.meter import compiler_cpu_s, cpu_s

# The work after the last response has ended when the broker uses less than this share of a core in an interval.
SETTLED_SHARE, SETTLED_INTERVAL_S = 0.3, 0.01
MAX_SETTLING_S = 2.0
# The background work for new partitions has ended when it uses less than this share of a core for a second.
QUIET_SHARE, MAX_QUIETING_S = 0.1, 120.0
# The cost of an idle broker is an estimate, so it may take at most this part from a run.
MAX_IDLE_PART = 0.5


class Sample(NamedTuple):
    """One run. The CPU times, the elapsed time and the size of the responses are those of one step."""

    cpu_s: float
    compiler_s: float
    elapsed_s: float
    longest_wait_s: float
    response_bytes: int = 0
    peak_mb: float = 0.0


class Usage(NamedTuple):
    cpu_s: float = 0.0
    compiler_s: float = 0.0

    def since(self, earlier: Usage) -> Usage:
        return Usage(self.cpu_s - earlier.cpu_s, self.compiler_s - earlier.compiler_s)


def usage_of(pids: Sequence[int]) -> Usage:
    """Since the start of the processes."""
    compiler_s = sum(map(compiler_cpu_s, pids))
    return Usage(sum(map(cpu_s, pids)) - compiler_s, compiler_s)


class Runner:
    """Repeats steps on one broker, beside the small producer."""

    def __init__(self, scene: Scene, producer: SmallProducer) -> None:
        self.scene = scene
        self._producer = producer
        self._idle_cores: float | None = None

    def measure_idle_cost(self, seconds: float) -> None:
        """From now on a run includes the work after its last response, and leaves out the cost of an idle broker.

        A request that mostly waits would otherwise be charged for the small producer and the broker's timers.
        """
        samples = [self.run(lambda: time.sleep(seconds), 0) for _ in range(3)]
        self._idle_cores = min(sample.cpu_s / sample.elapsed_s for sample in samples)

    def run(self, step: Step, seconds: float, traffic: Traffic = SMALL) -> Sample:
        """Runs at least one step. Checks the responses of the first and the last one after the measurement."""
        journal, pids = self.scene.journal, [self.scene.broker.pid]
        journal.check(journal.take())
        with self._producer.sending(self.scene.broker.port, traffic):
            before, began = usage_of(pids), time.monotonic()
            step()
            first, last, steps = journal.take(), [], 1
            while time.monotonic() < began + seconds:
                step()
                last, steps = journal.take(), steps + 1
            if self._idle_cores is not None:
                wait_until_settled(pids)
            used, elapsed_s = usage_of(pids).since(before), time.monotonic() - began
        journal.check(first + last)
        idle_s = min((self._idle_cores or 0) * elapsed_s, MAX_IDLE_PART * used.cpu_s)
        return Sample(
            cpu_s=(used.cpu_s - idle_s) / steps,
            compiler_s=used.compiler_s / steps,
            elapsed_s=elapsed_s / steps,
            longest_wait_s=self._producer.longest_wait_s,
            response_bytes=sum(len(each.response) for each in last or first),
        )


def wait_until_settled(pids: Sequence[int]) -> None:
    wait_for_low_usage(pids, SETTLED_SHARE, SETTLED_INTERVAL_S, MAX_SETTLING_S)


def wait_until_quiet(pids: Sequence[int]) -> None:
    wait_for_low_usage(pids, QUIET_SHARE, 1, MAX_QUIETING_S)


def wait_for_low_usage(pids: Sequence[int], share: float, interval_s: float, max_s: float) -> None:
    deadline = time.monotonic() + max_s
    while time.monotonic() < deadline:
        before = usage_of(pids)
        time.sleep(interval_s)
        if usage_of(pids).since(before).cpu_s < share * interval_s:
            return
