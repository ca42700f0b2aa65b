"""`kstore cluster rebalance` and `drain`: move the replicas of all topics, and then elect the preferred leaders.

Both plan from the state in which the cluster will be when its running moves have ended. So the same command continues
after an interruption, and finds nothing to do after a complete run.
"""

import argparse
import sys
import time
from collections.abc import Callable, Iterable

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics.elect import elect_preferred
from kstore.cli.commands.topics.placement import Placement, evacuate, spread
from kstore.cli.commands.topics.reassign import PLAN_COLUMNS, Plan, alter, throttling
from kstore.cli.commands.topics.waiting import FAILOVER_S, Deadline, wait_for_moves
from kstore.cli.figures.disks import partition_sizes, read_disks
from kstore.cli.figures.moves import list_moves
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import Column, brokers_text, count_text, one_line, print_table, size_text
from kstore.cli.terminal.places import Key

# A broker shows the union of the old and the new replicas for a moment after the controller has finished a move. A plan
# from that would add a replica for good.
METADATA_DELAY_S = 0.5
MAX_NAMED = 10
COLUMNS = (*PLAN_COLUMNS, Column("TO COPY", "bytes", right=True, text=size_text))


class State:
    """`placement` has the replicas that each partition will have. `running` has those of the moves in progress."""

    def __init__(self, client: ClusterClient) -> None:
        self.running = _read_targets(client)
        time.sleep(METADATA_DELAY_S)
        self.survey = Survey(client)
        self.running |= _read_targets(client)
        partitions = self.survey.partitions
        self.placement = {key: self.running.get(key, each.replicas) for key, each in partitions.items()}
        self.brokers = sorted(self.survey.brokers)

    def check_leaders(self, keys: Iterable[Key]) -> None:
        if offline := [f"{key[0]}-{key[1]}" for key in keys if self.survey.partitions[key].leader is None]:
            raise CommandError(
                f"nothing was moved, because a partition without a leader cannot be copied: {_some(offline)}. Start a"
                " broker that has its records, or see `kstore topics elect unclean`"
            )


def _read_targets(client: ClusterClient) -> Placement:
    return {
        (row["topic"], row["partition"]): [each for each in row["replicas"] if each not in row["removing"]]
        for row in list_moves(client)
    }


def _some(names: list[str]) -> str:
    return ", ".join(names[:MAX_NAMED]) + (f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else "")


# --- the two commands ---


def rebalance(client: ClusterClient, options: argparse.Namespace) -> int:
    def plan(state: State) -> Placement:
        if absent := sorted({each for replicas in state.placement.values() for each in replicas} - set(state.brokers)):
            raise CommandError(
                f"nothing was moved, because replicas lie on {brokers_text(absent)}, which the cluster does not list as"
                f" live. Start it, or run `kstore cluster drain {absent[0]}` if it is lost"
            )
        return spread(state.placement, state.brokers, state.survey.racks)

    if _run(client, options, plan, Deadline.after(options.wait or 0), lambda state: state.placement):
        _say(options, "replicas and leaders are spread evenly")
    return 0


def drain(client: ClusterClient, options: argparse.Namespace) -> int:
    broker, deadline = options.broker, Deadline.after(options.wait or 0)

    def held_in(survey: Survey) -> list[Key]:
        return [key for key, each in survey.partitions.items() if broker in each.replicas]

    def plan(state: State) -> Placement:
        others = [each for each in state.brokers if each != broker]
        stuck = {
            f"{topic} ({count_text(len(replicas), 'replica')})": None
            for (topic, _), replicas in state.placement.items()
            if broker in replicas and set(replicas).issuperset(others)
        }
        if stuck:
            raise CommandError(
                f"nothing was moved, because too few brokers would remain ({brokers_text(others) or 'none'}) for"
                f" {_some(list(stuck))}. Add a broker, or lower the number of replicas with `kstore topics reassign"
                " TOPIC --brokers IDS --copies N`"
            )
        return evacuate(state.placement, broker, others, state.survey.racks) if others else state.placement

    # A topic that is created meanwhile may get replicas on the broker, and needs another round.
    while _run(client, options, plan, deadline, lambda state: held_in(state.survey)):
        if not held_in(survey := Survey(client)):
            ending = ", and can be stopped" if broker in survey.brokers else ". It is not live, and can stay off"
            _say(options, f"broker {broker} has no replicas{ending}")
            break
    return 0


def _say(options: argparse.Namespace, text: str) -> None:
    print(one_line(text), file=sys.stderr if options.json else sys.stdout, flush=True)


# --- one round of moves and elections ---


def _run(
    client: ClusterClient,
    options: argparse.Namespace,
    make_plan: Callable[[State], Placement],
    deadline: Deadline,
    scope: Callable[[State], Iterable[Key]],
) -> bool:
    """Shows a plan, and carries it out with --execute. True if nothing is left to do for the partitions in `scope`."""
    state = State(client)
    plan, keys = Plan(state.placement, make_plan(state)), set(scope(state))
    changes, partitions = plan.changes, state.survey.partitions
    state.check_leaders(key for key in changes if set(changes[key]) != set(plan.current[key]))
    moves = {key: plan.target[key] for key in {*changes, *(keys & state.running.keys())}}
    elections = {key for key in keys if partitions[key].leader != plan.target[key][0]}
    _print_plan(state, plan, options, running=len(moves) - len(changes), elections=len(elections))
    if not options.execute:
        if moves or elections:
            print("nothing was changed: add --execute to do so", file=sys.stderr)
        return not moves and not elections
    try:
        with throttling(client, options.throttle, plan.current, moves, covers_all_topics=True):
            # It is safe to repeat the requests if the controller fails meanwhile.
            refused: dict[Key, str] = {}
            Deadline.after(FAILOVER_S).wait_until(lambda: refused.update(alter(client, changes)))
            if refused:
                raise CommandError(_some([f"{plan.name_of(key)}: {reason}" for key, reason in refused.items()]))
            if options.wait is not None:
                wait_for_moves(client, moves, deadline)
        if options.wait is not None:
            targets = {key: plan.target[key] for key in {*moves, *elections}}
            Deadline.after(FAILOVER_S).wait_until(lambda: _elect(client, targets))
            return True
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted, but the moves continue. Run the same command again to finish",)
        raise
    if elections:
        elect_preferred(client, elections - moves.keys())
    if moves or elections:
        _say(options, "started: run the same command with --wait to follow the moves and to elect the leaders")
    return not moves and not elections


def _elect(client: ClusterClient, targets: Placement) -> str | None:
    """Elects the preferred leaders. Returns what is still missing, or None."""
    partitions = Survey(client).partitions
    found = [partitions[key] for key in sorted(targets) if key in partitions]
    if other := [f"{each.topic}-{each.number}" for each in found if each.replicas != targets[each.topic, each.number]]:
        return f"another command has cancelled or replaced the moves of {_some(other)}"
    # A broker that is down leads again when it returns, or when it is drained too.
    wrong = [each for each in found if each.leader != each.replicas[0] and each.replicas[0] in each.isr]
    if not wrong:
        return None
    elect_preferred(client, [(each.topic, each.number) for each in wrong])
    return f"the preferred replica does not lead {_some([f'{each.topic}-{each.number}' for each in wrong])}"


def _print_plan(state: State, plan: Plan, options: argparse.Namespace, *, running: int, elections: int) -> None:
    changes = plan.changes
    sizes = partition_sizes(read_disks(state.survey)) if changes else {}
    rows = []
    for key, new in changes.items():
        copies = len(set(new) - set(plan.current[key]))
        size = copies * sizes[key] if key in sizes else None if copies else 0
        row = {"topic": key[0], "partition": key[1], "replicas": plan.current[key], "new": new, "bytes": size}
        rows.append(row | {"executed": options.execute})
    if rows:
        print_table(COLUMNS, rows, as_json=options.json)
    copies = sum(len(set(new) - set(plan.current[key])) for key, new in changes.items())
    known = [row["bytes"] for row in rows if isinstance(row["bytes"], int)]
    amount = size_text(sum(known)) if len(known) == len(rows) else "size unknown"
    parts = [
        rows and f"{count_text(len(rows), 'partition')} to change",
        copies and f"{count_text(copies, 'replica')} to copy ({amount})",
        running and f"{count_text(running, 'move')} in progress",
        elections and f"{count_text(elections, 'leader')} to elect",
    ]
    _say(options, ", ".join(str(part) for part in parts if part) or "nothing to do")
