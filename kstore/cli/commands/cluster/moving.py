"""`kstore cluster rebalance` and `drain`: move the replicas of all topics, and then elect the preferred leaders.

Both plan from the state in which the cluster will be when its running moves have ended. So the same command continues
after an interruption, and finds nothing to do after a complete run.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import groupby

from kstore.cli.admin.alter_configs import alter_topics
from kstore.cli.admin.elections import elect_preferred
from kstore.cli.admin.min_isr import MIN_ISR
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.partition import Partition
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_values
from kstore.cli.inspection.topics import is_internal, total
from kstore.cli.moves.alter_replicas import start_moves
from kstore.cli.moves.cluster_state import State
from kstore.cli.moves.move_check import check_moves
from kstore.cli.moves.placement import Placement, evacuate, spread
from kstore.cli.moves.plan import PLAN_COLUMNS, Plan, print_totals
from kstore.cli.moves.removal import Removal, warn_of_replication_factors
from kstore.cli.moves.throttle import throttling
from kstore.cli.moves.waiting import Deadline, wait_for_moves
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import Column, brokers_text, count_text, one_line, print_table, some_of, warn
from kstore.cli.terminal.places import Key
from kstore.common.units import size_text
from kstore.model import JsonObject
from kstore.protocol.problem_kinds import ProblemKind

COLUMNS = (*PLAN_COLUMNS, Column("TO COPY", "bytes", right=True, text=size_text))
# A topic that is created meanwhile needs another round. Only another command that works against this one needs many.
MAX_ROUNDS = 5
SAFE_MIN_ISR = 2


def rebalance(client: ClusterClient, options: argparse.Namespace) -> int:
    deadline, raises_min_isr = Deadline.after(options.wait), (options.copies or 0) > SAFE_MIN_ISR
    for is_first, state in _states(client, deadline):
        target = _plan_rebalance(state, options.copies or 0)
        if not is_first and target == state.placement:
            break
        if is_first:
            _warn_of_uneven_totals(state, target)
            if raises_min_isr:
                _say(options, f"after the moves, each {MIN_ISR} that is still 1 becomes {SAFE_MIN_ISR}")
        copied = [state.survey.partitions[key] for key, new in target.items() if set(new) - set(state.placement[key])]
        if offline := [each for each in copied if each.leader is None]:
            raise CommandError(f"nothing was moved, because {_offline_text(offline)}")
        if not (moves := Round(client, options, state, target, target.keys())).run(deadline, is_first=is_first):
            return 0
        if not moves.has_work:
            break
    if raises_min_isr:
        _raise_min_isr(client, options)
    _say(options, "replicas and leaders are spread evenly")
    return 0


def _raise_min_isr(client: ClusterClient, options: argparse.Namespace) -> None:
    """It follows the moves, because a partition with fewer replicas in sync than its minimum refuses records."""
    survey = Survey(client)
    described = read_topic_values(survey, survey.brokers, sorted(survey.topics), [MIN_ISR]).values()
    if unknown := sorted(survey.topics.keys() - {topic for own in described for topic in own}):
        raise CommandError(f"the replicas are complete, but the {MIN_ISR} of {some_of(unknown)} cannot be read")
    low = sorted({topic for own in described for topic, values in own.items() if values[MIN_ISR] == "1"})
    if low and options.execute:
        alter_topics(client, {topic: {MIN_ISR: str(SAFE_MIN_ISR)} for topic in low})
    if low:
        _say(options, f"{'set' if options.execute else '--execute sets'} {MIN_ISR}={SAFE_MIN_ISR} for {some_of(low)}")


def drain(client: ClusterClient, options: argparse.Namespace) -> int:
    brokers, deadline = sorted(set(options.brokers)), Deadline.after(options.wait)
    for is_first, state in _states(client, deadline):
        held = {key: each for key, each in state.survey.partitions.items() if set(each.replicas) & set(brokers)}
        # These must not keep the others from getting their replicas back after the loss of a broker.
        offline = {key: each for key, each in held.items() if each.leader is None}
        movable = held.keys() - offline.keys()
        if is_first:
            removal = Removal(client, state, brokers)
        elif not movable:
            break
        target = _plan_drain(state, brokers, offline) if movable else state.placement
        if is_first:
            warn_of_replication_factors(state, brokers)
        # A first round without moves removes the throttle of an interrupted run.
        if not Round(client, options, state, target, movable).run(deadline, is_first=is_first):
            if offline:
                warn(_offline_text(offline.values()))
            return 0
        if not movable:
            break
    if offline:
        raise CommandError(_offline_text(offline.values()))
    for row in state.problems.rows:
        if row["kind"] == ProblemKind.WAITING_DELETION:
            warn(f"topic {row['topic']}: {row['detail']}; see `kstore cluster status`")
    for broker in brokers:
        result = removal.finish(state, broker, may_change=options.execute)
        _say(options, f"broker {broker} has no replicas, and {result}")
    return 0


def _states(client: ClusterClient, deadline: Deadline) -> Iterator[tuple[bool, State]]:
    """The state before each round, and whether it is the first. Raises CommandError after too many."""
    for number in range(MAX_ROUNDS + 1):
        state = deadline.retry(partial(State, client)) if number else State(client)
        state.check_hidden_topics(client)
        yield number == 0, state
    raise CommandError("the replicas keep changing: is another command moving them, or creating topics?")


def _plan_rebalance(state: State, least_copies: int) -> Placement:
    if absent := state.absent_in(state.placement):
        raise CommandError(
            f"nothing was moved, because there are replicas on {brokers_text(absent)}, which the cluster does not list"
            f" as live. Start it, or run `kstore cluster drain {absent[0]}` if it is lost"
        )
    state.check_racks(state.brokers)
    if least_copies > len(state.brokers):
        raise CommandError(f"--copies {least_copies} needs as many brokers, not only {brokers_text(state.brokers)}")
    return spread(state.placement, state.brokers, state.survey.racks, least_copies=least_copies)


def _warn_of_uneven_totals(state: State, target: Placement) -> None:
    totals = Counter(dict.fromkeys(state.brokers, 0))
    totals.update(broker for replicas in target.values() for broker in replicas)
    (fullest, most), (emptiest, fewest) = totals.most_common()[0], totals.most_common()[-1]
    if most - fewest > 1:
        warn(f"because of the racks, broker {fullest} gets {most} replicas, and broker {emptiest} only {fewest}")


def _plan_drain(state: State, brokers: Sequence[int], offline: Collection[Key]) -> Placement:
    others = [each for each in state.brokers if each not in brokers]
    placement = {key: replicas for key, replicas in state.placement.items() if key not in offline}
    stuck = {
        f"{topic} ({count_text(len(replicas), 'replica')})": None
        for (topic, _), replicas in placement.items()
        if len(set(replicas) & set(brokers)) > len(set(others) - set(replicas))
    }
    if stuck:
        raise CommandError(
            f"nothing was moved, because too few brokers would remain ({brokers_text(others) or 'none'}) for"
            f" {some_of(list(stuck))}. Add a broker, or lower the number of replicas with `kstore topics reassign"
            " TOPIC --brokers IDS --copies N`"
        )
    state.check_racks(others)
    return state.placement | (evacuate(placement, brokers, others, state.survey.racks) if others else {})


def _offline_text(partitions: Iterable[Partition]) -> str:
    return (
        f"a partition without a leader cannot be copied: {_names(partitions)}. Start a broker that has its records. If"
        " they are lost, see `kstore topics elect unclean`, or, without another replica, start an empty broker with the"
        " same id. Then run this command again"
    )


def _say(options: argparse.Namespace, text: str) -> None:
    print(one_line(text), file=sys.stderr if options.json else sys.stdout, flush=True)


def _names(partitions: Iterable[Partition]) -> str:
    return some_of([f"{each.topic}-{each.number}" for each in partitions])


class Round:
    """The moves and elections that bring the partitions in `scope` to their `target`."""

    def __init__(
        self,
        client: ClusterClient,
        options: argparse.Namespace,
        state: State,
        target: Placement,
        scope: Collection[Key],
    ) -> None:
        self._client = client
        self._options = options
        self._state = state
        self._plan = Plan(
            state, {key: new for key, new in target.items() if key in scope or new != state.placement[key]}
        )
        self._changes, self._moves = self._plan.changes, self._plan.moves
        # A broker that was down from the start leads again when it returns, or when it is drained too.
        self._to_lead = {key for key in self._plan.target if target[key][0] in state.brokers}
        self._elections = {key for key in self._to_lead if state.survey.partitions[key].leader != target[key][0]}
        self.has_work = bool(self._moves or self._elections)

    def run(self, deadline: Deadline, *, is_first: bool) -> bool:
        """Shows the plan, and carries it out with --execute. True if nothing is left to do."""
        if not is_first and deadline.has_passed:
            raise deadline.error("partitions were created or moved meanwhile. Run the same command again")
        if self.has_work and not self._options.json:
            print_totals(self._plan)
        if absent := self._state.absent_in(self._moves):
            warn(f"moves may wait for {brokers_text(absent)}: start it, or run `kstore cluster drain {absent[0]}`")
        is_done = not self.has_work
        if not self._options.execute:
            self._print_plan(refused=())
        check_moves(self._plan, self._elections, is_forced=self._options.force)
        if not self._options.execute:
            if not is_done:
                print("nothing was changed: add --execute to do so", file=sys.stderr)
            return is_done
        try:
            self._execute(deadline)
        except KeyboardInterrupt as interrupt:
            interrupt.args = ("interrupted, but the moves continue. Run the same command again to finish",)
            raise
        if self._options.wait is None and not is_done:
            _say(
                self._options, "started: run the same command with --wait to follow the moves and to elect the leaders"
            )
        return is_done or self._options.wait is not None

    def _execute(self, deadline: Deadline) -> None:
        client, options = self._client, self._options
        with throttling(client, options.throttle, self._plan, deadline, covers_all_topics=True):
            refused = deadline.retry(partial(start_moves, client, self._plan, keeps_counts=not options.copies))
            self._print_plan(refused)
            if refused:
                reasons = some_of([f"{self._plan.name_of(key)}: {reason}" for key, reason in refused.items()])
                raise CommandError(f"{reasons}. The other moves have begun; run the same command again")
            if options.wait is not None:
                wait_for_moves(self._state.survey, self._moves, deadline)
        if options.wait is None:
            elect_preferred(client, self._elections - self._moves.keys())
            return
        deadline.with_grace().wait_until(self._elect)

    def _elect(self) -> str | None:
        """Elects the preferred leaders. Returns what is still missing, or None."""
        found = Survey(self._client).partitions
        wrong = [each for key, each in found.items() if key in self._to_lead and each.leader != each.replicas[0]]
        elect_preferred(self._client, [(each.topic, each.number) for each in wrong if each.replicas[0] in each.isr])
        return f"the preferred replica is not the leader of {_names(wrong)}" if wrong else None

    def _copies(self, key: Key) -> int:
        return len(self._plan.receivers(key) - set(self._state.placement[key]))

    def _bytes(self, key: Key) -> int | None:
        """None if the size of the partition is unknown."""
        size = self._state.sizes.get(key) if self._copies(key) else 0
        return None if size is None else size * self._copies(key)

    def _print_plan(self, refused: Collection[Key]) -> None:
        options, sizes = self._options, {key: self._bytes(key) for key in self._changes}
        rows = [
            self._plan.row(key) | {"bytes": sizes[key], "executed": options.execute and key not in refused}
            for key in self._changes
        ]
        if rows:
            print_table(COLUMNS, rows if options.json else _condensed(rows), as_json=options.json)
        copies, running = sum(map(self._copies, self._changes)), len(self._moves) - len(self._changes)
        amount = "size unknown" if None in sizes.values() else size_text(sum(filter(None, sizes.values())))
        parts = [
            rows and f"{count_text(len(rows), 'partition')} to change",
            copies and f"{count_text(copies, 'replica')} to copy ({amount})",
            running and f"{count_text(running, 'move')} in progress",
            self._elections and f"{count_text(len(self._elections), 'leader')} to elect",
        ]
        summary = ", ".join(str(part) for part in parts if part)
        _say(options, summary or f"nothing to do: the cluster has {brokers_text(self._state.brokers)}")


def _condensed(rows: Iterable[JsonObject]) -> Iterator[JsonObject]:
    """Gives each internal topic one line, because their many partitions would hide the other topics."""
    for topic, group in groupby(rows, key=lambda row: row["topic"]):
        own = list(group)
        if is_internal(topic) and len(own) > 1:
            yield {"topic": topic, "partition": f"{len(own)} of them", "bytes": total(row["bytes"] for row in own)}
        else:
            yield from own
