"""The further faults of a tiered plan."""

import random
from typing import TYPE_CHECKING

from kstore.model import TopicPartition
from tests.sim.broker import SimBroker
from tests.sim.clients import Producer
from tests.sim.faults import FLEETING, Faults
from tests.sim.plan import TOPIC, Event
from tests.sim.tiered.plan import EVERYONE, OFF, ON
from tests.sim.tiered.store import Fault, Trouble

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld

# This partition may lose records, so only its archive's agreement with its last leader is checked.
UNCLEAN = TopicPartition(FLEETING, 0)
UNCLEAN_SETTINGS = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true", "segment.bytes": "1200"}
# A follower that is cut off has left the ISR after this time.
LAG_S = 13.0


class TieredFaults(Faults):
    _world: "TieredWorld"

    def __init__(self, world: "TieredWorld") -> None:
        super().__init__(world)
        self._does |= dict.fromkeys(Trouble, self._trouble_store)
        self._does |= {"tiering on": self._switch, "tiering off": self._switch, "unclean election": self._elect_unclean}

    def _trouble_store(self, event: Event, who: SimBroker) -> str:
        trouble, faults = Trouble(event.kind), self._world.bucket.faults
        share = 1 if trouble is Trouble.DOWN else 0.4
        faults.append(fault := Fault(trouble, "" if event.other == EVERYONE else who.name, share, event.amount))
        self._for(event.for_s, lambda: faults.remove(fault))
        return f"{trouble} for {fault.broker or EVERYONE}, for {event.for_s} s"

    def _switch(self, event: Event, who: SimBroker) -> str:
        self._world.admin.alter(TOPIC, ON if event.kind == "tiering on" else OFF)
        return event.kind

    def _make_topic(self, event: Event, who: SimBroker) -> str:
        world = self._world
        world.admin.make(FLEETING, 1, 2, world.settings | ON | UNCLEAN_SETTINGS)
        if not self.counts[event.kind]:
            Producer(world, "pf", random.Random(world.plan.seed), UNCLEAN, acks=1, idempotent=False).start()
        return "a tiered topic is made"

    def _elect_unclean(self, event: Event, who: SimBroker) -> str | None:
        world = self._world
        if (state := world.judge.states.get(UNCLEAN)) is None or state.leader < 0:
            return None
        leader = f"b{state.leader}"
        for number in world.judge.assignments[UNCLEAN]:
            self._cut_between(leader, f"b{number}", LAG_S, both=True)
        world.later(LAG_S - 0.1, self.apply, Event(0, "kill", leader, 7 + event.for_s))
        return f"{leader} loses its follower of {UNCLEAN}, and will be killed"
