"""The problems that brokers report of themselves: where, since when, and the next step."""

import re
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import NamedTuple

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.archives import Archives, archive_rows, by_cause
from kstore.cli.inspection.retention import read_defaults
from kstore.cli.terminal.output import brokers_text
from kstore.cli.terminal.progress import duration_text
from kstore.errors import NONE, ClusterAuthorizationError
from kstore.log.storage.directory import shell_word
from kstore.model import JsonObject
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest, DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind

VERSIONS = range(3)
SILENT_BROKER = "silent-broker"
UNREACHABLE = "unreachable-addresses"
SHARED_ADDRESS = "shared-address"
WRONG_CLOCK = "wrong-clock"
OTHER_RETENTION = "different-retention"
OTHER_STORES = "different-stores"
OTHER_VERSIONS = "different-versions"
OUT_OF_TOUCH = (ProblemKind.NO_ZOOKEEPER, ProblemKind.NO_CONTROLLER, ProblemKind.NO_CONTACT)
CUT_OFF = "Cut off"
MAX_CLOCK_DIFFERENCE_S = 60
# The version of a broker that does not report one.
KAFKA = "Kafka"
NO_STORE = "no remote storage"

# The reasons why the problems of a broker are unknown.
DENIED = "this client lacks the permission Describe on the cluster"
NOT_REPORTED = "it is Kafka or an older kstore"


class Wording(NamedTuple):
    title: str
    tone: str
    advice: str


# The worst first. `{topic}`, `{partition}` and `{log_dir}` are those of the problem, quoted for a shell.
WORDINGS: Mapping[str, Wording] = {
    ProblemKind.LOST_RECORDS: Wording(
        "Records lost",
        "bad",
        "No replica has an intact copy. Stop the broker, and run `kstore log repair {log_dir} --from BACKUP"
        " --execute`. Without a backup, `--give-up` lets readers skip the damaged records"
        ' (docs/failures/damage.md, "Without an intact copy").',
    ),
    ProblemKind.DAMAGED_ARCHIVE: Wording(
        "Archive damaged",
        "bad",
        "Consumers stop at the missing records, or uploads do. If the bucket keeps versions, put the last intact one"
        " back. Otherwise run the command that the message names (docs/failures/remote-storage.md).",
    ),
    ProblemKind.HUNG_DISK: Wording(
        "Disk hangs",
        "bad",
        "Do not restart the broker: it recovers by itself when the disk responds. Check the volume and `dmesg`. If the"
        ' disk does not recover, switch the machine off and replace it (docs/failures/disks.md, "A hung disk").',
    ),
    ProblemKind.FAILED_DISK: Wording(
        "Disk failed",
        "bad",
        "The directory is offline. Repair or replace its disk, and then restart the broker. Keep the old disk if it may"
        ' hold the only replica of a partition (docs/failures/disks.md, "A disk reports errors").',
    ),
    ProblemKind.FULL_DISK: Wording(
        "Disk full",
        "bad",
        "Enlarge the disk, lower the retention, or delete a topic that you no longer need. Do not remove files by hand."
        " If a move has filled the disk, run `kstore topics reassign --cancel` instead. The broker continues by itself"
        ' (docs/failures/disks.md, "A full disk").',
    ),
    ProblemKind.REPLACED_BROKER: Wording(
        "Broker replaced",
        "bad",
        "Another broker was restored from this one's backup, so this one refuses writes. Point your clients at the new"
        " broker, copy the records that it lacks, and retire this one (docs/failures/restore.md).",
    ),
    SILENT_BROKER: Wording(
        "Broker silent",
        "warn",
        "It is down, or its disk hangs. Check its machine before you restart it. If the process is still running, and"
        " `/readyz` says `hung disk` or `ps -eLo stat,cmd` shows it in state D, do not restart it"
        ' (docs/failures/disks.md, "A hung disk"). Replace a machine that is lost (docs/failures/cluster.md). A broker'
        " that the controller cannot reach stays silent after its start (docs/failures/cluster.md).",
    ),
    UNREACHABLE: Wording(
        "Addresses unreachable",
        "warn",
        "The bootstrap address responds, but no advertised address of a broker can be reached from here, as with a"
        " port-forward. The state of the brokers' disks and sessions is therefore unknown. Run the command inside the"
        " cluster's network, or check `advertised.listeners`.",
    ),
    SHARED_ADDRESS: Wording(
        "Same address",
        "warn",
        "Clients reach only one of these brokers, so the partitions that the others lead cannot be used. Correct"
        " `advertised.listeners`, and restart the broker that had the wrong address.",
    ),
    ProblemKind.NO_CONTROLLER: Wording(
        "No controller",
        "warn",
        "The broker is starting, or does not hear from its controller, so its view of the cluster may be outdated. It"
        " continues by itself when the controller responds. If the controller is running, check the ports, certificates"
        ' and passwords between them (docs/failures/cluster.md, "Brokers that cannot reach each other").',
    ),
    ProblemKind.NO_CONTACT: Wording(
        "No contact",
        "warn",
        "Writes with acks=all and transactions may fail, even if the replicas count as in sync. If the other broker is"
        " running, check the ports, certificates, passwords and ACLs between them"
        ' (docs/failures/cluster.md, "Brokers that cannot reach each other").',
    ),
    ProblemKind.NO_ZOOKEEPER: Wording(
        "No ZooKeeper",
        "warn",
        "No leader can be elected. Check ZooKeeper's machines, and look for `ZooKeeper is not used` in the broker's"
        ' output. The broker reconnects by itself (docs/failures/cluster.md, "ZooKeeper is down").',
    ),
    ProblemKind.MISSING_INTERNAL_TOPIC: Wording(
        "Too few brokers",
        "warn",
        "Clients are waiting for this topic, which their groups or transactions need. Start more brokers, or lower the"
        " replication factor on all brokers and restart them.",
    ),
    WRONG_CLOCK: Wording(
        "Clocks differ",
        "warn",
        "Synchronize the clocks of all machines, for example with NTP. A broker whose clock is ahead deletes records"
        ' and group offsets too early (docs/reference/limits.md, "Clocks").',
    ),
    OTHER_RETENTION: Wording(
        "Retention differs",
        "warn",
        "All replicas delete the records that their leader deletes, so a change of leader can lose records. Give all"
        " brokers the same value: `kstore cluster config --set log.retention.ms=-1` keeps all records. Only"
        " `offsets.retention.minutes` has to be set in each broker's file (docs/cluster/operate.md).",
    ),
    ProblemKind.WAITING_ARCHIVE: Wording(
        "Archive unavailable",
        "bad",
        "The store or the topic's settings may be older than the log. Readers of archived records wait, and nothing"
        " is uploaded or deleted, so the disk fills (docs/failures/remote-storage.md).",
    ),
    ProblemKind.STOPPED_UPLOADS: Wording(
        "Uploads stopped",
        "bad",
        "This broker does not change the archive, so its disk fills. Make sure that no copy of the broker or the"
        " cluster uses the same store (docs/failures/remote-storage.md).",
    ),
    ProblemKind.FAILING_STORE: Wording(
        "Remote storage fails",
        "warn",
        "Producers continue until the disk is full, and readers of archived records wait. Check the store, its address"
        " and the credentials. Uploads resume by themselves (docs/failures/remote-storage.md).",
    ),
    OTHER_STORES: Wording(
        "Remote storage differs",
        "warn",
        "A broker can serve tiered topics only from the store that holds their archives. Give all brokers the same"
        " `rsm.config.url` (docs/broker/tiered-storage.md).",
    ),
    ProblemKind.LATE_UPLOADS: Wording(
        "Uploads behind",
        "warn",
        "The disk fills while records arrive faster than they are uploaded. Look for a slow store, a limit in"
        " `remote.log.manager.copy.max.bytes.per.second`, or an open transaction (docs/failures/remote-storage.md).",
    ),
    ProblemKind.CUT_ARCHIVE: Wording(
        "Archive cut",
        "warn",
        "The leader uploads these offsets again from its own log. This follows an unclean election or a damaged upload,"
        " and is shown for an hour (docs/failures/remote-storage.md).",
    ),
    ProblemKind.LATE_BACKUP: Wording(
        "Backup not current",
        "warn",
        "The loss of this machine would lose the records since that time. Check the store, its address and the"
        " credentials, and read the broker's output. The backup continues by itself (docs/broker/backup.md).",
    ),
    ProblemKind.DAMAGED_RECORDS: Wording(
        "Repair running",
        "warn",
        "The broker fetches these records from other replicas. If it waits for one of them, start that broker"
        ' (docs/failures/damage.md, "The repair").',
    ),
    ProblemKind.FILLING_DISK: Wording(
        "Disk filling up",
        "warn",
        "Producers are refused once the disk is full. Enlarge it, or limit a topic, for example with `kstore topics"
        ' alter TOPIC -c retention.ms=30d` (docs/failures/disks.md, "A full disk").',
    ),
    ProblemKind.HELD_SHARE_GROUP: Wording(
        "Record keeps failing",
        "warn",
        "The group retries this record until a member accepts or rejects it. Repair the members, or give the group a"
        " usable dead-letter topic with `kstore groups config GROUP --dead-letters`"
        ' (docs/broker/groups.md, "A record that keeps failing").',
    ),
    ProblemKind.HANGING_TRANSACTION: Wording(
        "Transaction hangs",
        "warn",
        "Consumers with read_committed cannot read past this transaction. Run `kstore transactions hanging {topic}`,"
        " and then add `--abort`.",
    ),
    ProblemKind.LATE_DELETION: Wording(
        "Deletion late",
        "warn",
        "Data that should have been deleted is still on the disk. Look for an open transaction, an absent replica or"
        " damage in this partition, and for `{topic}-{partition}` in the broker's output"
        " (docs/reference/promises.md, section 7).",
    ),
    ProblemKind.WAITING_DELETION: Wording(
        "Deletion waits",
        "warn",
        "The name of the topic cannot be used until all its replicas are deleted. Start the broker that the deletion"
        " is waiting for. If that broker is lost, first run `kstore cluster drain` with its id. Then start a broker"
        " with that id and an empty log directory"
        ' (docs/failures/cluster.md, "A deleted topic waits for a broker").',
    ),
    ProblemKind.EXPIRING_CERTIFICATE: Wording(
        "Certificate expires",
        "warn",
        "New connections fail from that time on, also those between brokers. Renew the certificate, and load it"
        " (docs/security/setup.md). With Ansible, run site.yml.",
    ),
    OTHER_VERSIONS: Wording(
        "Versions differ",
        "warn",
        "This is expected during an upgrade or a migration. Otherwise, install the same release on all brokers"
        ' (docs/cluster/operate.md, "Restart all brokers").',
    ),
    ProblemKind.ONE_COPY: Wording(
        "One copy",
        "warn",
        "The loss of one disk can lose acknowledged records of these topics. Add replicas with `kstore topics reassign"
        " TOPIC --copies 3 --execute`. Raise the min ISR with `kstore cluster config --set"
        " min.insync.replicas=2`, or with `kstore topics alter` if the topic sets it (docs/cluster/operate.md).",
    ),
    ProblemKind.REPAIRED_RECORDS: Wording(
        "Records repaired",
        "good",
        "No record was lost. Check the disk with `dmesg` and SMART (docs/failures/damage.md).",
    ),
}
NEWER_KIND = Wording("Other problem", "warn", "A newer release of this command explains it.")


class Problems(NamedTuple):
    rows: list[JsonObject]
    # The reason for each broker whose state is unknown.
    unknown: Mapping[int, str] = {}
    # True if a broker could not be asked, although this client has a login for it.
    has_failed_check: bool = False
    versions: Mapping[int, str] = {}
    # The address of each known broker's remote storage, or NO_STORE.
    stores: Mapping[int, str] = {}
    archives: Archives = MappingProxyType({})
    # The address of a standalone broker's backup, and the age of its newest point, which is None before the first.
    backup: JsonObject | None = None

    @property
    def failures(self) -> dict[int, str]:
        """The brokers that could not be asked, for example because the login has failed there."""
        return {broker: reason for broker, reason in self.unknown.items() if reason not in (DENIED, NOT_REPORTED)}

    @property
    def kafka_brokers(self) -> set[int]:
        """The brokers that run Kafka."""
        return {broker for broker, version in self.versions.items() if version == KAFKA}

    @property
    def has_unreadable_records(self) -> bool:
        return any(row["unreadable"] for row in self.rows)

    @property
    def has_bad_disk(self) -> bool:
        return self._has(ProblemKind.FULL_DISK, ProblemKind.HUNG_DISK, ProblemKind.FAILED_DISK)

    @property
    def has_bad_archive(self) -> bool:
        return self._has(
            ProblemKind.FAILING_STORE,
            ProblemKind.WAITING_ARCHIVE,
            ProblemKind.STOPPED_UPLOADS,
            ProblemKind.DAMAGED_ARCHIVE,
        )

    @property
    def has_late_backup(self) -> bool:
        return self._has(ProblemKind.LATE_BACKUP)

    @property
    def has_replaced_broker(self) -> bool:
        return self._has(ProblemKind.REPLACED_BROKER)

    @property
    def has_broker_out_of_touch(self) -> bool:
        return self._has(SILENT_BROKER, *OUT_OF_TOUCH)

    @property
    def stops_clients(self) -> bool:
        """True for a problem that keeps clients from working although all replicas are in sync."""
        return self.has_broker_out_of_touch or self._has(SHARED_ADDRESS, ProblemKind.MISSING_INTERNAL_TOPIC)

    @property
    def is_unreachable(self) -> bool:
        return self._has(UNREACHABLE)

    @property
    def leaves_brokers_in_doubt(self) -> bool:
        return self.has_broker_out_of_touch or self._has(UNREACHABLE, SHARED_ADDRESS) or self.has_failed_check

    def _has(self, *kinds: str) -> bool:
        return any(row["kind"] in kinds for row in self.rows)

    def brokers_with(self, kind: str) -> set[int]:
        return {broker for row in self.rows if row["kind"] == kind for broker in row["brokers"]}

    def troubles_of(self, broker: int, controller: int | None) -> list[JsonObject]:
        """The titles and tones of the problems that keep this broker from doing its work."""
        rows = [row for row in self.rows if broker in row["brokers"]]
        found = {row["title"]: row["tone"] for row in rows if row["tone"] == "bad" or row["kind"] in OUT_OF_TOUCH}
        # A broker that is cut off may have nothing to report itself. It is the one end that all lost contacts share.
        contacts = {ends for row in self.rows for ends in _lost_contacts(row, controller)}
        if len(contacts) > 1 and all(broker in each for each in contacts):
            found = {CUT_OFF: "bad"} | found
        elif any(broker in each for each in contacts):
            found.setdefault(WORDINGS[ProblemKind.NO_CONTACT].title, "warn")
        return [{"title": title, "tone": tone} for title, tone in found.items()]

    def with_silent(self, since_ms: Mapping[int, int]) -> Problems:
        """Adds the brokers that are not in the cluster, or have not responded. A time of -1 is unknown."""
        kind = DescribeClusterResponse.BrokerProblem
        silent = [_row(kind(kind=SILENT_BROKER, since_ms=each), broker) for broker, each in since_ms.items()]
        return self._replace(rows=_merged([*self.rows, *silent]))

    def with_differences(self, survey: Survey) -> Problems:
        """Adds the versions, the stores and the retention defaults in which the brokers differ."""
        defaults = {} if self.has_broker_out_of_touch else read_defaults(survey.aside())
        rows = [*self.rows, *_difference(OTHER_VERSIONS, self.versions), *_difference(OTHER_STORES, self.stores)]
        for key in sorted({key for values in defaults.values() for key in values}):
            settings = {broker: f"{key}={values[key]}" for broker, values in defaults.items() if key in values}
            rows += _difference(OTHER_RETENTION, settings)
        return self._replace(rows=_merged(rows))

    def as_json(self) -> JsonObject:
        unknown = [{"broker": broker, "reason": reason} for broker, reason in sorted(self.unknown.items())]
        tiered = {"tiered_topics": archive_rows(self.archives)} if self.archives else {}
        backup = {"backup": self.backup} if self.backup else {}
        return {"problems": self.rows, "problems_unknown": unknown, **tiered, **backup}


def read_problems(survey: Survey) -> Problems:
    began_s = time.monotonic()
    responses = survey.ask_all(DescribeClusterRequest(include_problems=True), VERSIONS)
    if _is_behind_forwarding(survey):
        addresses = ", ".join(str(address) for _, address in sorted(survey.brokers.items()))
        problem = DescribeClusterResponse.BrokerProblem(kind=UNREACHABLE, since_ms=-1, detail=addresses)
        return Problems([_row(problem, -1) | {"brokers": sorted(survey.brokers)}])
    times_ms = {broker: each.time_ms for broker, each in responses.items() if each.time_ms >= 0}
    clocks = list(_wrong_clocks(times_ms, MAX_CLOCK_DIFFERENCE_S + time.monotonic() - began_s))
    reported = frozenset(broker for broker, each in responses.items() if each.problems_status == NONE)
    unknown = {}
    for broker in survey.brokers.keys() - reported - survey.silent.keys():
        if broker not in responses:
            unknown[broker] = min(survey.notices, default=NOT_REPORTED)
        else:
            is_denied = responses[broker].problems_status == ClusterAuthorizationError.code
            unknown[broker] = DENIED if is_denied else NOT_REPORTED
    rows = [_row(problem, broker) for broker in sorted(reported) for problem in responses[broker].problems]
    rows += _shared_addresses(survey)
    versions = {broker: responses[broker].release or KAFKA for broker in reported}
    versions |= {broker: KAFKA for broker, reason in unknown.items() if reason == NOT_REPORTED}
    stores = {broker: responses[broker].store_address or NO_STORE for broker in versions.keys() & responses.keys()}
    archives = {(each.topic, each.partition): each for broker in reported for each in responses[broker].archives}
    problems = Problems(_merged(by_cause(rows) + clocks), unknown, versions=versions, stores=stores, archives=archives)
    return problems._replace(has_failed_check=bool(problems.failures), backup=_backup_of(responses.values()))


def _backup_of(responses: Iterable[DescribeClusterResponse]) -> JsonObject | None:
    for each in responses:
        if each.backup_address:
            return {"address": each.backup_address, "age_ms": each.backup_age_ms if each.backup_age_ms >= 0 else None}
    return None


def _lost_contacts(row: JsonObject, controller: int | None) -> Iterator[frozenset[int]]:
    """The two ends of each failing connection. The detail names the peer (`LostContact` in the broker)."""
    named = re.search(r"(?:broker (\d+)|the controller) fails:", row["detail"] or "")
    if row["kind"] in OUT_OF_TOUCH and named and (peer := int(named[1]) if named[1] else controller) is not None:
        yield from (frozenset((each, peer)) for each in row["brokers"])


def _difference(kind: str, values: Mapping[int, str]) -> Iterator[JsonObject]:
    """A row for each value other than the most common one."""
    brokers: dict[str, list[int]] = {}
    for broker, value in sorted(values.items()):
        brokers.setdefault(value, []).append(broker)
    ranked = sorted(brokers, key=lambda value: -len(brokers[value]))
    for value in ranked[1:]:
        detail = f"{value}, but {ranked[0]} on {brokers_text(brokers[ranked[0]])}"
        problem = DescribeClusterResponse.BrokerProblem(kind=kind, since_ms=-1, detail=detail)
        yield _row(problem, -1) | {"brokers": brokers[value]}


def _shared_addresses(survey: Survey) -> Iterator[JsonObject]:
    for address, count in Counter(survey.brokers.values()).items():
        if count > 1:
            problem = DescribeClusterResponse.BrokerProblem(kind=SHARED_ADDRESS, since_ms=-1, detail=str(address))
            yield _row(problem, -1) | {"brokers": sorted(id for id, each in survey.brokers.items() if each == address)}


def _is_behind_forwarding(survey: Survey) -> bool:
    """True if no advertised address can be reached, although the metadata has just come from another address."""
    is_unreachable = bool(survey.brokers) and survey.unreachable == survey.brokers.keys()
    return is_unreachable and survey.pool.last_responder not in survey.brokers.values()


def _wrong_clocks(times_ms: Mapping[int, int], tolerance_s: float) -> Iterator[JsonObject]:
    """Compares each broker with the one whose time is in the middle, because this machine's clock may be wrong too."""
    ordered = sorted(times_ms, key=times_ms.__getitem__)
    for broker in ordered:
        middle = ordered[(len(ordered) - 1) // 2]
        if abs(ahead_s := (times_ms[broker] - times_ms[middle]) / 1000) > tolerance_s:
            amount = duration_text(abs(ahead_s)) if abs(ahead_s) >= 3600 else f"{round(abs(ahead_s) / 60)} min"
            detail = f"{amount} {'ahead of' if ahead_s > 0 else 'behind'} broker {middle}"
            yield _row(DescribeClusterResponse.BrokerProblem(kind=WRONG_CLOCK, since_ms=-1, detail=detail), broker)


def _row(problem: DescribeClusterResponse.BrokerProblem, broker: int) -> JsonObject:
    wording = WORDINGS.get(problem.kind, NEWER_KIND)
    if problem.kind == ProblemKind.EXPIRING_CERTIFICATE and " has expired on " in (problem.detail or ""):
        wording = wording._replace(title="Certificate expired", tone="bad")
    has_offsets = 0 <= problem.first_offset < problem.end_offset
    has_partition = bool(problem.topic) and problem.partition >= 0
    place = f"{problem.topic}-{problem.partition}" if has_partition else problem.topic or problem.log_dir
    if has_offsets:
        first, last = problem.first_offset, problem.end_offset - 1
        place += f", offsets {first} to {last}" if first < last else f", offset {first}"
    return {
        "kind": str(problem.kind),
        "title": wording.title,
        "tone": "bad" if problem.is_unreadable else wording.tone,
        # The controller reports a waiting deletion, but the problem is not on that broker.
        "brokers": [] if problem.kind == ProblemKind.WAITING_DELETION else [broker],
        "place": place,
        "log_dir": problem.log_dir or None,
        "topic": problem.topic or None,
        "partition": problem.partition if has_partition else None,
        "first_offset": problem.first_offset if has_offsets else None,
        "end_offset": problem.end_offset if has_offsets else None,
        "since": problem.since_ms if problem.since_ms >= 0 else None,
        "unreadable": problem.is_unreadable,
        "detail": problem.detail or None,
        "left_out": problem.left_out,
        "advice": wording.advice.format(
            topic=shell_word(problem.topic or ""),
            partition=problem.partition,
            log_dir=shell_word(problem.log_dir or ""),
        ),
    }


def _merged(rows: list[JsonObject]) -> list[JsonObject]:
    """One row for the same problem of a partition on several brokers, the worst first."""
    merged: dict[object, JsonObject] = {}
    for row in rows:
        same = merged.setdefault((row["kind"], row["place"], row["detail"], row["topic"] or row["brokers"][0]), row)
        if same is not row:
            same["brokers"] = sorted({*same["brokers"], *row["brokers"]})
            same["since"] = min((each["since"] for each in (same, row) if each["since"] is not None), default=None)
            same["left_out"] = max(same["left_out"], row["left_out"])
            same |= {"unreadable": True, "tone": "bad"} if row["unreadable"] else {}
    order = {kind: number for number, kind in enumerate(WORDINGS)}
    return sorted(merged.values(), key=lambda row: (not row["unreadable"], order.get(row["kind"], len(order))))
