"""Looks at a cluster again and again, and keeps the last figures and their history."""

import time
from collections.abc import Mapping
from typing import NamedTuple

from kstore.cli.clients.partition import Partition
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection import health
from kstore.cli.inspection.archives import archive_rows
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.inspection.disks import Disks, partition_sizes, read_disks
from kstore.cli.inspection.groups import Group, may_list_all_groups, read_groups
from kstore.cli.inspection.health import Status
from kstore.cli.inspection.history import KEPT_S, History, Series
from kstore.cli.inspection.moves import Move, copy_progress, read_moves, with_moves
from kstore.cli.inspection.offsets import read_bounds
from kstore.cli.inspection.problems import UNREACHABLE, Problems, read_problems
from kstore.cli.inspection.quorum import read_quorum
from kstore.cli.inspection.topics import is_internal, topic_row, total
from kstore.cli.inspection.transactions import read_open_transactions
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
    """`rate` is records per second in all topics but the internal ones. `lag` is the sum of all groups.

    `known_lag` leaves out the partitions and groups whose lag is unknown.
    """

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
    known_lag: int | None
    has_all_groups: bool

    def overview(self) -> JsonObject:
        sizes = [len(partitions) for name, partitions in self.partitions.items() if not is_internal(name)]
        return health.as_json(self.status) | {
            "topic_count": len(sizes),
            "internal_partition_count": self.status.partition_count - sum(sizes),
            "group_count": len(self.groups),
            "records_per_s": self.rate,
            "lag": self.lag,
            "known_lag": self.known_lag,
            "has_all_groups": self.has_all_groups,
            "moves": self.moves,
            "notices": self.notices,
        }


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
        self._racks: dict[int, str | None] = {}
        self._moves: dict[Key, Move] = {}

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
        problems = read_problems(survey).with_differences(survey)
        # The commits come first, so that none lies behind the end of its partition.
        groups = self._groups(survey)
        bounds = read_bounds(survey, survey.partitions)
        rates = self._rates(survey, bounds)
        disks = read_disks(survey, skipped=problems.brokers_with(ProblemKind.HUNG_DISK))
        sizes = partition_sizes(disks)
        transactions = read_open_transactions(survey, bounds)
        earlier, self._moves = self._moves, read_moves(survey)
        recent = earlier | self._moves
        by_topic = {name: with_moves(partitions, recent) for name, partitions in sorted(survey.topics.items())}
        topics = {
            name: topic_row(name, partitions, bounds, sizes)
            | {
                "rate": None if any(each.leader in survey.silent for each in partitions) else rates.get(name),
                "failing": sum(each.lacks_replicas for each in partitions),
                "offline": sum(each.leader is None for each in partitions),
            }
            for name, partitions in by_topic.items()
        }
        for row in archive_rows(problems.archives):
            shown = {key: row[key] for key in ("archived", "waiting", "unarchived", "unarchived_age_ms")}
            topics.get(row["topic"], {}).update(shown)
        rows = {name: group.row(bounds) for name, group in groups.items()}
        lag = total(row["lag"] for row in rows.values()) if survey.has_all_groups else None
        status = self._status(survey, [each for own in by_topic.values() for each in own], disks, problems)
        has_rate = self.figures is not None and not survey.silent
        return Figures(
            time.time(),
            status,
            by_topic,
            bounds,
            sizes,
            topics,
            groups,
            rows,
            transactions,
            [move.row(key) | copy_progress(survey, key, move.adding, disks) for key, move in self._moves.items()],
            sorted(survey.notices),
            rate=sum(rate for name, rate in rates.items() if not is_internal(name)) if has_rate else None,
            lag=lag,
            known_lag=_known_lag(groups, bounds) if lag is None else lag,
            has_all_groups=survey.has_all_groups,
        )

    def _groups(self, survey: Survey) -> dict[str, Group]:
        """A group stays, without figures, while its coordinator may be missing."""
        groups = read_groups(survey, waits=False)
        if not survey.has_all_groups and self.figures is not None:
            for name, each in self.figures.groups.items():
                groups.setdefault(name, Group(name, each.coordinator, "", each.type, partitions=each.partitions))
        if not may_list_all_groups(survey):
            survey.has_all_groups = False
            survey.notices.add(
                "groups may be missing, because this client lacks the permission Describe on the cluster"
            )
        return dict(sorted(groups.items()))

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

    def _status(
        self, survey: Survey, partitions: list[Partition], disks: Mapping[int, Disks], problems: Problems
    ) -> Status:
        """A broker without replicas stays for some minutes after it has left, because it may have failed."""
        status = surveyed_status(survey, partitions, problems)
        rows = {row["broker"]: row for row in status.brokers}
        self._last_seen_s |= dict.fromkeys(survey.brokers, now_s := time.monotonic())
        self._racks |= survey.racks
        excused = problems.brokers_with(ProblemKind.HUNG_DISK) | problems.brokers_with(UNREACHABLE)
        for id, address in self._pool.known.copy().items():
            if id not in rows and now_s - self._last_seen_s.get(id, now_s) > KEPT_S:
                continue
            row = rows.setdefault(id, health.broker_row(id, {}, None))
            row |= {"address": str(address), "alive": row["alive"] and (id not in survey.silent or id in excused)}
            row["rack"] = self._racks.get(id)
        for id, each in disks.items():
            rows[id] |= {"size": sum(each.replicas.values()), "disk": each.total, "free": each.free}
        self._answered_ms |= {id: int(1000 * time.time()) for id, row in rows.items() if row["alive"]}
        status = status._replace(brokers=[rows[id] for id in sorted(rows)])
        status = health.with_problems(status, problems, seen_ms=self._answered_ms)
        return health.with_quorum(status, read_quorum(self._pool))


def _known_lag(groups: Mapping[str, Group], bounds: Mapping[Key, Bounds]) -> int | None:
    lags = [lag for each in groups.values() for key in each.partitions if (lag := each.lag_of(key, bounds)) is not None]
    return sum(lags) if lags else None


def surveyed_status(survey: Survey, partitions: list[Partition], problems: Problems) -> Status:
    """Also reads `min.insync.replicas` of the topics that are out of sync."""
    configs = read_topic_configs(survey, health.topics_out_of_sync(partitions), [MIN_ISR])
    min_isr = {topic: int(each["value"] or 1) for topic, found in configs.items() for each in found}
    nodes = {id: (str(address), survey.racks[id]) for id, address in survey.brokers.items()}
    return health.status_of(survey.cluster_id, nodes, survey.controller_id, partitions, min_isr, problems.kafka_brokers)
