"""The health of a cluster: its brokers, and the partitions without a leader or with replicas out of sync."""

from collections.abc import Collection, Mapping, Sequence, Set
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple

from kstore.cli.clients.partition import OFFLINE, SHORT, UNDER_MIN_ISR, Partition
from kstore.cli.terminal.output import brokers_text
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.inspection.problems import Problems
    from kstore.cli.inspection.quorum import Quorum

UNDER_REPLICATED, UNAVAILABLE, UNREADABLE = 3, 4, 5
STATES = (OFFLINE, UNDER_MIN_ISR, SHORT)
MAX_RUNS = 6
# Broker id -> its address and rack.
type Nodes = Mapping[int, tuple[str, str | None]]


class Status(NamedTuple):
    cluster_id: str
    controller: int | None
    brokers: list[JsonObject]
    partition_count: int
    # Rows of the partitions with a problem.
    failing: list[JsonObject]
    not_preferred: int
    # `min.insync.replicas` of the topics with a problem, as far as it could be read.
    min_isr: Mapping[str, int]
    # The number of partitions for which a move is still copying a replica.
    moving: int
    quorum: Quorum | None = None
    problems: Problems | None = None

    def count_failing(self, state: str) -> int:
        return sum(row["state"] == state for row in self.failing)

    @property
    def exit_status(self) -> int:
        if self._sync_status or self.problems is None:
            return self._sync_status
        if self.problems.has_unreadable_records:
            return UNREADABLE
        if self.problems.has_bad_disk or self.problems.has_replaced_broker:
            return UNAVAILABLE
        has_bad_store = self.problems.has_bad_archive or self.problems.has_late_backup
        return UNDER_REPLICATED if self.problems.stops_clients or has_bad_store else 0

    @property
    def wait_status(self) -> int:
        """0 if a broker may be stopped. Disks, damage and stores do not count: a restart may be their remedy.

        The ISRs alone are not enough: they stay as they are until the session of a dead broker has expired, and for as
        long as ZooKeeper is down. Moves have to end first, because they change the replicas that a partition relies on.
        """
        is_in_doubt = self.problems is not None and self.problems.leaves_brokers_in_doubt
        return self._sync_status or (UNDER_REPLICATED if is_in_doubt or self.moving or self.controller is None else 0)

    @property
    def _sync_status(self) -> int:
        if not self.failing:
            return UNDER_REPLICATED if self.quorum is not None and self.quorum.leader is None else 0
        return UNAVAILABLE if any(row["state"] != SHORT for row in self.failing) else UNDER_REPLICATED


def status_of(
    cluster_id: str,
    nodes: Nodes,
    controller_id: int,
    partitions: Sequence[Partition],
    min_isr: Mapping[str, int],
    kafka_brokers: Set[int],
) -> Status:
    """`min_isr` needs only the `topics_out_of_sync`."""
    rows = [row_of(each, min_isr, kafka_brokers) for each in partitions if each.lacks_replicas or each.copying]
    controller = controller_id if controller_id in nodes else None
    return Status(
        cluster_id,
        controller,
        broker_rows(nodes, controller, partitions),
        len(partitions),
        [row for row in rows if row["state"]],
        sum(bool(each.replicas) and each.leader not in (None, each.replicas[0]) for each in partitions),
        min_isr,
        sum(bool(each.copying) for each in partitions),
    )


def topics_out_of_sync(partitions: Sequence[Partition]) -> list[str]:
    return sorted({each.topic for each in partitions if each.lacks_replicas or each.copying})


def with_quorum(status: Status, quorum: Quorum | None) -> Status:
    """Under KRaft controllers the metadata names any broker as the controller, because all of them forward."""
    if quorum is None or (len(quorum.voters) == 1 and quorum.leader == status.controller):
        return status
    brokers = [row | {"controls": row["broker"] == quorum.leader} for row in status.brokers]
    return status._replace(controller=quorum.leader, brokers=brokers, quorum=quorum)


def with_problems(
    status: Status, problems: Problems, silent: Collection[int] = (), seen_ms: Mapping[int, int] | None = None
) -> Status:
    """`seen_ms` is the time of each broker's last response, as far as it is known."""
    silent = () if problems.is_unreachable else silent
    absent = [row["broker"] for row in status.brokers if not row["alive"] or row["broker"] in silent]
    return status._replace(
        brokers=[row | {"version": problems.versions.get(row["broker"])} for row in status.brokers],
        problems=problems.with_silent({each: (seen_ms or {}).get(each, -1) for each in absent}),
    )


def partition_groups(status: Status) -> list[JsonObject]:
    """The failing partitions, with one row for those of a topic that have the same state and cause. The worst first."""
    down = {row["broker"] for row in status.brokers if not row["alive"]}
    groups: dict[tuple[int, str, str], list[int]] = {}
    for row in status.failing:
        groups.setdefault((STATES.index(row["state"]), row["topic"], _cause(row, down)), []).append(row["partition"])
    return [
        {"topic": topic, "state": STATES[state], "cause": cause, "partitions": numbers, "summary": _summary(numbers)}
        for (state, topic, cause), numbers in sorted(groups.items())
    ]


def _cause(row: JsonObject, down: Set[int]) -> str:
    absent = sorted(down & set(row["replicas"]))
    copying = sorted(set(row["copying"]) - down)
    behind = sorted(set(row["replicas"]) - {*down, *copying, *row["isr"]})
    causes = [
        f"{brokers_text(ids)} {'are' if ids[1:] else 'is'} {state}"
        for ids, state in ((absent, "down"), (behind, "out of sync"), (copying, "being added"))
        if ids
    ]
    if not causes and len(row["replicas"]) == 1:
        return f"its log may be offline; see the output of {brokers_text(row['replicas'])}"
    return "; ".join(causes) or "no leader is elected"


def _summary(numbers: Sequence[int]) -> str:
    """Such as `partition 3` or `50 partitions: 0-49`."""
    if len(numbers) == 1:
        return f"partition {numbers[0]}"
    runs = [[number for _, number in run] for _, run in groupby(enumerate(numbers), lambda each: each[1] - each[0])]
    shown = [f"{run[0]}-{run[-1]}" if run[1:] else str(run[0]) for run in runs[:MAX_RUNS]]
    return f"{len(numbers)} partitions: {', '.join(shown)}{', ...' if runs[MAX_RUNS:] else ''}"


def row_of(partition: Partition, min_isr: Mapping[str, int], kafka_brokers: Set[int]) -> JsonObject:
    needed = min_isr.get(partition.topic, 1)
    return {
        "topic": partition.topic,
        "partition": partition.number,
        "state": partition.state(needed, has_kafka_leader=partition.leader in kafka_brokers),
        "leader": partition.leader,
        "replicas": partition.replicas,
        "isr": partition.isr,
        "copying": list(partition.copying),
        "min_isr": needed,
    }


def broker_row(broker: int, nodes: Nodes, controller: int | None) -> JsonObject:
    address, rack = nodes.get(broker, (None, None))
    counts = dict.fromkeys(("leads", "preferred", "replicas", "out_of_sync", "copying"), 0)
    state = {"alive": broker in nodes, "controls": broker == controller}
    return {"broker": broker, "address": address, "rack": rack, **state, **counts}


def broker_rows(nodes: Nodes, controller: int | None, partitions: Sequence[Partition]) -> list[JsonObject]:
    """One row for each live broker, and for each other broker that has replicas."""
    ids = sorted(nodes.keys() | {replica for each in partitions for replica in each.replicas})
    rows = {broker: broker_row(broker, nodes, controller) for broker in ids}
    for partition in partitions:
        for place, replica in enumerate(partition.replicas):
            row = rows[replica]
            row["replicas"] += 1
            row["preferred"] += place == 0
            row["leads"] += replica == partition.leader
            row["copying" if replica in partition.copying else "out_of_sync"] += replica not in partition.isr
    return list(rows.values())


def summary(status: Status) -> JsonObject:
    return {
        "partition_count": status.partition_count,
        "offline": status.count_failing(OFFLINE),
        "under_min_isr": status.count_failing(UNDER_MIN_ISR),
        "under_replicated": sum(row["leader"] is not None for row in status.failing),
        "not_preferred": status.not_preferred,
        "moving": status.moving,
    }


def as_json(status: Status) -> JsonObject:
    return {
        "cluster_id": status.cluster_id,
        "controller": status.controller,
        **({} if status.quorum is None else {"quorum": status.quorum.voters}),
        "brokers": status.brokers,
        **summary(status),
        "partitions": status.failing,
        "partition_groups": partition_groups(status),
        **({} if status.problems is None else status.problems.as_json()),
    }
