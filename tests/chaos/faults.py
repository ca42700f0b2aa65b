"""Faults as small objects that can be combined: `begin` injects the fault and describes it, `end` repairs it.

    fault = Kill(leader_of("orders"))
    with happening(fault, cluster):
        ...

A fault picks its broker when it begins: a `Target` returns the current controller, leader or coordinator. If the voters
name none, a fallback target is used.
"""

import contextlib
import errno
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Protocol

from tests.chaos.cluster import CLIENTS, VOTERS, Cluster, UnknownError, Voter, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.judge.java import JudgeError
from tests.judge.kstore import KstoreServer
from tests.slips.slips import SLIPS, segments

Target = Callable[[Cluster], int]


def any_broker(rng: random.Random) -> Target:
    """A random broker. The choice is made at once, so that it depends only on the seed."""
    place = rng.random()

    def chosen(cluster: Cluster) -> int:
        numbers = sorted(cluster.brokers)
        return numbers[int(place * len(numbers))]

    return chosen


def broker(number: int) -> Target:
    return lambda cluster: number


def role(find: Callable[[Cluster], int | None], otherwise: Target) -> Target:
    """The broker that has a role when the fault begins, or `otherwise` if the role is vacant or unknown."""

    def found(cluster: Cluster) -> int:
        with contextlib.suppress(UnknownError):
            number = find(cluster)
            if number is not None:
                return number
        return otherwise(cluster)

    return found


def controller(otherwise: Target | None = None) -> Target:
    return role(lambda cluster: cluster.controller(), otherwise or broker(1))


def coordinator(otherwise: Target | None = None) -> Target:
    return role(lambda cluster: cluster.coordinator(), otherwise or broker(1))


def transaction_coordinator(otherwise: Target | None = None) -> Target:
    return role(lambda cluster: cluster.transaction_coordinator(), otherwise or broker(1))


def leader_of(topic: str, partition: int = 0, otherwise: Target | None = None) -> Target:
    return role(lambda cluster: cluster.leader(topic, partition), otherwise or broker(1))


def follower_of(topic: str, partition: int = 0, otherwise: Target | None = None) -> Target:
    return role(lambda cluster: cluster.follower(topic, partition), otherwise or broker(1))


class Fault(Protocol):
    def begin(self, cluster: Cluster) -> str:
        """Injects the fault, and returns its description."""

    def end(self, cluster: Cluster) -> None:
        """Repairs the fault, without waiting for full recovery. It is safe to call after a failed `begin`."""


@contextmanager
def happening(fault: Fault, cluster: Cluster) -> Iterator[str]:
    try:
        yield fault.begin(cluster)
    finally:
        fault.end(cluster)


class OnBroker:
    """A fault of one broker. `struck` is the id of that broker once the fault has begun."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.struck = 0

    def choose(self, cluster: Cluster) -> int:
        self.struck = self.target(cluster)
        return self.struck


class Kill(OnBroker):
    """Kills the broker with SIGKILL. `end` restarts it."""

    def begin(self, cluster: Cluster) -> str:
        cluster.kill(self.choose(cluster))
        return f"kill -9 of broker {self.struck}"

    def end(self, cluster: Cluster) -> None:
        if self.struck:
            cluster.bring_up(self.struck)


class Stop(OnBroker):
    """Stops the broker by a controlled shutdown. `end` restarts it."""

    def begin(self, cluster: Cluster) -> str:
        number = self.choose(cluster)
        if cluster.brokers[number].server.is_running:
            cluster.brokers[number].server.signal(signal.SIGCONT)  # a paused process cannot handle SIGTERM
        cluster.stop(number)
        return f"controlled shutdown of broker {self.struck}"

    def end(self, cluster: Cluster) -> None:
        if self.struck:
            cluster.bring_up(self.struck)


class Pause(OnBroker):
    """SIGSTOP, and SIGCONT at the end."""

    def begin(self, cluster: Cluster) -> str:
        number = self.choose(cluster)
        if cluster.brokers[number].server.is_running:
            cluster.brokers[number].server.signal(signal.SIGSTOP)
        return f"SIGSTOP of broker {number}"

    def end(self, cluster: Cluster) -> None:
        if self.struck and cluster.brokers[self.struck].server.is_running:
            cluster.brokers[self.struck].server.signal(signal.SIGCONT)


class Bounces(OnBroker):
    """Stops or kills a broker and restarts it, `count` times. All of that happens in `begin`."""

    def __init__(self, target: Target, *, count: int, hard: bool, between: Callable[[Cluster], object]) -> None:
        super().__init__(target)
        self.count = count
        self.hard = hard
        self.between = between

    def begin(self, cluster: Cluster) -> str:
        struck = []
        for _ in range(self.count):
            number = self.choose(cluster)
            struck.append(number)
            (cluster.kill if self.hard else cluster.stop)(number)
            cluster.bring_up(number)
            self.between(cluster)
        return f"{'hard' if self.hard else 'clean'} bounces of brokers {struck}"

    def end(self, cluster: Cluster) -> None:
        if self.struck:
            cluster.bring_up(self.struck)


class RollingRestart:
    """Restarts each broker in turn, each time after all replicas are in sync. All of that happens in `begin`."""

    def __init__(self, *, hard: bool = False, timeout: float = 60) -> None:
        self.hard = hard
        self.timeout = timeout

    def begin(self, cluster: Cluster) -> str:
        for number in cluster.brokers:
            cluster.wait_until_in_sync(self.timeout)
            (cluster.kill if self.hard else cluster.stop)(number)
            cluster.bring_up(number)
        return f"rolling restart of all, {'by kill -9' if self.hard else 'in order'}"

    def end(self, cluster: Cluster) -> None:
        for number in cluster.brokers:
            cluster.bring_up(number)


# --- the network ---

BOTH, ONE_WAY, RESET = "both ways", "one way", "torn"


class Cut(OnBroker):
    """Cuts the network between a broker and another broker, the voters, or all clients."""

    def __init__(self, target: Target, other: Target | str, how: str = BOTH) -> None:
        super().__init__(target)
        self.other = other
        self.how = how
        self.pair: tuple[str, str] | None = None

    def begin(self, cluster: Cluster) -> str:
        one = self.choose(cluster)
        other = self.other if isinstance(self.other, str) else str(self.other(cluster))
        if other == str(one):
            other = str(next(number for number in sorted(cluster.brokers) if number != one))
        self.pair = (str(one), other)
        cut(cluster, *self.pair, self.how)
        return f"network cut between broker {one} and {other}, {self.how}"

    def end(self, cluster: Cluster) -> None:
        if self.pair is not None:
            cluster.network.heal(*self.pair)


class Isolate(OnBroker):
    """Cuts a broker off from all other brokers and from the voters. Clients can still reach it."""

    def __init__(self, target: Target, how: str = BOTH) -> None:
        super().__init__(target)
        self.how = how

    def others(self, cluster: Cluster) -> list[str]:
        return [each.name for each in cluster.brokers.values() if each.id != self.struck] + [VOTERS]

    def begin(self, cluster: Cluster) -> str:
        name = str(self.choose(cluster))
        for other in self.others(cluster):
            cut(cluster, name, other, self.how)
        return f"broker {name} cut off, {self.how}"

    def end(self, cluster: Cluster) -> None:
        if self.struck:
            for other in self.others(cluster):
                cluster.network.heal(str(self.struck), other)


def cut(cluster: Cluster, one: str, other: str, how: str) -> None:
    if how == BOTH:
        cluster.network.cut(one, other)
    elif how == ONE_WAY:
        cluster.network.cut_one_way(one, other)
    else:
        cluster.network.reset(one, other)


class Slow:
    """Adds `delay_s` in each direction between brokers and to the voters, and optionally to clients."""

    def __init__(self, delay_s: float, *, clients: bool = False) -> None:
        self.delay_s = delay_s
        self.clients = clients

    def pairs(self, cluster: Cluster) -> Iterator[tuple[str, str]]:
        names = [each.name for each in cluster.brokers.values()]
        for index, one in enumerate(names):
            for other in names[index + 1 :]:
                yield one, other
            yield one, VOTERS
            if self.clients:
                yield CLIENTS, one

    def begin(self, cluster: Cluster) -> str:
        for pair in self.pairs(cluster):
            cluster.network.slow(*pair, self.delay_s)
        return f"{self.delay_s * 1000:.0f} ms each way between brokers"

    def end(self, cluster: Cluster) -> None:
        for pair in self.pairs(cluster):
            cluster.network.slow(*pair, 0)


# --- the voters ---


class VotersAway:
    """Stops, kills or pauses all voters. `end` brings them back."""

    def __init__(self, how: str = "stopped") -> None:
        self.how = how

    def choose(self, cluster: Cluster) -> Sequence[Voter]:
        return cluster.voters

    def begin(self, cluster: Cluster) -> str:
        struck = [each for each in self.choose(cluster) if each.is_running]
        for server in struck:
            if self.how == "paused":
                server.signal(signal.SIGSTOP)
            elif self.how == "killed":
                server.kill()
            else:
                server.stop()
        return f"{len(struck)} of {len(cluster.voters)} voters {self.how}"

    def end(self, cluster: Cluster) -> None:
        for server in cluster.voters:
            if server.is_running:
                server.signal(signal.SIGCONT)
            else:
                server.spawn_only()
        for server in cluster.voters:
            server.wait_until_ready()


class VoterFallsSilent(OnBroker):
    """The voter that a broker is connected to is switched off, so its connections neither respond nor close."""

    def begin(self, cluster: Cluster) -> str:
        cluster.network.strand(str(self.choose(cluster)), VOTERS)
        return f"the voter of broker {self.struck} falls silent"

    def end(self, cluster: Cluster) -> None:
        """Does nothing, because the broker has to notice it and connect again by itself."""


class ActiveControllerAway(VotersAway):
    """Stops, kills or pauses the leader of the KRaft controllers."""

    def choose(self, cluster: Cluster) -> Sequence[Voter]:
        assert isinstance(cluster, KraftCluster)
        return [cluster.active_controller()]


class EndSession(OnBroker):
    """Closes the ZooKeeper session of a running broker from outside."""

    def begin(self, cluster: Cluster) -> str:
        number = self.choose(cluster)
        assert isinstance(cluster, ZooKeeperCluster)
        try:
            had_one = cluster.end_session(number)
        except UnknownError:
            had_one = False
        return f"session of broker {number} ended" if had_one else f"broker {number} had no session"

    def end(self, cluster: Cluster) -> None:
        """Does nothing, because the broker registers again by itself."""


# --- disks ---


class DiskFails(OnBroker):
    """Makes all writes to one disk of a broker fail. `end` repairs the disk, and by default restarts the broker."""

    def __init__(self, target: Target, *, error_number: int = errno.EIO, disk: int = 0, restart: bool = True) -> None:
        super().__init__(target)
        self.error_number = error_number
        self.disk = disk
        self.restart = restart

    def begin(self, cluster: Cluster) -> str:
        number = self.choose(cluster)
        # A broker exits when all its log directories have failed.
        if len(cluster.brokers[number].disks) == 1:
            cluster.down.add(number)
        cluster.brokers[number].disks[self.disk].fail(self.error_number)
        return f"{errno.errorcode[self.error_number]} on disk {self.disk} of broker {number}"

    def end(self, cluster: Cluster) -> None:
        if not self.struck:
            return
        cluster.brokers[self.struck].disks[self.disk].mend()
        if self.restart and cluster.brokers[self.struck].server.is_running:
            cluster.kill(self.struck)
        cluster.bring_up(self.struck)


class DiskHangs(OnBroker):
    """Holds back all writes to one disk of a broker, or only its fsyncs. The broker has to return by itself.

    The hang ends after `LONGEST_S` at the latest, because another fault may wait for a stop of that broker.
    """

    LONGEST_S = 40

    def __init__(self, target: Target, *, only_syncs: bool = False) -> None:
        super().__init__(target)
        self.only_syncs = only_syncs

    def begin(self, cluster: Cluster) -> str:
        disk = cluster.brokers[self.choose(cluster)].disks[0]
        self._timer = threading.Timer(self.LONGEST_S, disk.mend)
        self._timer.start()
        disk.hang(only_syncs=self.only_syncs)
        return f"{'fsyncs' if self.only_syncs else 'writes'} hang on disk 0 of broker {self.struck}"

    def end(self, cluster: Cluster) -> None:
        if self.struck:
            self._timer.cancel()
            cluster.brokers[self.struck].disks[0].mend()


# --- the operator ---


class OperatorSlips(OnBroker):
    """Stops or kills a broker, and slips with the files of one of its partitions. `end` restarts it.

    The files are left alone while a replica is out of sync, because only one broker at a time may lose data.
    """

    def __init__(self, target: Target, name: str, *, place: float, is_killed: bool) -> None:
        """`place` is between 0 and 1, and chooses the partition."""
        super().__init__(target)
        self.name = name
        self.place = place
        self.is_killed = is_killed

    def begin(self, cluster: Cluster) -> str:
        struck = cluster.brokers[self.choose(cluster)]
        try:
            is_safe = not cluster.down and not cluster.out_of_sync() and isinstance(struck.server, KstoreServer)
        except UnknownError:
            is_safe = False
        stop = (Kill if self.is_killed else Stop)(broker(struck.id)).begin(cluster)
        found = [each for disk in struck.disks for each in sorted(disk.directory.glob("*-[0-9]")) if segments(each)]
        if not is_safe or not found:
            return stop
        partition = found[int(self.place * len(found))]
        cluster.harmed.add(partition.name)
        with contextlib.suppress(FileNotFoundError):  # A log may have no file with its epochs yet.
            SLIPS[self.name](partition)
        return f"{stop}, then {self.name} at {partition.name}"

    def end(self, cluster: Cluster) -> None:
        """An empty directory is refused while its partitions have no other leader, so the start is repeated."""

        def has_started() -> bool:
            try:
                cluster.bring_up(self.struck)
            except JudgeError as error:
                if "mount the disk" not in str(error):
                    raise
            return self.struck not in cluster.down

        if self.struck:
            eventually(has_started, wanted=bool, timeout=60, what=f"broker {self.struck} starts")


# --- combined faults ---


class Together:
    """Overlapping faults. `end` repairs network, voters and hung disks first, because brokers need them to start.

    A broker after a slip starts last, because it may need the others as leaders.
    """

    def __init__(self, faults: Sequence[Fault], between_s: float = 0) -> None:
        self.faults = faults
        self.between_s = between_s

    def begin(self, cluster: Cluster) -> str:
        words = []
        for fault in self.faults:
            words.append(fault.begin(cluster))
            time.sleep(self.between_s)
        return ", and ".join(words)

    def end(self, cluster: Cluster) -> None:
        def order(fault: Fault) -> tuple[bool, bool]:
            return not isinstance(fault, Cut | Isolate | Slow | VotersAway | DiskHangs), isinstance(
                fault, OperatorSlips
            )

        for fault in sorted(self.faults, key=order):
            fault.end(cluster)


def heal_everything(cluster: Cluster, timeout: float = 60) -> None:
    """Repairs all faults, and waits until every broker is registered and every replica is in sync."""
    cluster.network.heal()
    for server in cluster.voters:
        if not server.is_running:
            server.start()
        server.signal(signal.SIGCONT)
    for each in cluster.brokers.values():
        for disk in each.disks:
            disk.mend()
        if each.server.is_running:
            each.server.signal(signal.SIGCONT)
        cluster.bring_up(each.id)
    eventually(
        cluster.registered, wanted=lambda found: found == set(cluster.brokers), timeout=timeout, what="registered"
    )
    cluster.wait_until_in_sync(timeout)
