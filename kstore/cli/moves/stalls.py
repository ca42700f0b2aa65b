"""Finds out whether moves make progress, and if not, why."""

from collections import deque
from collections.abc import Mapping

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_broker_values, read_topic_configs
from kstore.cli.inspection.disks import read_disks
from kstore.cli.inspection.moves import Move
from kstore.cli.inspection.problems import read_problems
from kstore.cli.terminal.output import some_of
from kstore.cli.terminal.places import Key
from kstore.common.units import size_text
from kstore.protocol.problem_kinds import ProblemKind

RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
LISTS = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
BLOCKING = (
    ProblemKind.FULL_DISK,
    ProblemKind.HUNG_DISK,
    ProblemKind.LOST_RECORDS,
    ProblemKind.NO_CONTROLLER,
    ProblemKind.NO_CONTACT,
    ProblemKind.NO_ZOOKEEPER,
)
# A throttled copy advances in bursts, so a shorter time says little.
WINDOW_S = 10.0
MAX_CAUSES = 3


class Pace:
    """How fast the bytes that are still missing decrease. Producers add to them while the brokers copy."""

    def __init__(self) -> None:
        self._samples = deque[tuple[float, int]]()
        self.left_s: float | None = None
        self.is_stalled = False

    def add(self, now_s: float, missing: int) -> None:
        self._samples.append((now_s, missing))
        then_s, before = self._samples.popleft()
        while self._samples and self._samples[0][0] <= now_s - WINDOW_S:
            then_s, before = self._samples.popleft()
        self._samples.appendleft((then_s, before))
        self.left_s = missing * (now_s - then_s) / (before - missing) if missing < before else None
        self.is_stalled = self.left_s is None and now_s - then_s >= WINDOW_S


class Causes:
    """One look at the brokers, for the reasons why moves wait."""

    def __init__(self, survey: Survey) -> None:
        self.survey = survey
        problems = read_problems(survey)
        self._problems = [row for row in problems.rows if row["kind"] in BLOCKING]
        self.disks = read_disks(survey, skipped=problems.brokers_with(ProblemKind.HUNG_DISK))

    def obstacle(self, key: Key, move: Move) -> str | None:
        """What keeps a move from ending, however long it copies."""
        if (partition := self.survey.partitions.get(key)) is None:
            return "the topic is being deleted"
        if partition.leader is None:
            return f"{key[0]}-{key[1]} has no leader"
        copying = sorted(set(move.adding) - set(partition.isr))
        awaited = copying or sorted(set(move.target) - set(partition.isr))
        for row in self._problems:
            concerned = {*awaited} if row["kind"] == ProblemKind.FULL_DISK else {*awaited, partition.leader}
            if (found := concerned & set(row["brokers"])) and (row["topic"], row["partition"]) in (key, (None, None)):
                return f'broker {min(found)} reports "{row["title"]}"'
        for broker in awaited:
            if broker not in self.survey.brokers:
                return f"broker {broker} is down"
            if broker in self.survey.silent:
                return f"broker {broker} does not respond"
            if broker in self.disks and key not in self.disks[broker].replicas:
                return f"broker {broker} has not opened the replica's directory (see its output)"
        return f"broker {awaited[0]} is out of sync" if awaited and not copying else None

    def obstacles(self, moves: Mapping[Key, Move]) -> str:
        return some_of(sorted({text for each in moves.items() if (text := self.obstacle(*each))}), MAX_CAUSES)

    def throttle(self, moves: Mapping[Key, Move]) -> str:
        """Describes the throttle of these moves. Empty if they have none."""
        survey = self.survey.aside()
        lists = read_topic_configs(survey, sorted({topic for topic, _ in moves}), list(LISTS))
        if not any(row["value"] for rows in lists.values() for row in rows):
            return ""
        rates = [int(rate) for own in read_broker_values(survey, list(RATES)).values() for rate in own.values()]
        limit = f" to {size_text(min(rates))}/s" if rates else ""
        return f"the throttle limits the copying{limit}. Raise --throttle well above the rate of the producers"
