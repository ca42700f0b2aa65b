"""The kinds of runs. A seed has a plan of each kind."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.sim.flushing import FlushingWorld, flushing_plan_of
from tests.sim.outages import OutageWorld, outage_plan_of
from tests.sim.plan import Plan, plan_of
from tests.sim.tiered.mixed import any_plan_of, world_of
from tests.sim.world import Outcome, World


class Kind(NamedTuple):
    plan_of: Callable[[int], Plan]
    world_of: Callable[[Plan], World]
    state_path: Path

    def simulate(self, plan: Plan, *, shows_log: bool = False) -> Outcome:
        return self.world_of(plan).run(shows_log=shows_log)

    def failure_of(self, plan: Plan) -> Outcome | None:
        outcome = self.simulate(plan)
        return outcome if outcome.violation else None


ORDINARY = Kind(plan_of, World, Path("build/sim/state.json"))
FLUSHING = Kind(flushing_plan_of, FlushingWorld, Path("build/sim/flushing/state.json"))
OUTAGES = Kind(outage_plan_of, OutageWorld, Path("build/sim/outages/state.json"))
TIERED = Kind(any_plan_of, world_of, Path("build/sim/tiered/state.json"))
