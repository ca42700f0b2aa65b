"""Three brokers with three replicas and a min ISR of 2, each on a real file system of its own."""

import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from itertools import count

from benchmarks.cloud_volume.leader_change import TRUNCATION
from benchmarks.cloud_volume.volume import loop_volume
from benchmarks.side_by_side.brokers import SETTINGS as BENCHMARK_SETTINGS
from benchmarks.side_by_side.cluster import IDS, KRAFT, Cluster
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.terminal.errors import CommandError
from kstore.log.file_table import INCARNATION_FILE
from kstore.model import NO_LEADER
from tests.durable.real_cuts import AFTER_A_CUT, WAIT_S, cut_power, damage_of, errors_in, run_kstore
from tests.judge.java import JudgeError, wait_until

# A restart waits until the previous session has expired. A change of leader suspends a broker for a part of it.
SESSION_MS = "4000"
REPLICATION = {"default.replication.factor": "3", "min.insync.replicas": "2"}
SETTINGS = REPLICATION | {
    "kstore.durable": "true",
    "zookeeper.session.timeout.ms": SESSION_MS,
    "zookeeper.connection.timeout.ms": "30000",  # By default it is as short as the session.
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    # An automatic election would interfere with those of the test.
    "auto.leader.rebalance.enable": "false",
}
EMPTY_DISK = "is empty, but this broker had"
MISSING_LOGS = "logs are missing in log.dirs"
ALARM = re.compile("lost|missing|stray|damaged|below the high watermark|journal")


class RealCluster(Cluster):
    """Each start of a broker has its own output file."""

    def __init__(self, directory, volumes, *, has_kraft):
        super().__init__(f"kstore{KRAFT if has_kraft else ''}", directory)
        self.volumes = dict(zip(IDS, volumes, strict=True))
        self.replays = 0
        self._starts = count()
        # The brokers with a new disk that have not been seen in sync yet, and the output files of their starts.
        self._refilling, self._refilling_starts = set(), set()
        for controller in self.quorum.controllers if self.quorum else ():
            controller.overrides |= REPLICATION | {"broker.session.timeout.ms": SESSION_MS}
        for number, broker in self.brokers.items():
            broker.log_directory = self.volumes[number].path / "data"
            broker.overrides = {key: value for key, value in broker.overrides.items() if key not in BENCHMARK_SETTINGS}
            broker.overrides |= SETTINGS

    def cut_power(self):
        cut_power(self.brokers.values(), self.volumes.values())
        for broker in self.brokers.values():
            damage = damage_of(broker)
            assert damage <= AFTER_A_CUT
            self.replays += "journal" in damage
            # A real machine would have another boot id now.
            with suppress(FileNotFoundError):
                file = broker.log_directory / INCARNATION_FILE
                file.write_text(file.read_text().replace("boot.id=", "boot.id=earlier-"))

    def lose_disk(self, number):
        shutil.rmtree(self.brokers[number].log_directory)
        self.volumes[number].sync()
        self._refilling.add(number)

    def restart(self):
        """Starts all brokers at once. If KRaft controllers wait for an empty one, this follows the manual."""
        with ThreadPoolExecutor() as threads:
            started = dict(zip(IDS, threads.map(self._start, IDS), strict=True))
        for number in (each for each in IDS if not started[each]):
            self._elect_others(number)
            assert self._start(number), self.brokers[number].log_tail()

    def _start(self, number):
        """Returns False if the broker refuses its empty disk."""
        broker = self.brokers[number]
        broker.log_file = broker.log_file.with_name(f"{next(self._starts):04}.log")
        if number in self._refilling:
            self._refilling_starts.add(broker.log_file)
        try:
            broker.start(WAIT_S)
        except JudgeError:
            if not (number in self._refilling and self.quorum and EMPTY_DISK in broker.log_text()):
                raise
            return False
        return True

    def states(self):
        with self.ask() as client:
            topics = client.metadata().topics
        return {(topic.name, each.partition_index): each for topic in topics for each in topic.partitions}

    def _elect_others(self, empty):
        """Elects leaders for the partitions that stay offline. Their replicas must not have truncated by then."""
        others = [broker for number, broker in self.brokers.items() if number != empty]
        wait_until(
            lambda: all(active_brokers(each) == set(IDS) - {empty} for each in others),
            timeout=WAIT_S,
            what="the two other brokers are active",
        )
        offline = [key for key, state in self.states().items() if state.leader_id == NO_LEADER]
        for topic, index in offline:
            assert not any(f"{topic}-{index}: {TRUNCATION}" in broker.log_text() for broker in others)
        if offline:
            bootstrap = ",".join(broker.bootstrap for broker in others)
            places = [f"{topic}:{index}" for topic, index in offline]
            run_kstore("topics", "elect", "unclean", *places, "-b", bootstrap)
        wait_until(
            lambda: all(state.leader_id != NO_LEADER for state in self.states().values()),
            timeout=WAIT_S,
            what="all partitions have leaders",
        )

    def wait_until_in_sync(self):
        def are_in_sync():
            with suppress(CommandError):
                states = self.states().values()
                return states and all(each.leader_id != NO_LEADER and len(each.isr_nodes) == 3 for each in states)
            return False

        wait_until(are_in_sync, timeout=WAIT_S, what="all replicas are in sync", interval=0.05)
        self._refilling.clear()

    def alarms(self):
        """The errors and the warnings of a loss in all outputs. Only a broker with a new disk may report that."""
        found = []
        for file in sorted(self.directory.glob("broker-*/*.log")):
            output = file.read_text()
            warnings = [line for line in output.splitlines() if "level=WARN" in line and ALARM.search(line)]
            expected = (EMPTY_DISK, MISSING_LOGS) if file in self._refilling_starts else ()
            found += [f"{file}: {line}" for line in errors_in(output) + warnings if not any(map(line.count, expected))]
        return found


def active_brokers(broker):
    with ClusterClient(broker.bootstrap, WAIT_S) as client:
        return {each.node_id for each in client.metadata([]).brokers}


@contextmanager
def real_cluster(directory, file_system, *, has_kraft):
    with ExitStack() as stack:
        volumes = [stack.enter_context(loop_volume(1, file_system)) for _ in IDS]
        cluster = RealCluster(directory, volumes, has_kraft=has_kraft)
        for process in (cluster.quorum or cluster.zookeeper, *cluster.brokers.values()):
            stack.callback(process.kill)
        cluster.start()
        yield cluster
