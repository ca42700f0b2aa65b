"""Looks at a cluster again and again, and keeps the last figures and their history."""

import time
from collections.abc import Mapping
from typing import NamedTuple

from kstore.cli.clients.partition import Partition
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.figures import health
from kstore.cli.figures.configs import read_topic_configs
from kstore.cli.figures.disks import Disks, partition_sizes, read_disks
from kstore.cli.figures.groups import Group, read_groups
from kstore.cli.figures.health import Status
from kstore.cli.figures.history import KEPT_S, History, Series
from kstore.cli.figures.moves import read_moves
from kstore.cli.figures.offsets import read_bounds
from kstore.cli.figures.problems import UNREACHABLE, Problems, read_problems
from kstore.cli.figures.quorum import read_quorum
from kstore.cli.figures.topics import is_internal, topic_row, total
from kstore.cli.figures.transactions import read_open_transactions
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Bounds, Key
from kstore.model import JsonObject
from kstore.protocol.problem_kinds import ProblemKind

MIN_PAUSE_S = 2.0
# A large cluster is looked at less often, so that the brokers and this process are busy for at most this share.
BUSY_SHARE = 0.2
MAX_PAUSE_S = 15.0
MIN_ISR = "min.insync.replicas"


class Figures(NamedTuple):
    """`rate` is records per second in all topics but the internal ones. `lag` is the sum of all groups."""

    time_s: float
    status: Status
    partitions: dict[str, list[Partition]]
    bounds: dict[Key, Bounds]
    sizes: dict[Key, int]
    topics: dict[str, JsonObject]
    groups: dict[str, Group]
    group_rows: dict[str, JsonObject]
    transactions: list[JsonObject]
    moves: list[JsonObject]
    notices: list[str]
    rate: float | None
    lag: int | None

    def overview(self) -> JsonObject:
        totals = {"topic_count": sum(not is_internal(name) for name in self.topics), "group_count": len(self.groups)}
        figures = {"records_per_s": self.rate, "lag": self.lag, "moves": self.moves, "notices": self.notices}
        return health.as_json(self.status) | totals | figures


class Monitor:
    """One thread calls `refresh`, and any thread may read. `figures` stay the last known ones while `error` is set."""

    def __init__(self, pool: Pool) -> None:
        self._pool = pool
        self.figures: Figures | None = None
        self.error: str | None = None
        self.history = History()
        # The last known end offset of each partition, and its monotonic time.
        self._ends: dict[Key, tuple[int, float]] = {}
        self._last_seen_s: dict[int, float] = {}
        self._answered_ms: dict[int, int] = {}

    def refresh(self) -> float:
        """Returns the seconds until the next call is due."""
        began_s = time.monotonic()
        try:
            figures = self._look(Survey(self._pool))
        except CommandError as error:
            self.error = str(error)
            self.history.add(time.time(), {})
            return MIN_PAUSE_S
        values: dict[Series, float | None] = {("rate", ""): figures.rate, ("lag", ""): figures.lag}
        values |= {("rate", name): row["rate"] for name, row in figures.topics.items()}
        values |= {("group", name): row["lag"] for name, row in figures.group_rows.items()}
        self.history.add(figures.time_s, values)
        for name, row in figures.group_rows.items():
            row["trend"] = self.history.trend(("group", name))
        self.figures, self.error = figures, None
        busy_s = time.monotonic() - began_s
        return min(MAX_PAUSE_S, max(MIN_PAUSE_S, busy_s / BUSY_SHARE - busy_s))

    def _look(self, survey: Survey) -> Figures:
        problems = read_problems(survey)
        # The commits come first, so that none lies behind the end of its partition.
        groups = read_groups(survey)
        bounds = read_bounds(survey, survey.partitions)
        rates = self._rates(survey, bounds)
        disks = read_disks(survey, skipped=problems.brokers_with(ProblemKind.HUNG_DISK))
        sizes = partition_sizes(disks)
        topics = {
            name: topic_row(name, partitions, bounds, sizes)
            | {
                "rate": None if any(each.leader in survey.silent for each in partitions) else rates.get(name),
                "failing": sum(each.lacks_replicas for each in partitions),
                "offline": sum(each.leader is None for each in partitions),
            }
            for name, partitions in sorted(survey.topics.items())
        }
        rows = {name: group.row(bounds) for name, group in groups.items()}
        transactions, moves = read_open_transactions(survey, bounds), read_moves(survey, disks)
        status = self._status(survey, disks, problems)
        has_rate = self.figures is not None and not survey.silent
        return Figures(
            time.time(),
            status,
            survey.topics,
            bounds,
            sizes,
            topics,
            groups,
            rows,
            transactions,
            moves,
            sorted(survey.notices),
            rate=sum(rate for name, rate in rates.items() if not is_internal(name)) if has_rate else None,
            lag=total(row["lag"] for row in rows.values()) if survey.has_all_groups else None,
        )

    def _rates(self, survey: Survey, bounds: Mapping[Key, Bounds]) -> dict[str, float]:
        """Offsets per second of each topic that was seen before."""
        now_s, rates = time.monotonic(), dict[str, float]()
        for key, each in bounds.items():
            if key in self._ends:
                end_offset, then_s = self._ends[key]
                rates[key[0]] = rates.get(key[0], 0) + max(0, each.end_offset - end_offset) / (now_s - then_s)
        kept = {key: value for key, value in self._ends.items() if key in survey.partitions}
        self._ends = kept | {key: (each.end_offset, now_s) for key, each in bounds.items()}
        return rates

    def _status(self, survey: Survey, disks: Mapping[int, Disks], problems: Problems) -> Status:
        """A broker without replicas stays for some minutes after it has left, because it may have failed."""
        partitions = list(survey.partitions.values())
        configs = read_topic_configs(
            survey, sorted({each.topic for each in partitions if each.lacks_replicas}), [MIN_ISR]
        )
        min_isr = {topic: int(each["value"] or 1) for topic, found in configs.items() for each in found}
        nodes = {id: (str(address), survey.racks[id]) for id, address in survey.brokers.items()}
        status = health.status_of(survey.cluster_id, nodes, survey.controller_id, partitions, min_isr)
        rows = {row["broker"]: row for row in status.brokers}
        self._last_seen_s |= dict.fromkeys(survey.brokers, now_s := time.monotonic())
        excused = problems.brokers_with(ProblemKind.HUNG_DISK) | problems.brokers_with(UNREACHABLE)
        for id, address in self._pool.known.copy().items():
            if id not in rows and now_s - self._last_seen_s.get(id, now_s) > KEPT_S:
                continue
            row = rows.setdefault(id, health.broker_row(id, {}, None))
            row |= {"address": str(address), "alive": row["alive"] and (id not in survey.silent or id in excused)}
        for id, each in disks.items():
            rows[id] |= {"size": sum(each.replicas.values()), "disk": each.total, "free": each.free}
        self._answered_ms |= {id: int(1000 * time.time()) for id, row in rows.items() if row["alive"]}
        status = status._replace(brokers=[rows[id] for id in sorted(rows)])
        status = health.with_problems(status, problems, seen_ms=self._answered_ms)
        return health.with_quorum(status, read_quorum(self._pool))
