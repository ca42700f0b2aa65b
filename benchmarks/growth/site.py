"""The brokers of one run: one on its own, or three under ZooKeeper or a KRaft controller."""

import resource
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.growth.meter import Pinger, cpu_of_ended_children_s, cpu_s, has_active_thread
from benchmarks.growth.verdict import Cost
from benchmarks.side_by_side.brokers import CHECKOUT, Broker, make_broker
from benchmarks.side_by_side.cluster import KRAFT, Cluster
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.server.config.authorizer_config import CLASS_KEY, STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZER
from tests.fix_broker import Client

BACK_ENDS = ("standalone", "zookeeper", "kraft")
PATIENCE_S = 300
# A broker is quiet if it has used less than this share of a core in an interval, and all its threads sleep then.
QUIET_SHARE, QUIET_INTERVAL_S = 0.1, 0.1
# A broker is idle if it is quiet for longer than the pause between two rounds of its background work.
IDLE_INTERVAL_S = 0.6
# An operation that follows the previous one within this time finds the brokers idle.
STILL_IDLE_S = 0.005
# With one partition, one coordinator has all groups or all transactions.
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "auto.leader.rebalance.enable": "false",
    # These timers would fire only in the longer run, and in any of its operations.
    "log.flush.offset.checkpoint.interval.ms": "3600000",
    "replica.lag.time.max.ms": "3600000",
    # Kafka's defaults, because the helpers of the tests shorten them.
    "zookeeper.session.timeout.ms": "18000",
    "broker.session.timeout.ms": "9000",
}


class Site:
    """`costs` has the operations that were measured. Their CPU time is that of all brokers, without ZooKeeper's or the
    KRaft controller's. Only a site that `is_pinged` can measure."""

    def __init__(self, brokers: Mapping[int, Broker], stack: ExitStack, *, is_pinged: bool = True) -> None:
        self.brokers = brokers
        self.costs: dict[str, Cost] = {}
        self._stack = stack
        self._idle_at = 0.0
        self._clients: dict[int, Client] = {}
        self._pingers = {number: Pinger(broker.port) for number, broker in brokers.items() if is_pinged}
        for number, pinger in self._pingers.items():
            stack.callback(pinger.end)
            pinger.watch(brokers[number].pid)

    @property
    def is_cluster(self) -> bool:
        return len(self.brokers) > 1

    def connect(self, broker_id: int, client_id: str = "growth") -> Client:
        client = self._stack.enter_context(Client(self.brokers[broker_id].port, client_id=client_id))
        client.socket.settimeout(PATIENCE_S)
        return client

    def client(self, broker_id: int = 1) -> Client:
        """The shared connection to a broker."""
        if broker_id not in self._clients:
            self._clients[broker_id] = self.connect(broker_id)
        return self._clients[broker_id]

    def controller_id(self) -> int:
        return int(self.client().ask(MetadataRequest(topics=[]), 12).controller_id)

    def ask_controller(self, request: Any, version: int) -> Any:
        return self.client(self.controller_id()).ask(request, version)

    def restart(self, broker_id: int, *, is_clean: bool = True) -> None:
        self.stop(broker_id, is_clean=is_clean)
        self.start(broker_id)

    def stop(self, broker_id: int, *, is_clean: bool = True) -> None:
        broker = self.brokers[broker_id]
        self._clients.pop(broker_id, None)
        if is_clean:
            broker.stop(PATIENCE_S)
        else:
            broker.kill()
        if self._pingers:
            self._pingers[broker_id].watch(0)

    def start(self, broker_id: int) -> None:
        broker = self.brokers[broker_id]
        broker.start(PATIENCE_S)
        if self._pingers:
            self._pingers[broker_id].watch(broker.pid)

    @contextmanager
    def measure(self, operation: str) -> Iterator[None]:
        """Measures the block. CPU time and silence include the work after it, up to the end of an idle interval."""
        if time.monotonic() - self._idle_at > STILL_IDLE_S:
            self._wait_until_idle()
        for pinger in self._pingers.values():
            pinger.take_longest_s()
        cpu_before_s, began = self._cpu_s(), time.monotonic()
        yield
        elapsed_s = time.monotonic() - began
        self._wait_until_idle()
        used_s = self._cpu_s() - cpu_before_s
        self.costs[operation] = Cost(used_s, elapsed_s, max(each.take_longest_s() for each in self._pingers.values()))

    def _cpu_s(self) -> float:
        return cpu_of_ended_children_s() + sum(cpu_s(broker.pid) for broker in self.brokers.values())

    def wait_for(self, condition: Callable[[], bool], what: str) -> None:
        """Checks only while the brokers are quiet. A larger size would otherwise pay for more and larger checks."""
        wait_for(lambda: self._wait_until_quiet(QUIET_INTERVAL_S) and condition(), what)

    def _wait_until_quiet(self, interval_s: float) -> bool:
        """False if the brokers stay busy for too long."""
        deadline = time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            before = {broker.pid: cpu_s(broker.pid) for broker in self.brokers.values()}
            time.sleep(interval_s)
            has_worked = any(cpu_s(pid) - used_s > QUIET_SHARE * interval_s for pid, used_s in before.items())
            if not has_worked and not any(map(has_active_thread, before)):
                return True
        return False

    def _wait_until_idle(self) -> None:
        if not self._wait_until_quiet(IDLE_INTERVAL_S):
            raise TimeoutError("the brokers do not become idle")
        self._idle_at = time.monotonic()


class Scenario(NamedTuple):
    """`run` measures operations on so many things as its second argument says."""

    run: Callable[[Site, int], None]
    usual_size: int
    settings: Mapping[str, str] = {}
    has_authorizer: bool = False


def wait_for(condition: Callable[[], bool], what: str) -> None:
    """The pauses grow, because the cost of a check grows with the size too."""
    began = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - began
        if waited_s > PATIENCE_S:
            raise TimeoutError(f"waited in vain for {what}")
        time.sleep(0.05 + waited_s / 10)


def settings_of(scenario: Scenario, back_end: str) -> dict[str, str]:
    settings = dict(scenario.settings)
    if scenario.has_authorizer:
        authorizer = ZOOKEEPER_AUTHORIZER if back_end == "zookeeper" else STANDARD_AUTHORIZER
        settings |= {CLASS_KEY: authorizer, "allow.everyone.if.no.acl.found": "true"}
    return settings


def allow_all_open_files() -> None:
    """Raises the limit of this process, and so of the brokers that it starts."""
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))


def kstore_version(checkout: str | None) -> str:
    """The name for `make_broker` of this kstore, or of the one in another clone."""
    return CHECKOUT + str(Path(checkout).resolve()) if checkout else "kstore"


@contextmanager
def started(
    back_end: str,
    version: str,
    overrides: Mapping[str, str],
    directory: Path,
    *,
    configure: Callable[[Broker], None] = lambda broker: None,
    is_pinged: bool = True,
) -> Iterator[Site]:
    """`version` is a name for `make_broker`. `configure` can change each broker before its start."""
    settings = SETTINGS | dict(overrides)
    with ExitStack() as stack:
        if back_end == "standalone":
            brokers = {1: make_broker(version, directory / "data", settings | {"node.id": "1"})}
            configure(brokers[1])
            stack.callback(brokers[1].kill)
            brokers[1].start()
        else:
            cluster = Cluster(version + KRAFT if back_end == "kraft" else version, directory)
            brokers = cluster.brokers
            for broker in brokers.values():
                broker.overrides |= settings
                configure(broker)
            if cluster.quorum is not None:
                cluster.quorum.controllers[0].overrides |= settings
            stack.callback(cluster.end)
            cluster.start()
        site = Site(brokers, stack, is_pinged=is_pinged)
        for number in brokers:
            wait_for(lambda number=number: knows_all_brokers(site, number), "all brokers")
        yield site


def knows_all_brokers(site: Site, broker_id: int) -> bool:
    return len(site.client(broker_id).ask(MetadataRequest(topics=[]), 12).brokers) == len(site.brokers)
