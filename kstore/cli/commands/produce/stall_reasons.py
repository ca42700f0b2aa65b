"""Asks the brokers why records are not acknowledged, because librdkafka retries their refusals in silence."""

import argparse
import math
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, some_of

if TYPE_CHECKING:
    from kstore.cli.clients.partition import Partition
    from kstore.cli.clients.survey import Survey
    from kstore.cli.inspection.problems import Problems

# The brokers are asked after a stall of this length, and again at this interval while it lasts.
FIRST_QUESTION_S, INTERVAL_S = 2.0, 5.0
TIMEOUT_S = 2.0
STATUS = "see `kstore cluster status`"
AUTO_CREATE = "auto.create.topics.enable"


class Diagnosis(NamedTuple):
    """Without a `reason`, `doubt` says why the brokers could not tell one. Both are empty if they report nothing."""

    reason: str = ""
    doubt: str = ""


class StallReasons:
    def __init__(self, options: argparse.Namespace, acks: str) -> None:
        self._options = options
        self._needs_all_replicas = acks in ("all", "-1")
        self._asked_s = -math.inf
        self._last = Diagnosis()

    def new_reason(self, stalled_s: float) -> str:
        """Asks if that is due. Empty unless the brokers give another reason than the last time."""
        if stalled_s < FIRST_QUESTION_S or time.monotonic() - self._asked_s < INTERVAL_S:
            return ""
        known, reason = self._last.reason, self.diagnosis().reason
        return "" if reason == known else reason

    def diagnosis(self) -> Diagnosis:
        from kstore.cli.clients.pool import Pool
        from kstore.cli.clients.survey import Survey

        try:
            with Pool.from_options(self._options) as pool:
                pool.timeout = min(TIMEOUT_S, pool.timeout)
                self._last = self._diagnose(Survey(pool))
        except CommandError as error:
            self._last = Diagnosis(doubt=f"the brokers cannot be asked for the reason: {error}")
        self._asked_s = time.monotonic()
        return self._last

    def _diagnose(self, survey: Survey) -> Diagnosis:
        from kstore.cli.inspection.problems import NOT_REPORTED, read_problems

        topic, number = self._options.topic, self._options.partition
        if topic not in survey.topics:
            return Diagnosis(_why_missing(survey, topic))
        partitions = [each for each in survey.topics[topic] if number in (None, each.number)]
        problems = read_problems(survey)
        reasons = list(_of_problems(problems, partitions, needs_all_replicas=self._needs_all_replicas))
        if self._needs_all_replicas:
            reasons += _of_replicas(survey, problems, partitions)
        if reasons:
            return Diagnosis(f"{', and '.join(reasons)}; {STATUS}")
        doubts = survey.silent | {broker: why for broker, why in problems.unknown.items() if why != NOT_REPORTED}
        if doubts:
            broker = min(doubts)
            return Diagnosis(doubt=f"it is unknown whether broker {broker} has a problem: {doubts[broker]}; {STATUS}")
        return Diagnosis()


def _why_missing(survey: Survey, topic: str) -> str:
    """The brokers do not say why an automatic creation has failed, so this asks them to validate one."""
    from kstore.cli.admin.changes import TopicExistsError, create_topic
    from kstore.cli.inspection.configs import read_broker_values

    if any(each.get(AUTO_CREATE) == "false" for each in read_broker_values(survey, [AUTO_CREATE]).values()):
        return f"there is no such topic, and {AUTO_CREATE} is false; run `kstore topics create {topic}`"
    try:
        create_topic(survey.pool, topic, -1, -1, {}, validate_only=True)
    except TopicExistsError:
        return ""
    except CommandError as error:
        return f"the topic cannot be created: {error}"
    return f"the brokers have not created the topic; run `kstore topics create {topic}`"


def _of_problems(problems: Problems, partitions: list[Partition], *, needs_all_replicas: bool) -> Iterator[str]:
    from kstore.cli.inspection.problems import OUT_OF_TOUCH
    from kstore.protocol.problem_kinds import ProblemKind

    disks = {ProblemKind.FULL_DISK: "is full", ProblemKind.HUNG_DISK: "hangs", ProblemKind.FAILED_DISK: "has failed"}
    replicas = {
        broker for each in partitions for broker in each.replicas if needs_all_replicas or each.leader in (broker, None)
    }
    for row in problems.rows:
        if brokers := brokers_text(sorted(replicas.intersection(row["brokers"]))):
            if row["kind"] in disks:
                yield f"the disk with {row['log_dir']} on {brokers} {disks[row['kind']]}"
            elif row["kind"] in OUT_OF_TOUCH:
                yield f"{brokers} reports the problem {row['title']!r}"


def _of_replicas(survey: Survey, problems: Problems, partitions: list[Partition]) -> Iterator[str]:
    from kstore.cli.clients.partition import UNDER_MIN_ISR
    from kstore.cli.inspection.monitor import surveyed_status

    status = surveyed_status(survey, partitions, problems)
    # Without the permission to read min.insync.replicas, any missing replica may be the reason.
    rows = [row for row in status.failing if row["state"] == UNDER_MIN_ISR or row["topic"] not in status.min_isr]
    if rows := [row for row in rows if row["leader"] is not None]:
        names = some_of([f"{row['topic']}-{row['partition']}" for row in rows], 3)
        absent = brokers_text(sorted({each for row in rows for each in row["replicas"] if each not in row["isr"]}))
        needed = f"min.insync.replicas={rows[0]['min_isr']}, " if status.min_isr else ""
        yield f"too few replicas of {names} are in sync ({needed}missing: {absent})"
