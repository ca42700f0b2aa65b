"""The tiered plan of a seed: the first part of its ordinary plan, with faults of the store and changes of settings."""

import random

from kstore.cluster.tiered import DELETE_KEY, KEY
from tests.sim.plan import PARTS, Event, Plan, plan_of
from tests.sim.tiered.store import Trouble

QUIET_AT_S = 70.0
LAST_FAULT_S = QUIET_AT_S - 5
SEGMENT_BYTES, OBJECT_BYTES, BLOCK_BYTES, RESERVE_BYTES = 2048, 1500, 800, 16384
ON = {KEY: "true", DELETE_KEY: "false"}
OFF = {KEY: "false", DELETE_KEY: "true"}
NOT_YET = {KEY: "false"}
# The `other` of a fault of the store that hits all brokers.
EVERYONE = "everyone"
# Events that follow each other closely, and the share of the seeds that have them.
BURSTS = (
    (0.5, ("reassign", "elect preferred") * 5),
    (0.2, ("tiering off", "delete records", "tiering on", "expire") * 3),
    (0.2, ("delete records", "pause") * 3),
)


def burst(choose: random.Random, kinds: tuple[str, ...]) -> list[Event]:
    events, at_s = [], choose.uniform(10, LAST_FAULT_S - 15)
    for kind in kinds:
        at_s += 5 * choose.random() ** 3
        events.append(Event(round(at_s, 2), kind, "leader", round(choose.uniform(1, 12), 2)))
    return events


def store_faults(choose: random.Random, others: list[Event]) -> list[Event]:
    """Half of them begin just before another event. The `amount` is the delay of a slow or late request."""
    events = []
    for trouble in choose.choices(list(Trouble), (4, 3, 3, 2, 2, 1), k=choose.choice((2, 4, 8))):
        is_close = others and choose.random() < 0.5
        at_s = choose.choice(others).at_s - 3 * choose.random() if is_close else choose.uniform(1, LAST_FAULT_S)
        delay_s = choose.choice((0.1, 0.5, 3) if trouble is Trouble.SLOW else (0.05, 0.3, 2, 8))
        who, other = choose.choice((("b1", EVERYONE), ("leader", "")))
        events.append(Event(round(at_s, 2), trouble.value, who, round(choose.uniform(1, 25), 2), other, delay_s))
    return events


def tiered_plan_of(seed: int) -> Plan:
    plan, choose = plan_of(seed), random.Random(f"tiered {seed}")
    events = [event for event in plan.events if event.at_s < LAST_FAULT_S]

    def add(*kinds: str) -> None:
        times = sorted(round(choose.uniform(6, LAST_FAULT_S), 2) for _ in kinds)
        for at_s, kind in zip(times, kinds, strict=True):
            who = choose.choice(PARTS) if kind == "wipe" else "b1"
            events.append(Event(at_s, kind, who, round(choose.uniform(1, 14), 2)))

    local = choose.choice((("bytes", "0"), ("bytes", "0"), ("bytes", "4000"), ("ms", "5000")))
    settings = {**ON, f"local.retention.{local[0]}": local[1]}
    settings |= choose.choice(({}, {}, {}, {"retention.bytes": "12000"}, {"retention.ms": "30000"}))
    settings |= choose.choice(({}, {}, {"segment.ms": "4000"}))
    if choose.random() < 0.2:
        settings |= NOT_YET
        add("tiering on")
    for share, kinds in (
        (0.25, ("tiering off", "tiering on", "tiering on")),
        (0.3, ("delete records",) * 2),
        (0.3, ("wipe", "elect preferred")),
        (0.2, ("make topic", "delete topic", "make topic")),
        (0.2, ("make topic", "unclean election", "unclean election")),
    ):
        if choose.random() < share:
            add(*kinds)
    for share, kinds in BURSTS:
        if choose.random() < share:
            events += burst(choose, kinds)
    events += store_faults(choose, events)
    # Restored settings would undo a switch, and turning off needs no folder.
    has_switch = any(event.kind.startswith("tiering") for event in events)
    for kind in ("store full", *(() if has_switch else ("hide folders", "older settings"))):
        if choose.random() < (0.2 if kind == "store full" else 0.5):
            events += burst(choose, (kind, choose.choice(("kill", "stop", "expire")), kind))
    return plan._replace(
        events=tuple(sorted(events)), settings=tuple(settings.items()), quiet_at_s=QUIET_AT_S, end_s=0, closing=""
    )
