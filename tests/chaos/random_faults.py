"""A random sequence of faults of every kind, determined by one seed. Some faults overlap."""

import errno
import random
import time
from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from tests.chaos.bit_rot import BitRot
from tests.chaos.cluster import CLIENTS, VOTERS, Cluster
from tests.chaos.faults import (
    BOTH,
    ONE_WAY,
    RESET,
    ActiveControllerAway,
    Cut,
    DiskFails,
    DiskHangs,
    EndSession,
    Fault,
    Isolate,
    Kill,
    OperatorSlips,
    Pause,
    Slow,
    Stop,
    Target,
    Together,
    VoterFallsSilent,
    VotersAway,
    any_broker,
    controller,
    coordinator,
    follower_of,
    leader_of,
    transaction_coordinator,
)
from tests.chaos.tiered import StoreAway
from tests.judge.java import JudgeError
from tests.slips.slips import SLIPS

LASTS_S = (0.5, 8.0)
# A hang lasts so much longer, because a broker reacts only after 5 s.
HANG_S = 4.5
QUIET_S = (0.5, 4.0)
# The odds that a second fault begins while the first lasts.
TOGETHER = 0.25


class Choice(NamedTuple):
    weight: int
    make: Callable[[random.Random, Target], Fault]


def slip(rng: random.Random, target: Target) -> Fault:
    return OperatorSlips(target, rng.choice(sorted(SLIPS)), place=rng.random(), is_killed=rng.random() < 0.5)


def choices(*, disks_fail: bool, kraft: bool = False, tiered: bool = False) -> dict[str, Choice]:
    hows = (BOTH, BOTH, ONE_WAY, RESET)
    found = {
        "kill": Choice(5, lambda rng, target: Kill(target)),
        "stop": Choice(2, lambda rng, target: Stop(target)),
        "slip": Choice(5, slip),
        "pause": Choice(4, lambda rng, target: Pause(target)),
        "cut": Choice(3, lambda rng, target: Cut(target, any_broker(rng), rng.choice(hows))),
        "cut from voters": Choice(2, lambda rng, target: Cut(target, VOTERS, rng.choice(hows))),
        "cut from clients": Choice(1, lambda rng, target: Cut(target, CLIENTS, rng.choice(hows))),
        "isolate": Choice(3, lambda rng, target: Isolate(target, rng.choice(hows))),
        "slow": Choice(1, lambda rng, target: Slow(rng.choice((0.02, 0.1, 0.4)))),
        "silent voter": Choice(2, lambda rng, target: VoterFallsSilent(target)),
        "voters away": Choice(1, lambda rng, target: VotersAway(rng.choice(("killed", "paused")))),
    }
    if kraft:
        found["controller away"] = Choice(4, lambda rng, target: ActiveControllerAway(rng.choice(("killed", "paused"))))
    else:
        found["end session"] = Choice(2, lambda rng, target: EndSession(target))
    if tiered:
        found["store away"] = Choice(5, lambda rng, target: StoreAway())
        found["kill without store"] = Choice(5, lambda rng, target: Together([Kill(target), StoreAway()]))
    if disks_fail:
        found["full disk"] = Choice(1, lambda rng, target: DiskFails(target, error_number=errno.ENOSPC))
        found["hung disk"] = Choice(4, lambda rng, target: DiskHangs(target, only_syncs=rng.random() < 0.4))
        found["damage"] = Choice(14, lambda rng, target: BitRot(target, rng.random()))
        found["broken disk"] = Choice(1, lambda rng, target: DiskFails(target, error_number=errno.EIO))
    return found


def targets(rng: random.Random, topic: str, partitions: int) -> Target:
    anybody = any_broker(rng)
    partition = rng.randrange(partitions)
    return rng.choice(
        [
            controller(anybody),
            coordinator(anybody),
            transaction_coordinator(anybody),
            leader_of(topic, partition, anybody),
            follower_of(topic, partition, anybody),
            anybody,
        ]
    )


class Planned(NamedTuple):
    """The next fault, which begins after a quiet time of `after_s`. `kinds` has the names of its parts."""

    after_s: float
    lasts_s: float
    kinds: tuple[str, ...]
    fault: Fault


class RandomFaults:
    def __init__(
        self,
        topic: str,
        partitions: int,
        *,
        seed: str,
        disks_fail: bool,
        kraft: bool = False,
        tiered: bool = False,
        say: Callable[[str], None] = print,
    ) -> None:
        self.topic = topic
        self.partitions = partitions
        self.rng = random.Random(seed)
        self.say = say
        self.counts: Counter[str] = Counter()
        self._choices = choices(disks_fail=disks_fail, kraft=kraft, tiered=tiered)

    def plan(self) -> Planned:
        """Returns the next fault of the sequence, which depends only on the seed."""
        rng = self.rng
        after_s, lasts_s = rng.uniform(*QUIET_S), rng.uniform(*LASTS_S)
        kind, fault = self._one()
        if rng.random() >= TOGETHER:
            return Planned(after_s, lasts_s, (kind,), fault)
        other, second = self._one()
        return Planned(after_s, lasts_s, (kind, other), Together([fault, second], rng.uniform(0, 2)))

    def _one(self) -> tuple[str, Fault]:
        names = sorted(self._choices)
        (name,) = self.rng.choices(names, [self._choices[name].weight for name in names])
        return name, self._choices[name].make(self.rng, targets(self.rng, self.topic, self.partitions))

    def run(self, cluster: Cluster, seconds: float) -> None:
        """Injects faults for `seconds`. Raises if one cannot be injected or repaired, as when a restart fails."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            planned = self.plan()
            time.sleep(planned.after_s)
            self._happen(cluster, planned)
            self.counts.update(planned.kinds)
            cluster.check_alive()

    def _happen(self, cluster: Cluster, planned: Planned) -> None:
        began, lasts_s = time.monotonic(), planned.lasts_s + HANG_S * ("hung disk" in planned.kinds)
        try:
            self.say(f"{planned.fault.begin(cluster)}, for {lasts_s:.1f} s")
            time.sleep(max(0.0, lasts_s - (time.monotonic() - began)))
        finally:
            self._end(cluster, planned.fault)

    def _end(self, cluster: Cluster, fault: Fault) -> None:
        """Repairs a fault. A broker cannot start without the voters, so a failure heals the network and retries."""
        try:
            fault.end(cluster)
        except JudgeError as error:
            self.say(f"not ended: {str(error).splitlines()[0]}; the network is healed")
            cluster.network.heal()
            fault.end(cluster)
