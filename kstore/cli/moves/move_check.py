"""The check before any move: could a broker that receives replicas or leaders harm the cluster?

A fact that cannot be read counts as a danger if it decides which records are kept. Otherwise it causes a warning.
"""

from collections.abc import Collection, Iterator

from kstore.cli.admin.min_isr import MIN_ISR, warn_of_min_isr
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection import retention
from kstore.cli.inspection.configs import Values, misdirected_brokers, read_broker_values, read_topic_values
from kstore.cli.inspection.disks import Disks
from kstore.cli.moves.disk_space import missing_bytes, required_bytes
from kstore.cli.moves.plan import Plan
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, some_of, warn
from kstore.cli.terminal.places import Key
from kstore.common.units import size_text
from kstore.model import GROUPS_TOPIC
from kstore.protocol.problem_kinds import ProblemKind

TIERED = "remote.storage.enable"


def check_moves(plan: Plan, elections: Collection[Key] = (), *, is_forced: bool) -> None:
    """Prints each danger, and raises CommandError if there is one, unless the plan `is_forced`."""
    check = _Check(plan, elections)
    dangers = [*check.unreachable_brokers(), *check.full_disks(), *check.deletions(), *check.stopped_writes()]
    dangers += check.other_stores()
    check.warn_of_fewer_replicas()
    for danger in dangers:
        warn(danger)
    if dangers and not is_forced:
        running = ". Moves in progress continue; `kstore topics reassign --cancel` ends them"
        raise CommandError(
            "nothing was moved by this plan, because it could harm the cluster. Add --force to move anyway"
            + (running if plan.state.running else "")
        )


class _Check:
    def __init__(self, plan: Plan, elections: Collection[Key]) -> None:
        self._plan = plan
        self._state = state = plan.state
        self._partitions = state.survey.partitions
        # The live brokers that get a replica of each partition, or become its preferred leader.
        self._gainers = {
            key: {*plan.receivers(key), plan.target[key][0]} & set(state.brokers) - {self._partitions[key].leader}
            for key in {*plan.moves, *elections}
        }
        self._values = self._read_values(sorted({topic for topic, _ in self._gainers})) if self._gainers else {}

    def _read_values(self, topics: list[str]) -> dict[tuple[int, str], Values]:
        survey = self._state.survey.aside()
        found = read_topic_values(survey, survey.brokers, topics, [*retention.TOPIC_KEYS, MIN_ISR, TIERED])
        values = {(broker, topic): each for broker, own in found.items() for topic, each in own.items()}
        if GROUPS_TOPIC in topics:
            for broker, own in read_broker_values(survey, [retention.OFFSETS_RETENTION]).items():
                values.get((broker, GROUPS_TOPIC), {}).update(own)
        return values

    def _present_values(self, key: Key) -> Values | None:
        """The settings of the leader, or else those of another replica."""
        for broker in (self._partitions[key].leader, *self._state.original(key)):
            if broker is not None and (values := self._values.get((broker, key[0]))):
                return values
        return None

    def _without_deleted(self, topics: set[str]) -> set[str]:
        """Brokers do not describe a topic that was deleted since the plan."""
        before = self._state.survey
        ids = Survey(before.pool).topic_ids if topics else {}
        return {name for name in topics if ids.get(name) == before.topic_ids[name]}

    def unreachable_brokers(self) -> Iterator[str]:
        survey, gainers = self._state.survey, set[int]().union(*self._gainers.values())
        failures = survey.silent | self._state.problems.failures
        if failures.keys() >= survey.brokers.keys():
            warn("no advertised address can be reached from here, so the brokers were not checked")
            return
        for broker in misdirected_brokers(survey.aside()):
            failures[broker] = f"another broker responds at {survey.brokers[broker]}"
        for broker in sorted(gainers & failures.keys()):
            yield (
                f"broker {broker} cannot be reached ({failures[broker]}), although other brokers can. Clients could"
                " not use the partitions that it leads. Check that it runs, its advertised.listeners, and the firewall"
            )

    def full_disks(self) -> Iterator[str]:
        plan, state = self._plan, self._state
        receivers = {broker for key in plan.moves for broker in plan.receivers(key)} & set(state.brokers)
        receivers |= {each.broker for each in plan.directories}
        hung = receivers & state.problems.brokers_with(ProblemKind.HUNG_DISK)
        known = {broker for broker in receivers if broker in state.disks and state.disks[broker].spaces}
        for broker in sorted(hung):
            yield f"broker {broker} has a disk that hangs. Wait until `kstore cluster status` no longer reports it"
        if unknown := sorted(receivers - known - hung):
            reason = min(state.survey.notices, default="it is not reported")
            warn(f"the free disk space of {brokers_text(unknown)} was not checked: {reason}")
        if known and (names := {key[0] for key in plan.moves if plan.receivers(key) and key not in state.sizes}):
            warn(f"the disk space for {some_of(sorted(names))} was not checked, because a partition's size is unknown")
        for broker in sorted(known):
            yield from self._full_disks_of(broker)

    def _full_disks_of(self, broker: int) -> Iterator[str]:
        plan, state, partitions, disks = self._plan, self._state, self._partitions, self._state.disks[broker]
        paths = disks.future_paths | {each.key: each.target for each in plan.directories if each.broker == broker}
        # A broker that has replaced a lost one still has to copy its own replicas too.
        behind = [key for key, new in plan.final.items() if broker in new and broker not in partitions[key].isr]
        missing = missing_bytes(disks, {key: state.sizes.get(key, 0) for key in (*paths, *behind)}, paths)
        if not any(broker in plan.receivers(key) for key in plan.moves):
            # A move between directories may be the remedy for a full one, so only its targets matter.
            missing = {path: size for path, size in missing.items() if path in paths.values()}
        own_problems = [row for row in state.problems.rows if broker in row["brokers"]]
        full = {row["log_dir"] for row in own_problems if row["kind"] == ProblemKind.FULL_DISK}
        for path in sorted(missing.keys() & disks.spaces.keys()):
            capacity, free = disks.spaces[path]
            # DescribeLogDirs cannot tell one disk with two directories from two disks of the same kind.
            shared = sum(size for other, size in missing.items() if disks.spaces.get(other) == (capacity, free))
            if (required := required_bytes(missing[path], capacity)) > free:
                yield (
                    f"broker {broker} would run out of disk space: {size_text(missing[path])} are still to be copied"
                    f" to {path}, which needs {size_text(required)} with room for new records, but has"
                    f" {size_text(free)} free. Enlarge the disk, add a broker, lower the retention, or move fewer"
                    f" partitions with `kstore topics reassign`{_other_files_text(disks, path, required - free)}"
                )
            elif path in full:
                yield (
                    f"broker {broker} has run out of disk space: {path} has {size_text(free)} free, and refuses new"
                    " records. Enlarge the disk, lower the retention, or move partitions away from it first"
                )
            elif required_bytes(shared, capacity) > free:
                warn(f"broker {broker}: if {path} shares its disk with another log directory, the copies do not fit")

    def deletions(self) -> Iterator[str]:
        found: dict[tuple[int, str, str, str], set[str]] = {}
        unknown = set[str]()
        for key, gainers in self._gainers.items():
            for broker in gainers:
                old, new = self._present_values(key), self._values.get((broker, key[0]))
                if old is None or new is None:
                    unknown.add(key[0])
                    continue
                if key[0] == GROUPS_TOPIC and retention.OFFSETS_RETENTION not in old.keys() & new.keys():
                    unknown.add(key[0])
                for name in retention.stricter_keys(old, new):
                    found.setdefault((broker, name, new[name], old[name]), set()).add(key[0])
        if unknown := self._without_deleted(unknown):
            yield (
                f"the retention and cleanup policy of {some_of(sorted(unknown))} were not checked, so a new leader"
                " might delete records. The check needs the permission DescribeConfigs on the topics and the cluster,"
                " and a response from their brokers"
            )
        for (broker, name, strict, present), topics in sorted(found.items()):
            yield (
                f"broker {broker} would delete records of {some_of(sorted(topics))} on all replicas: it applies"
                f" {name}={strict}, and the present leaders apply {present}. Set"
                f" {retention.broker_key(name)}={present} for broker {broker}; see `kstore cluster config`"
            )

    def other_stores(self) -> Iterator[str]:
        found: dict[tuple[int, str], set[str]] = {}
        problems, unknown = self._state.problems, set[str]()
        for key, gainers in self._gainers.items():
            if key not in problems.archives and (self._present_values(key) or {}).get(TIERED) != "true":
                continue
            holders = [each for each in (self._partitions[key].leader, *self._state.original(key)) if each is not None]
            present = next((problems.stores[each] for each in holders if each in problems.stores), None)
            for broker in gainers:
                if present is None or broker not in problems.stores:
                    unknown.add(key[0])
                elif problems.stores[broker] != present:
                    found.setdefault((broker, present), set()).add(key[0])
        if unknown:
            yield (
                f"the remote storage of {some_of(sorted(unknown))} was not checked, so a new leader might lack archived"
                " records. The check needs Describe on the cluster, and brokers that report their store"
            )
        for (broker, present), topics in sorted(found.items()):
            yield (
                f"broker {broker} could not serve the archived records of {some_of(sorted(topics))}: it has"
                f" {problems.stores[broker]}, and the present leaders have {present}. Give it their rsm.config.url and"
                " remote.log.storage.system.enable=true"
            )

    def stopped_writes(self) -> Iterator[str]:
        """Any of the original replicas may become the leader during the copy."""
        found: dict[tuple[int, int, int], set[str]] = {}
        kafkas = self._state.problems.kafka_brokers
        for key in filter(self._plan.receivers, self._plan.changes):
            original = self._state.original(key)
            for broker in kafkas.intersection(original):
                if (min_isr := int(self._values.get((broker, key[0]), {}).get(MIN_ISR, 1))) > len(original):
                    found.setdefault((broker, min_isr, len(original)), set()).add(key[0])
        for (broker, min_isr, count), topics in sorted(found.items()):
            yield (
                f"broker {broker} ({self._state.problems.versions[broker]}) would refuse writes to"
                f" {some_of(sorted(topics))} during the whole move, because {MIN_ISR}={min_isr} is above the number of"
                f" replicas. First run `kstore topics alter TOPIC -c {MIN_ISR}={count}`"
            )

    def warn_of_fewer_replicas(self) -> None:
        found = {
            (key[0], int(values.get(MIN_ISR, 1)), len(new))
            for key, new in self._plan.changes.items()
            if len(new) < len(self._state.placement[key]) and (values := self._present_values(key))
        }
        for topic, min_isr, replicas in sorted(found):
            warn_of_min_isr(topic, min_isr, replicas)


def _other_files_text(disks: Disks, path: str, shortage: int) -> str:
    """A broker that was down during its drain still has the old logs, which it does not report."""
    capacity, free = disks.spaces[path]
    others = capacity - free - sum(size for key, size in disks.replicas.items() if disks.current_paths[key] == path)
    text = f". Other files take {size_text(others)} of that disk: look for `*-stray` and logs from before a drain"
    return text if others >= shortage else ""
