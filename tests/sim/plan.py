"""The plan of a seed: the cluster, its clients, and the faults with their times.

A plan consists of plain values, so that a failing plan can be reduced.
"""

import random
from typing import NamedTuple

TOPIC = "orders"
# Exists only where it is moved. It begins with one replica, although min.insync.replicas is 2.
SCRATCH = "scratch"
QUIET_AT_S = 100.0
END_S = 120.0
# The cluster must recover within this time after the faults have stopped.
PATIENCE_S = 50.0
NEVER_S = 1000.0
# The `other` of a hang in which the writeback holds all writers back.
CONGESTED = "congested"
# The `closing` of `all_disks_full.py`.
ALL_DISKS_FULL = "all disks full"


class Event(NamedTuple):
    """`who` is a broker's name, or its role at the time of the event: leader, follower or controller."""

    at_s: float
    kind: str
    who: str
    for_s: float = 0.0
    other: str = ""
    amount: float = 0.0

    def __str__(self) -> str:
        words = [f"{self.at_s:7.2f} s", self.kind, self.who]
        if self.other:
            words.append(f"- {self.other}")
        if self.for_s:
            words.append(f"for {self.for_s:.1f} s")
        if self.amount:
            words.append(f"({self.amount:g})")
        return " ".join(words)


class Plan(NamedTuple):
    seed: int
    brokers: int
    log_dirs: int
    partitions: int
    producers: tuple[tuple[int, bool], ...]  # acks, idempotent
    consumers: int
    events: tuple[Event, ...]
    quiet_at_s: float = QUIET_AT_S
    end_s: float = END_S
    # A last fault that removes one broker from the quiet cluster. The others must still accept acks=all.
    closing: str = ""
    transactional_ids: int = 0
    has_slow_producers: bool = False
    # A monitor keeps asking the brokers and changes a setting, and the clocks of the brokers differ.
    is_monitored: bool = False
    # Further settings of the topics.
    settings: tuple[tuple[str, str], ...] = ()

    def clock_offset_ms(self, broker: str) -> int:
        minutes = random.Random(f"clock {self.seed} {broker}").choice((0, 0, 20, -20))
        return minutes * 60_000 if self.is_monitored else 0


KINDS = (
    # kind, weight, shortest, longest
    ("kill", 5, 0.3, 15.0),
    ("power", 4, 0.5, 15.0),
    ("wipe", 1, 0.5, 10.0),
    ("pause", 3, 0.2, 14.0),
    ("stop", 2, 0.5, 8.0),
    ("cut", 3, 0.5, 20.0),
    ("cut one way", 2, 0.5, 20.0),
    ("isolate", 3, 0.5, 15.0),
    ("cut from zookeeper", 3, 0.5, 15.0),
    ("zookeeper away", 1, 0.5, 10.0),
    ("lose connections", 3, 0.0, 0.0),
    ("half open", 2, 0.0, 0.0),
    ("slow", 2, 2.0, 20.0),
    ("set clock", 1, 0.0, 0.0),
    ("expire", 3, 0.0, 0.0),
    ("drop session", 2, 0.0, 0.0),
    ("disk fails", 2, 2.0, 12.0),
    ("make topic", 2, 0.0, 0.0),
    ("delete topic", 1, 0.0, 0.0),
    ("depose", 2, 0.0, 0.0),
    ("delete records", 1, 0.0, 0.0),
    ("reassign", 2, 0.0, 0.0),
    ("elect preferred", 1, 0.0, 0.0),
)
PARTS = ("leader", "leader", "follower", "follower", "controller")


def full_disks(seed: int, names: list[str]) -> list[Event]:
    """In a fifth of the seeds some disks fill at about the same time.

    These events have their own random generator, so that they do not change the rest of the plan.
    """
    choose = random.Random(f"full disks {seed}")
    if choose.random() >= 0.2:
        return []
    at_s = 6 + (QUIET_AT_S - 16) * choose.random()
    return [
        Event(round(at_s + 4 * choose.random() ** 4, 2), "disk full", name, round(choose.uniform(0.3, 20), 2))
        for name in choose.sample(names, choose.randint(1, len(names)))
    ]


def hung_disks(seed: int, names: list[str]) -> list[Event]:
    """In a quarter of the seeds some disks hang, at about the same time or one after the other. The `amount` is the
    time until the event loop gets stuck too."""
    choose = random.Random(f"hung disks {seed}")
    if choose.random() >= 0.25:
        return []
    at_s, spread_s = choose.uniform(6, QUIET_AT_S - 45), choose.choice((2, 35))
    return [
        Event(
            round(at_s + spread_s * choose.random(), 2),
            "disk hangs",
            name,
            round(4 + 20 * choose.random() ** 2, 2),
            CONGESTED,
            amount=choose.choice((0, round(choose.uniform(0, 8), 2), NEVER_S)),
        )
        for name in choose.sample(names, choose.randint(1, len(names)))
    ]


def moves(seed: int, names: list[str]) -> list[Event]:
    """In a third of the seeds an operator starts, repeats, changes and cancels moves. `who` is the first replica of the
    target, `amount` their number, and `other` the topic. The copy to `who` makes no progress for `for_s`."""
    choose = random.Random(f"operator {seed}")
    if choose.random() >= 1 / 3:
        return []
    events, at_s = [], choose.uniform(6, 20)
    while at_s < QUIET_AT_S - 20:
        topic = choose.choice((TOPIC, SCRATCH, SCRATCH))
        for step in ("start", *choose.choices(("repeat", "change", "cancel"), k=choose.randrange(3))):
            if step in ("start", "change"):
                count = 3 if topic == TOPIC else choose.choice((1, 1, 1, 2, 3, 3))
                move = Event(0, "move", choose.choice(names), round(choose.uniform(0, 14), 2), topic, count)
            events.append(move._replace(at_s=round(at_s, 2), kind="cancel move" if step == "cancel" else "move"))
            at_s += 4 * choose.random()
        at_s += 14 * choose.random()
    return events


def plan_of(seed: int, kinds: frozenset[str] | None = None) -> Plan:
    """The plan that belongs to a seed."""
    choose = random.Random(f"plan {seed}")
    brokers = choose.choice((3, 3, 3, 3, 4, 5))
    names = [f"b{number}" for number in range(1, brokers + 1)]
    wanted = [each for each in KINDS if kinds is None or each[0] in kinds]
    # Half of the seeds use only a few kinds of faults, so each kind occurs more often.
    if choose.random() < 0.5:
        wanted = choose.sample(wanted, min(len(wanted), choose.randint(2, 4)))
    weights = [each[1] for each in wanted]
    events = []
    for _ in range(choose.choice((4, 8, 12, 18)) if wanted else 0):
        kind, _, shortest, longest = choose.choices(wanted, weights)[0]
        who = choose.choice(PARTS) if choose.random() < 0.6 else choose.choice(names)
        # Many short faults, few long ones.
        for_s = round(shortest + (longest - shortest) * choose.random() ** 2, 2) if longest else 0.0
        at_s = round(6 + (QUIET_AT_S - 12) * choose.random(), 2)
        amount = 0.0
        if kind == "set clock":
            amount = choose.choice((-3_600_000, -5_000, 5_000, 60_000, 3_600_000))
        elif kind == "slow":
            amount = choose.choice((0.02, 0.2, 1.0))
        events.append(Event(at_s, kind, who, for_s, choose.choice(names), amount))
    # Move some faults close together, because overlapping faults are the most dangerous.
    if events and choose.random() < 0.6:
        first = choose.choice(events)
        events = [
            event._replace(at_s=round(first.at_s + 4 * choose.random(), 2)) if choose.random() < 0.3 else event
            for event in events
        ]
    if kinds is None or "disk full" in kinds:
        events += full_disks(seed, names)
    if kinds is None or "disk hangs" in kinds:
        events += hung_disks(seed, names)
    if kinds is None or "move" in kinds:
        events += moves(seed, names)
    producers = [(-1, True), (-1, False)]
    if choose.random() < 0.5:
        producers.append((1, False))
    if choose.random() < 0.3:
        producers.append((-1, True))
    has_full_disks = kinds is None and random.Random(f"closing disks {seed}").random() < 0.2
    return Plan(
        seed,
        brokers,
        choose.choice((1, 1, 2)),
        choose.choice((1, 1, 2)),
        tuple(producers),
        choose.choice((1, 2)),
        tuple(sorted(events)),
        closing=ALL_DISKS_FULL if has_full_disks else choose.choice(("", "", "kill", "pause", "isolate")),
        # These values have their own random generators, so that they do not change the rest of the plan.
        transactional_ids=random.Random(f"transactions {seed}").choice((0, 0, 1, 2)),
        has_slow_producers=random.Random(f"slow producers {seed}").random() < 0.5,
        is_monitored=random.Random(f"monitor {seed}").random() < 0.5,
    )
