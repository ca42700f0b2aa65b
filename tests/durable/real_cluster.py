"""Three brokers and their ZooKeeper or KRaft controller, each on a real file system of its own.

The long form runs with default settings. The short one has short sessions and few internal partitions.
"""

import re
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime
from itertools import count
from time import time

from benchmarks.side_by_side.cluster import IDS, KRAFT, Cluster
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.terminal.errors import CommandError
from kstore.log.file_table import JOURNAL_DIR
from kstore.model import NO_LEADER
from tests.durable import small_rounds
from tests.durable.machine import cut_power, new_disk
from tests.durable.real_cuts import AFTER_A_CUT, WAIT_S, damage_of, errors_in, run_kstore
from tests.judge.java import JudgeError, wait_until
from tests.judge.kstore import KstoreServer
from tests.marks import amount

IS_LONG = bool(amount(0, long=1))
# A restart waits until the previous session has expired. A change of leader suspends a broker for a part of it.
SHORT_SETTINGS = {
    "zookeeper.session.timeout.ms": "4000",
    "zookeeper.connection.timeout.ms": "30000",  # By default it is as short as the session.
    "broker.heartbeat.interval.ms": "500",
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
}
# The manual asks for the first two.
CONTROLLER_SETTINGS = {
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "broker.session.timeout.ms": "9000" if IS_LONG else "4000",
}
KRAFT_IDENTITY = ("process.roles", "node.id", "controller.listener.names", "controller.quorum.voters")
OLDER_COPY = "older copy of the broker's data"
ALARM = re.compile("lost|missing|stray|damaged|checksum|below the high watermark|journal")
REGISTERED = re.compile(r"^(\S+ \S+) .*registered, broker=", re.MULTILINE)


class Broker(KstoreServer):
    """A broker with a configuration file, because `--data-dir` has the defaults for a single broker."""

    @property
    def file(self):
        return self.log_file.with_name("server.properties")

    def spawn_only(self):
        settings = {"log.dirs": self.log_directory, "listeners": f"PLAINTEXT://{self.bootstrap}", **self.overrides}
        self.file.parent.mkdir(parents=True, exist_ok=True)
        self.file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        self.arguments = [str(self.file)]
        super().spawn_only()


class RealCluster(Cluster):
    """Each start of a broker has its own output file. After every second one, the broker often changes between its
    journal and rounds of syncs."""

    def __init__(self, directory, disks, controller_disk, *, has_kraft):
        self.disks, self._controller_disk = dict(zip(IDS, disks, strict=True)), controller_disk
        super().__init__(f"kstore{KRAFT if has_kraft else ''}", directory)
        self.replays = 0
        self._starts = count()
        # The brokers with a faulty disk that have not been seen in sync yet, and the output files of their starts.
        self._faulty, self._faulty_starts = set(), set()
        if self.quorum:
            (self._controller,) = self.quorum.controllers
            self._controller.overrides |= CONTROLLER_SETTINGS
            self._controller.log_directory = controller_disk.path / "metadata"
        else:
            self._controller = self.zookeeper
            self.zookeeper.directory = controller_disk.path

    def _make(self, number):
        identity = {"broker.id": str(number), "zookeeper.connect": self.zookeeper.connect}
        if self.quorum:
            identity = {key: self.quorum.broker_settings(number)[key] for key in KRAFT_IDENTITY}
        overrides = identity if IS_LONG else identity | SHORT_SETTINGS
        broker = Broker(self.directory / f"broker-{number}", overrides=overrides)
        broker.log_directory = self.disks[number].path / "data"
        return broker

    # --- faults ---

    def cut_power(self, *, with_controller):
        """Cuts the power of all brokers, and perhaps of ZooKeeper or the controller, which is started again."""
        servers, disks = [*self.brokers.values()], [*self.disks.values()]
        if with_controller:
            cut_power([*servers, self._controller], [*disks, self._controller_disk])
            self._controller.start(WAIT_S)
        else:
            cut_power(servers, disks)
        for number in self.brokers.keys() - self._faulty:
            damage = damage_of(self.brokers[number])
            assert damage <= AFTER_A_CUT
            self.replays += "journal" in damage

    def restore_at_next_cut(self, number):
        self.disks[number].restore_at_next_cut()
        self._faulty.add(number)

    def lose_disk(self, number):
        shutil.rmtree(self.brokers[number].log_directory)
        self.disks[number].sync()
        self._faulty.add(number)

    def lose_journal(self, number):
        """The logs then end with their last direct flush, and may show no sign of the loss."""
        shutil.rmtree(self.brokers[number].log_directory / JOURNAL_DIR, ignore_errors=True)
        self.disks[number].sync()
        self._faulty.add(number)

    # --- starts ---

    def start_brokers(self, numbers=IDS):
        """Starts the brokers at once. Returns those that have refused their faulty disk."""
        with ThreadPoolExecutor() as threads:
            started = dict(zip(numbers, threads.map(self._start, numbers), strict=True))
        return [number for number in numbers if not started[number]]

    def _start(self, number):
        broker = self._with_new_output(number)
        try:
            broker.start(WAIT_S)
        except JudgeError:
            if number not in self._faulty or broker.is_running:
                raise
            return False
        return True

    def _with_new_output(self, number):
        broker = self.brokers[number]
        start = next(self._starts)
        broker.log_file = broker.log_file.with_name(f"{start:04}.log")
        broker.wrapper = () if start % 2 else small_rounds.WRAPPER
        if number in self._faulty:
            self._faulty_starts.add(broker.log_file)
        return broker

    def start_after_refusal(self, number):
        """Follows the manual for a broker that has refused its disk: the others lead first."""
        broker, others = self.brokers[number], [each for each in IDS if each != number]
        self.wait_until_in_sync(others)
        if OLDER_COPY in broker.log_text():
            bootstrap = self.brokers[others[0]].bootstrap
            run_kstore("cluster", "after-snapshot", "--server-config", broker.file, "-b", bootstrap, "--execute")
        assert self._start(number), broker.log_tail()

    @contextmanager
    def unreachable(self, number):
        """Runs the broker with an advertised port that accepts connections and never responds."""
        broker = self._with_new_output(number)
        with socket.create_server(("127.0.0.1", 0)) as silent:
            broker.overrides["advertised.listeners"] = f"PLAINTEXT://127.0.0.1:{silent.getsockname()[1]}"
            broker.spawn_only()
            del broker.overrides["advertised.listeners"]
            wait_until(
                lambda: REGISTERED.search(broker.log_text()) or not broker.is_running,
                timeout=WAIT_S,
                what=f"broker {number} has registered, or refused its empty disk",
            )
            yield
            broker.kill()

    # --- what it says of itself ---

    def states(self, numbers=IDS):
        with ClusterClient(self.brokers[numbers[0]].bootstrap, WAIT_S) as client:
            topics = client.metadata().topics
        return [each for topic in topics for each in topic.partitions]

    def wait_until_in_sync(self, numbers=IDS):
        """Waits until these brokers are in the ISR of all partitions, and so until all partitions are served."""

        def are_in_sync():
            with suppress(CommandError):
                states = self.states(numbers)
                return states and all(
                    each.leader_id != NO_LEADER and {*each.isr_nodes} >= {*numbers} for each in states
                )
            return False

        wait_until(are_in_sync, timeout=WAIT_S, what=f"brokers {numbers} are in sync", interval=0.1)
        self._faulty -= set(numbers)

    def seconds_since_registration(self, numbers):
        times = [REGISTERED.findall(self.brokers[number].log_text())[-1] for number in numbers]
        return time() - max(datetime.fromisoformat(each).timestamp() for each in times)

    def has_said(self, words):
        return any(words in file.read_text() for file in self.directory.glob("broker-*/*.log"))

    def alarms(self):
        """The errors and the warnings of a loss in all outputs. Only a broker with a faulty disk may report that."""
        found = []
        for file in sorted(set(self.directory.glob("broker-*/*.log")) - self._faulty_starts):
            output = file.read_text()
            warnings = [line for line in output.splitlines() if "level=WARN" in line and ALARM.search(line)]
            found += [f"{file}: {line}" for line in errors_in(output) + warnings]
        return found


@contextmanager
def real_cluster(directory, file_system, *, has_kraft):
    with ExitStack() as stack:
        *disks, controller_disk = [stack.enter_context(new_disk(file_system)) for _ in range(len(IDS) + 1)]
        cluster = RealCluster(directory, disks, controller_disk, has_kraft=has_kraft)
        for process in (cluster.quorum or cluster.zookeeper, *cluster.brokers.values()):
            stack.callback(process.kill)
        cluster.start()
        controller_disk.sync()  # Kafka does not sync the files with which it formats a directory.
        yield cluster
