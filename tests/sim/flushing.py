"""Runs in which the brokers flush, as they do by default. A power cut is then no excuse for a missing record.

All brokers may lose their power at once, and one of them its disk too. Further cuts follow the moments at which the
journal is most likely to go wrong: a truncation, a new replica, and a replay. A report of a loss is a violation,
unless that broker has lost its disk.
"""

import logging
import random
from collections.abc import Mapping

from kstore.log.partition.partition_log import PartitionLog
from tests.sim.broker import SimBroker
from tests.sim.invariants import Violation
from tests.sim.loop import PROCESS
from tests.sim.plan import QUIET_AT_S, Event, Plan, plan_of
from tests.sim.world import Outcome, World

# The chance that a cut follows such a moment, and the most of these cuts in one run.
AFTERSHOCK_CHANCE, MAX_AFTERSHOCKS = 0.5, 6
LOSS_REPORTS = ("records may be lost", "records are lost")


def flushing_plan_of(seed: int) -> Plan:
    """The ordinary plan, with blackouts, and with short isolations of a leader that end in truncations."""
    plan, choose = plan_of(seed), random.Random(f"blackouts {seed}")
    names = [f"b{number}" for number in range(1, plan.brokers + 1)]

    def some_time() -> float:
        return round(choose.uniform(6, QUIET_AT_S - 15), 2)

    events = [
        Event(some_time(), "blackout", choose.choice(names), round(choose.uniform(0.5, 5), 2), amount=loses_disk)
        for loses_disk in choose.choices((0, 1), (3, 1), k=choose.randint(1, 3))
    ]
    for at_s in [some_time() for _ in range(choose.randrange(3))]:
        events += [Event(at_s, "isolate", "leader", 3.0), Event(at_s + 1, "expire", "leader")]
    return plan._replace(events=tuple(sorted([*plan.events, *events])))


class LossReports(logging.Handler):
    def __init__(self, world: World) -> None:
        super().__init__(logging.ERROR)
        self._world = world

    def emit(self, record: logging.LogRecord) -> None:
        has_lost_disk = getattr(PROCESS.get(), "name", None) in self._world.judge.in_debt
        if not has_lost_disk and any(words in (message := record.getMessage()) for words in LOSS_REPORTS):
            self._world.fail(f"a false alarm: {message}")


class FlushingWorld(World):
    flushes = True

    def __init__(self, plan: Plan, *, overrides: Mapping[str, str] | None = None) -> None:
        super().__init__(plan, overrides={"kstore.durable": "true", **(overrides or {})})
        self._choose = random.Random(f"aftershocks {plan.seed}")
        self._aftershocks = 0
        # The count of truncations at the last look at each log.
        self._truncations: dict[PartitionLog, int] = {}

    def run(self, *, shows_log: bool = False) -> Outcome:
        logger, reports = logging.getLogger("kstore"), LossReports(self)
        logger.addHandler(reports)
        try:
            return super().run(shows_log=shows_log)
        finally:
            logger.removeHandler(reports)

    def _judge_log(self, name: str, log: PartitionLog) -> None:
        super()._judge_log(name, log)
        self._check_durable(log)
        if self._truncations.get(log) != log.truncations:
            is_new = log not in self._truncations
            self._truncations[log] = log.truncations
            self._maybe_cut_power(self.broker(name), AFTERSHOCK_CHANCE / 5 if is_new else AFTERSHOCK_CHANCE)

    def _check_durable(self, log: PartitionLog) -> None:
        """Checks that a leader commits only records that are durable on each in-sync replica (rule durable-fetch)."""
        key = log.topic_partition
        leader = getattr(self._member(self._owner(log), key), "leader", None)
        if leader is None or not self.is_safe(key.topic) or not self.leads(self._owner(log), key):
            return
        for name in {f"b{number}" for number in self.judge.states[key].isr} - self.judge.in_debt:
            other = getattr(self._member(name, key), "log", None)
            if other is not None and other.log_dir.failure is None and other.durable_offset < log.high_watermark:
                raise Violation(
                    f"{name} is in sync for {key}, and its records are durable below {other.durable_offset}, but up to"
                    f" {log.high_watermark} is committed"
                )

    def _maybe_cut_power(self, broker: SimBroker, chance: float) -> None:
        choose = self._choose
        if self.plan.events and self._aftershocks < MAX_AFTERSHOCKS and self.loop.now > 6 and choose.random() < chance:
            self._aftershocks += 1
            event = Event(0, choose.choice(("power", "blackout")), broker.name, round(choose.uniform(0.5, 2), 2))
            self.later(choose.choice((0.005, 0.05, 0.5, 3)) * choose.random(), self.faults.apply, event)
