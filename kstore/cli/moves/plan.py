"""A plan of moves, and what it changes for each broker."""

from collections import Counter
from collections.abc import Mapping, Sequence

from kstore.cli.moves.cluster_state import State
from kstore.cli.moves.log_dirs import DirectoryMove
from kstore.cli.moves.placement import Placement
from kstore.cli.terminal.output import Column, print_table
from kstore.cli.terminal.places import Key
from kstore.common.units import size_text
from kstore.model import JsonObject

PLAN_COLUMNS = (
    Column("TOPIC", "topic"),
    Column("PARTITION", "partition", right=True),
    Column("REPLICAS", "replicas"),
    Column("NEW", "new"),
)
BROKER_COLUMNS = (
    Column("BROKER", "broker", right=True),
    Column("REPLICAS", "replicas", right=True),
    Column("LEADERS", "leaders", right=True),
    Column("SIZE", "size", right=True),
    Column("DISK USED", "used", right=True),
)


class Plan:
    """`changes` are the moves that the command has to start. `moves` also include those that are already running."""

    def __init__(
        self,
        state: State,
        target: Placement,
        directories: Sequence[DirectoryMove] = (),
        places: Mapping[Key, str] | None = None,
    ) -> None:
        """`target` covers the partitions that the command concerns. `places` are their places in a file."""
        self.state = state
        self.target = target
        self.final = state.placement | target
        self.directories = directories
        self._places = places
        self.changes = {key: new for key, new in sorted(target.items()) if state.placement[key] != new}
        self.moves = {key: new for key, new in sorted(target.items()) if key in self.changes or key in state.running}

    def name_of(self, key: Key) -> str:
        return (f"{self._places[key]}.replicas: " if self._places else "") + f"{key[0]}-{key[1]}"

    def receivers(self, key: Key) -> set[int]:
        """The brokers that get a copy of a partition, by this plan or by a running move."""
        return set(self.final[key]) - set(self.state.original(key))

    def row(self, key: Key) -> JsonObject:
        return {"topic": key[0], "partition": key[1], "replicas": self.state.placement[key], "new": self.target[key]}


def print_totals(plan: Plan) -> None:
    """One line for each broker: now, and after all moves and the election of the plan's preferred leaders."""
    state, partitions, final = plan.state, plan.state.survey.partitions, plan.final
    old_replicas = Counter(broker for key in final for broker in state.original(key))
    new_replicas = Counter(broker for replicas in final.values() for broker in replicas)
    old_leaders = Counter(each.leader for each in partitions.values())
    new_leaders = Counter(final[key][0] if key in plan.target else each.leader for key, each in partitions.items())
    rows = [
        {
            "broker": broker,
            "replicas": f"{old_replicas[broker]} -> {new_replicas[broker]}",
            "leaders": f"{old_leaders[broker]} -> {new_leaders[broker]}",
            **_disk_use(state, broker, final),
        }
        for broker in sorted({*state.brokers, *old_replicas, *new_replicas})
    ]
    print_table(BROKER_COLUMNS, rows)
    print(flush=True)


def _disk_use(state: State, broker: int, final: Placement) -> JsonObject:
    if (disks := state.disks.get(broker)) is None:
        return {}
    before = sum(size for key, size in disks.replicas.items() if key in final)
    after = sum(state.sizes.get(key, 0) for key, replicas in final.items() if broker in replicas)
    row = {"size": f"{size_text(before)} -> {size_text(after)}"}
    if capacity := sum(total for total, _ in disks.spaces.values()):
        used = sum(total - free for total, free in disks.spaces.values())
        row["used"] = f"{100 * used // capacity} % -> {100 * max(0, used + after - before) // capacity} %"
    return row
