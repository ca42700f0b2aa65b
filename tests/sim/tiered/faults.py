"""The further faults of a tiered plan."""

import random
from collections.abc import Mapping
from typing import TYPE_CHECKING

from kstore.log.partition.partition_log import PartitionLog
from kstore.model import LONG_MAX, TopicPartition
from tests.sim.broker import SimBroker
from tests.sim.clients import Producer
from tests.sim.faults import FLEETING, Faults
from tests.sim.plan import TOPIC, Event
from tests.sim.tiered.plan import EVERYONE, NOT_YET, OFF, ON
from tests.sim.tiered.store import Fault, Trouble

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld

# This partition may lose records, so only its archive's agreement with its last leader is checked.
UNCLEAN = TopicPartition(FLEETING, 0)
UNCLEAN_SETTINGS = {"min.insync.replicas": "1", "unclean.leader.election.enable": "true", "segment.bytes": "1200"}
# A follower that is cut off has left the ISR after this time.
LAG_S = 13.0
ELECTION_S = 8.0


def _knows_of_release(log: PartitionLog) -> bool:
    return log.tiered_note is not None and log.log_start_offset > log.tiered_note.deleted_offset


class TieredFaults(Faults):
    _world: TieredWorld

    def __init__(self, world: TieredWorld) -> None:
        super().__init__(world)
        self._does |= dict.fromkeys(Trouble, self._trouble_store)
        self._does |= {"tiering on": self._switch, "tiering off": self._switch, "unclean election": self._elect_unclean}
        self._does |= {"store full": self._fill_store, "hide folders": self._hide, "older settings": self._restore}
        self._current_settings: Mapping[str, str] | None = None

    def _fill_store(self, event: Event, who: SimBroker) -> str:
        bucket = self._world.bucket
        bucket.capacity_bytes = bucket.size_in_bytes
        self._for(event.for_s, lambda: setattr(bucket, "capacity_bytes", LONG_MAX))
        return f"the store is full, for {event.for_s} s"

    def _hide(self, event: Event, who: SimBroker) -> str | None:
        world = self._world
        if not self._do_all_know():
            return None
        world.bucket.hidden.update((world.archive_of(key).folder, "") for key in world.keys)
        self._for(event.for_s + ELECTION_S, self._show_folders)
        return f"the folders of {TOPIC} are hidden"

    def _show_folders(self) -> None:
        self._world.bucket.hidden.clear()

    def _restore(self, event: Event, who: SimBroker) -> str | None:
        if self._current_settings is not None or not self._do_all_know():
            return None
        self._current_settings = self._world.settings_of(TOPIC)
        self._world.overwrite_settings(TOPIC, {**self._current_settings, **NOT_YET})
        self._for(event.for_s + ELECTION_S, self._correct_settings)
        return f"{TOPIC} gets its settings from before tiering"

    def _correct_settings(self) -> None:
        if self._current_settings is not None:
            self._world.overwrite_settings(TOPIC, self._current_settings)
            self._current_settings = None

    def _do_all_know(self) -> bool:
        world = self._world
        replicas = [
            world.broker(f"b{number}").partition(key)
            for key in world.keys
            for number in world.judge.assignments.get(key, ())
        ]
        return bool(replicas) and all(each is not None and _knows_of_release(each.log) for each in replicas)

    def on_log_changed(self, log: PartitionLog) -> None:
        """Nothing is promised for a replica that has never learned of a release, so it ends these two faults."""
        if log.topic_partition.topic == TOPIC and not _knows_of_release(log):
            self._show_folders()
            self._correct_settings()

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
