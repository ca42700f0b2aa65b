"""One broker of the simulation: kstore's own `App` in a process that can be killed, paused, and lose power."""

import logging
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kstore.errors import KstoreError
from kstore.model import TopicPartition
from kstore.replica.partition import Partition
from kstore.server.app import App
from kstore.server.backends.zookeeper.backend import member_of
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig
from tests.sim.loop import Process, SimClock

if TYPE_CHECKING:
    from tests.sim.world import World

PORT = 9092
# A supervisor restarts a broker that has exited by itself after this delay.
RESTART_S = 2.0

# The interval of the coordinator's check for timed-out transactions.
TIMEOUT_CHECK_MS = 2000

PROPERTIES = {
    "zookeeper.connect": "zk:2181",
    "zookeeper.session.timeout.ms": "6000",
    "zookeeper.connection.timeout.ms": "4000",
    "inter.broker.protocol.version": "3.9",
    "auto.create.topics.enable": "false",
    "min.insync.replicas": "2",
    "default.replication.factor": "3",
    "controlled.shutdown.retry.backoff.ms": "500",
    "replica.lag.time.max.ms": "8000",
    "replica.fetch.wait.max.ms": "2000",
    "replica.fetch.backoff.ms": "200",
    "replica.socket.timeout.ms": "6000",
    "replica.high.watermark.checkpoint.interval.ms": "3000",
    "log.flush.offset.checkpoint.interval.ms": "20000",
    "kstore.durable": "false",
    "log.segment.bytes": "4096",
    "log.retention.ms": "-1",
    # A broker's clock may stay hours behind, and the simulated producers never give a refused batch up.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
    "log.cleaner.enable": "false",
    "log.segment.delete.delay.ms": "2000",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": str(TIMEOUT_CHECK_MS),
}

_configs: dict[tuple[tuple[str, str], ...], ServerConfig] = {}


def config_of(properties: Mapping[str, str]) -> ServerConfig:
    """Parses each configuration once per process, because a run starts thousands of brokers."""
    key = tuple(sorted(properties.items()))
    if key not in _configs:
        _configs[key] = ServerConfig([Property(name, value, "simulation") for name, value in key])
    return _configs[key]


class SimBroker:
    def __init__(self, world: World, number: int, overrides: Mapping[str, str]) -> None:
        self.id = number
        self.name = f"b{number}"
        self.world = world
        self.app: App | None = None
        self.process: Process | None = None
        self.is_wanted = True
        self.has_started = False
        self.lives = 0
        # How often its machine has lost its power.
        self.losses = 0
        # How far the clock of its machine is wrong after a reboot.
        self.clock_error_ms = 0
        # Why its last process has exited.
        self.last_failure = ""
        directories = [world.disks.directory_of(self.name, each) for each in range(world.plan.log_dirs)]
        self._properties = {
            **PROPERTIES,
            "broker.id": str(number),
            "listeners": f"PLAINTEXT://{self.name}:{PORT}",
            "log.dirs": ",".join(directories),
            **overrides,
        }

    @property
    def is_alive(self) -> bool:
        return self.process is not None and self.process.is_alive

    def partition(self, key: TopicPartition) -> Partition | None:
        """Returns this broker's replica of a partition, or None if it has none or is down."""
        replicas = getattr(self.app.context, "replicas", None) if self.app is not None and self.is_alive else None
        return None if replicas is None else replicas.partitions.get(key)

    def check_fetchers(self) -> None:
        if self.app is not None and self.has_started:
            for fetcher in member_of(self.app.context).fetchers:
                fetcher.check_invariants()

    def start(self) -> None:
        if self.is_alive:
            return
        self.is_wanted = True
        self.lives += 1
        world = self.world
        process = self.process = Process(self.name)
        process.clock_offset_ms = world.plan.clock_offset_ms(self.name) + self.clock_error_ms
        process.threads = Process(self.name)
        world.processes += [process, process.threads]
        world.network.started(self.name)
        world.trace(f"{self.name} starts")
        self.has_started = False
        config_of(self._properties)
        process.context.run(world.loop.create_task, self._run(process))

    async def _run(self, process: Process) -> None:
        config = config_of(self._properties)
        try:
            app = self.app = App(
                config, clock=SimClock(self.world.loop, process), boot_id=f"{self.name} start {self.losses}"
            )
            await app.start()
            app.watch_disks()
            self.has_started = True
            await app.stopping.wait()
            await app.stop()
            why = app.failure or "as it was asked to"
        except (KstoreError, OSError) as error:
            why = str(error)
        except Exception as error:
            self.world.complain(f"{self.name} ends", error)
            raise
        self.last_failure = why
        self.world.trace(f"{self.name} has ended: {why}")
        self._ended(power_lost=False)
        if self.is_wanted:
            self.world.later(RESTART_S, self.start_if_wanted)

    def start_if_wanted(self) -> None:
        if self.is_wanted:
            self.start()

    def stop(self) -> None:
        """Starts a controlled shutdown, as SIGTERM does."""
        self.is_wanted = False
        if self.app is not None and self.is_alive and not self.app.stopping.is_set():
            process = self.process
            assert process is not None
            self.world.loop.call_soon(self.app.ask_to_stop, lambda _code: self.kill(), context=process.context)

    def kill(self) -> None:
        """Kills the broker as `kill -9` does: written data survives in the page cache."""
        self.is_wanted = False
        if self.is_alive:
            self._ended(power_lost=False)

    def lose_power(self) -> int:
        """Cuts the power of the machine, which gets a new boot id. Returns the number of log bytes that are lost."""
        self.is_wanted = False
        if self.is_alive:
            self._ended(power_lost=True)
        self.losses += 1
        return self.world.disks.lose_power(self.name, self.world.choose_disk)

    def _ended(self, *, power_lost: bool) -> None:
        process, app = self.process, self.app
        assert process is not None
        for part in (process, process.threads):
            part.is_alive = False
            self.world.network.ended(part, power_lost=power_lost)
        client = self.world.wiring.client_of(process)
        if client is not None:
            client.died(has_closed_socket=not power_lost)
        if app is not None:
            listeners = getattr(app, "listeners", None)
            if listeners is not None:
                for end in list(listeners.ends.values()):
                    end.give_up()
            logs = getattr(app, "logs", None)
            if logs is not None:
                logs.close_handles()
        self.world.judge.forget_life(self.name)

    def pause(self) -> None:
        process = self.process
        if process is not None and process.is_alive:
            process.is_paused = process.threads.is_paused = True

    def resume(self) -> None:
        process = self.process
        if process is not None and process.is_paused:
            self.world.loop.resume(process)
            self.world.loop.resume(process.threads)

    @property
    def controls(self) -> bool:
        cluster = (
            self.app.context.backend.member if self.app is not None and self.is_alive and self.has_started else None
        )
        return cluster is not None and cluster.controller.is_active


class Complaints(logging.Handler):
    """Reports each exception that kstore logs as an error, because such an exception is unexpected."""

    def __init__(self, take: Any) -> None:
        super().__init__(logging.ERROR)
        self._take = take

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1] is not None:
            self._take(record.getMessage(), record.exc_info[1])
