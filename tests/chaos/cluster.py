"""Three brokers and their voters, which are ZooKeeper servers or KRaft controllers, on a network that can be cut.

    with ZooKeeperCluster(directory) as cluster:           # three kstore brokers
        cluster.bootstrap                                  # for clients, over the network
        cluster.controller(), cluster.leader("orders", 0)  # as the voters say
        cluster.network.cut("1", "2")
        cluster.brokers[1].server.kill()

Each broker has a listener for clients and one for brokers, and advertises a door for each: a port of the network that
relays to the listener. At the inter-broker door, the network finds out which process has connected. Each broker has its
own doors to the voters.

As on real machines, a monitor keeps asking every broker, and the clocks of kstore's brokers differ.
"""

import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple, Self

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.chaos.disk import Disk, environment_of
from tests.chaos.end_requests import EndRequestWatcher
from tests.chaos.history import EndRequest
from tests.chaos.monitor import Monitor
from tests.chaos.network import Network
from tests.chaos.preload import with_shifted_clock
from tests.judge import log_file
from tests.judge.java import JudgeError, free_port
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kraft import Controller
from tests.judge.kstore import KstoreServer

Server = KstoreServer | KafkaBroker
Voter = ZooKeeper | Controller

KSTORE, KAFKA = "kstore", "kafka"
CLIENTS, VOTERS = "clients", "voters"
GROUPS_TOPIC, TRANSACTIONS_TOPIC = "__consumer_offsets", "__transaction_state"

# How far the clock of a broker is ahead of those of the voters and the clients, by broker id.
CLOCK_SHIFTS_S = {2: 20 * 60, 3: -20 * 60}

# Timeouts are short and segments are small, so that failures are detected in seconds and segments roll.
SETTINGS = {
    "replica.lag.time.max.ms": "4000",
    "replica.fetch.backoff.ms": "100",
    "replica.fetch.wait.max.ms": "200",
    "replica.socket.timeout.ms": "4000",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "3",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
    "share.coordinator.state.topic.min.isr": "2",
    "share.coordinator.state.topic.num.partitions": "3",
    "share.coordinator.state.topic.prune.interval.ms": "10000",
    "share.coordinator.state.topic.replication.factor": "3",
    "group.share.min.record.lock.duration.ms": "5000",
    "group.share.record.lock.duration.ms": "5000",
    "min.insync.replicas": "2",
    "group.initial.rebalance.delay.ms": "0",
    "log.segment.bytes": "1048576",
    "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT",
    "inter.broker.listener.name": "BROKERS",
}


class Broker:
    """One broker id with its ports, doors and directories. These stay the same when the server is replaced."""

    def __init__(self, number: int, directory: Path, disks: int) -> None:
        self.id = number
        self.name = str(number)
        self.clients_port, self.brokers_port = free_port(), free_port()
        self.clients_door = self.brokers_door = 0
        self.disks = [Disk(directory / ("data" if index == 0 else f"data-{index}")) for index in range(disks)]
        self.server: Server
        self.pid = 0  # kept after the stop begins, because a stopping broker opens new connections

    @property
    def rack(self) -> str:
        """Each broker has its own rack."""
        return f"rack-{self.id}"

    @property
    def bootstrap(self) -> str:
        """The address that clients use."""
        return f"127.0.0.1:{self.clients_door}"

    def partition_directory(self, topic: str, partition: int = 0) -> Path:
        """The directory of a partition, on the disk that holds it."""
        places = [disk.directory / f"{topic}-{partition}" for disk in self.disks]
        return next((place for place in places if place.is_dir()), places[0])


class State(NamedTuple):
    """The state of a partition, as the voters have stored it."""

    leader: int
    isr: frozenset[int]
    leader_epoch: int


class UnknownError(Exception):
    """The voters give no answer."""


class Cluster(ABC):
    def __init__(
        self,
        directory: Path,
        voters: Sequence[Voter],
        *,
        kinds: Sequence[str] = (KSTORE, KSTORE, KSTORE),
        disks: int = 1,
        failing_disks: bool = False,
        overrides: Mapping[str, str] | None = None,
        kstore_options: Sequence[str] = (),
    ) -> None:
        """`kinds` has the kind of each broker, from id 1 on. With `failing_disks`, their disks can be made to fail."""
        self.directory = directory
        self.voters = voters
        self.overrides = dict(overrides or {})
        self.kstore_options = kstore_options
        # The partitions whose files a fault has changed.
        self.harmed: set[str] = set()
        self.failing_disks = failing_disks
        # Brokers that were stopped on purpose. `check_alive` reports any other broker that has exited.
        self.down: set[int] = set()
        self.brokers = {
            number: Broker(number, directory / f"broker-{number}", disks) for number in range(1, len(kinds) + 1)
        }
        self.network = Network(self._pids)
        self.monitor = Monitor(lambda: [broker.clients_port for broker in self.brokers.values()])
        self.end_requests: list[EndRequest] = []
        self.voter_doors: dict[int, list[int]] = {}
        for broker, kind in zip(self.brokers.values(), kinds, strict=True):
            self._open_doors(broker)
            broker.server = self.new_server(broker, kind)

    # --- setup ---

    def _pids(self) -> dict[str, int]:
        for broker in self.brokers.values():
            with suppress(AssertionError):  # Another thread may stop it between these lines.
                if broker.server.is_running:
                    broker.pid = broker.server.pid
        return {broker.name: broker.pid for broker in self.brokers.values() if broker.pid}

    def _open_doors(self, broker: Broker) -> None:
        broker.clients_door = self.network.door(
            broker.name, broker.clients_port, source=CLIENTS, watch=lambda: EndRequestWatcher(self.end_requests)
        )
        broker.brokers_door = self.network.door(broker.name, broker.brokers_port)
        self.voter_doors[broker.id] = [self.network.door(VOTERS, each.port, source=broker.name) for each in self.voters]

    @abstractmethod
    def membership(self, broker: Broker) -> dict[str, str]:
        """The settings that name the broker and its voters."""

    @abstractmethod
    def new_kafka(self, broker: Broker, **options: Any) -> KafkaBroker: ...

    def settings(self, broker: Broker) -> dict[str, str]:
        listeners = f"CLIENTS://127.0.0.1:{broker.clients_port},BROKERS://127.0.0.1:{broker.brokers_port}"
        advertised = f"CLIENTS://127.0.0.1:{broker.clients_door},BROKERS://127.0.0.1:{broker.brokers_door}"
        own = {
            "broker.rack": broker.rack,
            "listeners": listeners,
            "advertised.listeners": advertised,
            "log.dirs": ",".join(str(disk.directory) for disk in broker.disks),
        }
        return SETTINGS | self.membership(broker) | own | self.overrides

    def new_server(self, broker: Broker, kind: str) -> Server:
        """Creates a server of this kind for the broker, without starting it."""
        environment = environment_of(broker.disks) if self.failing_disks else {}
        for disk in broker.disks:
            disk.directory.mkdir(parents=True, exist_ok=True)
        if kind == KSTORE:
            return KstoreServer(
                broker.disks[0].directory,
                port=broker.clients_port,
                overrides=self.settings(broker),
                environment=with_shifted_clock(environment, CLOCK_SHIFTS_S.get(broker.id, 0)),
                options=self.kstore_options,
            )
        return self.new_kafka(
            broker, port=broker.clients_port, overrides=self.settings(broker), heap="256m", environment=environment
        )

    def start_voters(self) -> None:
        for voter in self.voters:
            voter.spawn_only()
        for voter in self.voters:
            voter.wait_until_ready()

    def start(self) -> None:
        self.start_voters()
        with ThreadPoolExecutor(len(self.brokers)) as pool:
            list(pool.map(lambda broker: broker.server.start(), self.brokers.values()))
        eventually(self.registered, wanted=lambda found: found == set(self.brokers), what="all are registered")
        self.monitor.start()

    def close(self) -> None:
        """Kills all processes that still run."""
        self.monitor.stop()
        for broker in self.brokers.values():
            broker.server.kill()
        for voter in self.voters:
            voter.kill()
        self.network.close()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # --- stopping and starting brokers ---

    def kill(self, number: int) -> None:
        self.down.add(number)
        self.brokers[number].server.kill()

    def stop(self, number: int, timeout: float = 60) -> None:
        """A controlled shutdown."""
        self.down.add(number)
        self._pids()
        self.brokers[number].server.stop(timeout)

    def bring_up(self, number: int, timeout: float = 60) -> None:
        """Starts the broker unless it is running."""
        server = self.brokers[number].server
        if not server.is_running:
            server.end(9, 10)  # clears the process object of a broker that exited by itself
            server.start(timeout)
        self.down.discard(number)

    def replace(self, number: int, kind: str) -> None:
        """Stops the broker cleanly, and starts one of another kind on its directories."""
        broker = self.brokers[number]
        self.stop(number)
        broker.server = self.new_server(broker, kind)
        self.bring_up(number, timeout=90)

    def check_alive(self) -> None:
        """Raises JudgeError if a broker has exited unexpectedly."""
        for broker in self.brokers.values():
            if broker.id not in self.down and not broker.server.is_running:
                raise JudgeError(f"broker {broker.id} ended by itself\n{broker.server.log_tail()}")

    # --- what the voters have stored; these raise UnknownError if that cannot be read ---

    @abstractmethod
    def registered(self) -> set[int]:
        """The brokers that count as alive."""

    @abstractmethod
    def controller(self) -> int | None:
        """The broker that is the controller, if there is one."""

    @abstractmethod
    def topics(self) -> list[str]: ...

    @abstractmethod
    def state(self, topic: str, partition: int = 0) -> State | None: ...

    @abstractmethod
    def replicas(self, topic: str) -> dict[int, list[int]]: ...

    def leader(self, topic: str, partition: int = 0) -> int | None:
        """The id of the leader, or None if the partition has none."""
        found = self.state(topic, partition)
        return None if found is None or found.leader < 0 else found.leader

    def follower(self, topic: str, partition: int = 0) -> int | None:
        found = self.state(topic, partition)
        others = [] if found is None else sorted(found.isr - {found.leader})
        return others[0] if others else None

    def coordinator(self) -> int | None:
        """The coordinator of all groups, because the offsets topic has one partition."""
        return self.leader(GROUPS_TOPIC)

    def transaction_coordinator(self) -> int | None:
        """The coordinator of all transactional ids, because the transaction state topic has one partition."""
        return self.leader(TRANSACTIONS_TOPIC)

    def out_of_sync(self) -> list[str]:
        """The partitions that have no leader, or replicas that are not in sync."""
        found = []
        for topic in self.topics():
            for partition, replicas in self.replicas(topic).items():
                state = self.state(topic, partition)
                if state is None or state.leader < 0 or state.isr != frozenset(replicas):
                    found.append(f"{topic}-{partition} of {replicas}: {state}")
        return found

    def wait_until_in_sync(self, timeout: float = 60) -> None:
        eventually(
            lambda: (self.out_of_sync(), sorted(set(self.brokers) - self.registered())),
            wanted=lambda found: found == ([], []),
            timeout=timeout,
            what="every replica is in sync, nobody is missing",
        )

    # --- client operations ---

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.bootstrap for broker in self.brokers.values())

    def create_topic(
        self,
        name: str,
        partitions: int = 3,
        *,
        assignment: list[list[int]] | None = None,
        configs: Mapping[str, str] | None = None,
    ) -> None:
        """Creates a topic, by default with a replica on every broker, and waits until each partition has a leader."""
        given = {"replica_assignment": assignment} if assignment else {"replication_factor": len(self.brokers)}
        topic = NewTopic(name, len(assignment or ()) or partitions, config=dict(configs or {}), **given)
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        admin.create_topics([topic], request_timeout=30)[name].result(40)
        wanted = range(topic.num_partitions)
        eventually(
            lambda: [self.state(name, index) for index in wanted],
            wanted=lambda found: all(state is not None and state.leader > 0 for state in found),
            what=f"{name} has leaders",
        )

    def delete_first_records(self, topic: str, partitions: int, count: int) -> None:
        """Sends `count` records to each partition and deletes them, so that its log start offset is `count`."""
        producer = Producer({"bootstrap.servers": self.bootstrap, "acks": "all"})
        for partition in range(partitions):
            for _ in range(count):
                producer.produce(topic, b"deleted", partition=partition)
        assert producer.flush(30) == 0
        admin = AdminClient({"bootstrap.servers": self.bootstrap})
        before = [TopicPartition(topic, partition, count) for partition in range(partitions)]
        for deleted in admin.delete_records(before).values():
            assert deleted.result(30).low_watermark == count

    def create_groups_topic(self) -> None:
        """Makes the brokers create the offsets topic, by means of a consumer that commits nothing."""

        def is_there() -> bool:
            consumer = Consumer({"bootstrap.servers": self.bootstrap, "group.id": "first"})
            try:
                consumer.subscribe(["none"])
                consumer.poll(0.5)
                return self.leader(GROUPS_TOPIC) is not None
            finally:
                consumer.close()

        eventually(is_there, wanted=bool, what="the groups' topic is there")

    # --- files of the brokers ---

    def log_bytes(self, number: int, topic: str, partition: int, *, begin: int = 0) -> bytes:
        """All segments of a replica, one after the other, without the batches that end below `begin`."""
        directory = self.brokers[number].partition_directory(topic, partition)
        log = b"".join(file.read_bytes() for file in sorted(directory.glob("*.log")))
        before = log_file.batches(directory) if begin else []
        return log[sum(batch.size_in_bytes for batch in before if batch.last_offset < begin) :]

    def wait_for_same_logs(self, topic: str, timeout: float = 30, *, begin: int = 0) -> None:
        """Waits until the replicas of each partition are equal byte for byte.

        Batches below `begin` are ignored, because some replicas may not have deleted them yet.
        """
        for partition, replicas in self.replicas(topic).items():
            eventually(
                lambda partition=partition, replicas=replicas: [  # type: ignore[misc]
                    self.log_bytes(number, topic, partition, begin=begin) for number in replicas
                ],
                wanted=lambda logs: len(set(logs)) == 1,
                timeout=timeout,
                what=f"the logs of {topic}-{partition} are the same",
                shown=lambda logs: [(len(log), hash(log)) for log in logs],
            )

    def log_complaints(self) -> list[str]:
        """Returns the lines that show a bug in the server logs of kstore's brokers, including earlier runs."""
        found = []
        for log in sorted(self.directory.glob("broker-*/*.run/server.log")):
            lines = log.read_text("utf-8", "replace").splitlines()
            name = log.parent.parent.name
            found += [f"{name}: {line}" for line in lines if any(word in line for word in MISTAKES)]
        return found


# The type of the fixture `start_cluster`.
StartCluster = Callable[..., Cluster]

# Texts in kstore's log that show an uncaught exception or a failed assertion.
MISTAKES = ("Traceback (most recent call last)", "AssertionError", "a background task failed")


def eventually[Value](
    ask: Callable[[], Value],
    *,
    wanted: Callable[[Value], bool],
    timeout: float = 30,
    what: str = "",
    shown: Callable[[Value], Any] = lambda found: found,
) -> Value:
    """Polls `ask` until its result is `wanted`, and returns it. An UnknownError counts as not yet."""
    deadline = time.monotonic() + timeout
    last = "nothing"
    while True:
        try:
            found = ask()
            if wanted(found):
                return found
            last = repr(shown(found))
        except UnknownError as error:
            last = str(error)
        assert time.monotonic() < deadline, f"not within {timeout:.0f} s: {what}; it is {last}"
        time.sleep(0.1)
