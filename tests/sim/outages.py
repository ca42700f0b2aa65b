"""Runs in which all machines lose power, and do not all return as they were (rule last-replica-standing).

One machine may boot late, be replaced by an empty one that registers and does not respond, or return with a restored
snapshot or a damaged end. ZooKeeper may restart with them, and clocks may be wrong afterwards. Before the cut, leaders
may fail in a row, so that the logs diverge. Nothing committed may be lost, and two intact brokers have to serve soon.
"""

import os
import random
import shutil
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from kstore.log.file_table import INCARNATION_FILE, STAMP_FILE
from kstore.model import TopicPartition
from tests.sim.broker import SimBroker
from tests.sim.flushing import FlushingWorld
from tests.sim.plan import NEVER_S, QUIET_AT_S, Event, Plan, plan_of

# Two brokers that were in sync and are intact lead all partitions within this time of their registration.
RETURN_S = 15.0
# A step of an outage waits no longer for its condition.
STEP_S = 12.0
# The operator notices after this time that a broker refuses its snapshot.
OPERATOR_S = 14.0
POLL_S = 0.002
FATES = ("returns", "is late", "is replaced", "is restored", "is restored", "is damaged")
SIDE_FAULTS = frozenset(("kill", "pause", "stop", "cut", "expire", "delete records", "elect preferred", "reassign"))

# An outage yields the seconds to wait, or a condition.
Steps = Iterator[float | Callable[[], object]]


def outage_plan_of(seed: int) -> Plan:
    """Two outages. `other` is the fate of one machine, and an `amount` lets leaders fail in a row before the cut."""
    choose = random.Random(f"outages {seed}")
    plan = plan_of(seed, SIDE_FAULTS)
    events = [event for event in plan.events[: choose.choice((0, 0, 0, 3, 18))] if event.at_s < QUIET_AT_S]
    for at_s in (choose.uniform(7, 12), choose.uniform(55, 62)):
        for_s = choose.choice((0.5, 3, 5, 9)) * choose.uniform(0.8, 1.2)
        outage = Event(round(at_s, 2), "outage", "leader", round(for_s, 2), choose.choice(FATES), choose.randrange(2))
        events.append(outage)
    return plan._replace(events=tuple(sorted(events)), closing="", has_slow_producers=False)


class OutageWorld(FlushingWorld):
    def __init__(self, plan: Plan, *, overrides: Mapping[str, str] | None = None) -> None:
        super().__init__(plan, overrides=overrides)
        self._choose_outage = random.Random(f"outage steps {plan.seed}")
        self._is_in_outage = False
        self.faults.add_kind("outage", self._begin_outage)

    def _maybe_cut_power(self, broker: SimBroker, chance: float) -> None:
        """Further cuts are rare here, because most outages have to run their course."""
        super()._maybe_cut_power(broker, chance / 10)

    def _begin_outage(self, event: Event, _leader: SimBroker) -> str | None:
        if self._is_in_outage or self.judge.in_debt:
            return None
        self._is_in_outage = True
        self.later(0, self._continue, self._outage(event))
        return f"an outage begins, after which one machine {event.other}"

    def _continue(self, steps: Steps) -> None:
        step = None if self.is_quiet else next(steps, None)
        if step is None:
            self._is_in_outage = False
        elif callable(step):
            self._poll(steps, step, self.loop.now + STEP_S)
        else:
            self.later(step, self._continue, steps)

    def _poll(self, steps: Steps, condition: Callable[[], object], deadline_s: float) -> None:
        if condition() or self.loop.now >= deadline_s:
            self._continue(steps)
        else:
            self.later(POLL_S, self._poll, steps, condition, deadline_s)

    def _outage(self, event: Event) -> Steps:
        choose = self._choose_outage
        victim = self.broker(f"b{choose.choice(self.judge.assignments[self.keys[0]])}")
        self._take_snapshot(victim)
        if event.amount:
            victim = yield from self._fail_leaders_in_a_row(victim)
        yield choose.choice((0.01, 0.3, 3)) * choose.random()
        was_healthy = self._out_of_sync() is None and self.faults.is_without_outage
        self._cut_all(event, victim)
        if was_healthy and event.other in ("returns", "is late", "is replaced"):
            yield from self._expect_leaders([each for each in self.brokers if each is not victim])

    # --- before the cut ---

    def _fail_leaders_in_a_row(self, victim: SimBroker) -> Iterator[float | Callable[[], object]]:
        """Lets two leaders fail after an append that not all replicas have copied, and the clients then pause.

        Returns the broker that has the snapshot.
        """
        choose, key, network = self._choose_outage, self.keys[0], self.network
        failed: list[SimBroker] = []
        for _ in range(2):
            state = self.judge.states[key]
            others = [each for each in self.judge.assignments[key] if each in state.isr and each != state.leader]
            if state.leader < 0 or not others:
                break
            leader, successor = self.broker(f"b{state.leader}"), f"b{others[0]}"
            yield lambda leader=leader: self.leads(leader.name, key)
            network.cut(leader.name, successor)
            self.faults.mend_later(STEP_S, lambda way=(leader.name, successor): network.mend(*way))
            yield lambda leader=leader: self._has_uncommitted(leader)
            yield 0.2 * choose.random()
            if failed:
                self._pause_producers()
                if choose.random() < 0.7:
                    self._take_snapshot(victim := leader)
            self.faults.apply(Event(self.loop.now, "kill", leader.name, NEVER_S))
            failed.append(leader)
            yield lambda leader=leader: self.judge.states[key].leader not in (leader.id, -1)
        for broker in failed[: choose.choice((1, 2))]:
            broker.start()
            yield lambda broker=broker: broker.id in self.judge.states[key].isr
        yield 1.0
        return victim

    def _has_uncommitted(self, broker: SimBroker) -> bool:
        partition = broker.partition(self.keys[0])
        return partition is not None and partition.log.durable_offset > max(
            partition.log.high_watermark, getattr(partition.leader, "epoch_start_offset", 0)
        )

    def _pause_producers(self) -> None:
        for process in [each.process for each in self.producers if not each.process.is_paused]:
            process.is_paused = True
            self.faults.mend_later(3 * STEP_S, lambda process=process: self.loop.resume(process))

    def _take_snapshot(self, broker: SimBroker) -> None:
        shutil.rmtree(self._snapshot, ignore_errors=True)
        shutil.copytree(os.path.join(self.disks.root, broker.name), self._snapshot)
        self.trace(f"a snapshot of {broker.name} is taken")

    @property
    def _snapshot(self) -> str:
        return os.path.join(self.disks.root, "snapshot")

    # --- the cut ---

    def _cut_all(self, event: Event, victim: SimBroker) -> None:
        choose, faults, fate = self._choose_outage, self.faults, event.other
        if choose.random() < 0.5:
            faults.apply(Event(self.loop.now, "zookeeper away", victim.name, event.for_s * choose.random()))
        for broker in self.brokers:
            broker.lose_power()
            broker.clock_error_ms = choose.choice((0, 0, 0, -3_600_000, 60_000))
            is_late = broker is victim and fate in ("is late", "is replaced")
            delay_s = choose.choice((NEVER_S, 30, 8)) if is_late else choose.choice((0, 0, 4)) * choose.random()
            if is_late and fate == "is replaced":
                delay_s = choose.choice((0, 8))
            faults.mend_later(event.for_s + delay_s, broker.start)
        self.trace(f"* all machines lose their power, and {victim.name} {fate}")
        if fate in ("is replaced", "is restored", "is damaged"):
            self.judge.in_debt.add(victim.name)
            self.judge.forget_ends(victim.name)
        if fate == "is replaced":
            self._replace(victim)
        elif fate == "is restored":
            self._restore(victim, event.for_s)
        elif fate == "is damaged":
            self._damage(victim)

    def _replace(self, broker: SimBroker) -> None:
        """The new machine reaches ZooKeeper and the other brokers, but a firewall closes its own port for a while."""
        self.disks.wipe(broker.name)
        self.network.closed_hosts.add(broker.name)
        self.faults.mend_later(
            self._choose_outage.choice((5, 60)), lambda: self.network.closed_hosts.discard(broker.name)
        )

    def _restore(self, broker: SimBroker, down_s: float) -> None:
        self.disks.wipe(broker.name)
        shutil.copytree(self._snapshot, os.path.join(self.disks.root, broker.name))
        self.disks.mark_synced(broker.name)

        def run_after_snapshot() -> None:
            if not broker.has_started and "older copy" in broker.last_failure:
                self.trace(f"the operator lets {broker.name} start on its snapshot")
                for name in (INCARNATION_FILE, STAMP_FILE):
                    for path in Path(self.disks.root, broker.name).glob(f"*/{name}"):
                        path.unlink()

        for attempt in range(1, 6):
            self.later(down_s + attempt * OPERATOR_S, run_after_snapshot)

    def _damage(self, broker: SimBroker) -> None:
        """Removes the journal, and turns the second half of the last segment of one log into zeros."""
        root = Path(self.disks.root, broker.name)
        for path in sorted(root.glob("*/kstore_journal")):
            shutil.rmtree(path)
        for path in sorted(root.glob(f"*/{self.keys[0]}/*.log"))[-1:]:
            content = path.read_bytes()
            path.write_bytes(content[: len(content) // 2].ljust(len(content), b"\0"))

    # --- after the cut ---

    def _expect_leaders(self, returning: list[SimBroker]) -> Steps:
        """Fails the run unless all partitions get leaders in time. A further fault excuses that."""
        faults = self.faults.counts.total()
        for _ in range(3):
            yield lambda: all(each.has_started and each.is_alive for each in returning)
        deadline_s = self.loop.now + RETURN_S
        while offline := [key for key in self.safe_keys if not self.leads_somewhere(key)]:
            if self.faults.counts.total() != faults:
                return
            if self.loop.now > deadline_s:
                self.fail(f"{offline[0]} has no leader {RETURN_S:.0f} s after {len(returning)} intact brokers returned")
                return
            yield 0.25

    def leads_somewhere(self, key: TopicPartition) -> bool:
        return any(self.leads(name, key) for name in self.broker_names)
