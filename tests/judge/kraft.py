"""Apache Kafka's KRaft controllers as processes of their own, and the settings of brokers under them.

with Quorum(KAFKA_4, tmp_path / "controllers") as quorum:
    KstoreServer(tmp_path / "data", overrides=quorum.broker_settings(1)).start()
"""

import socket
import struct
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Self

from kstore.model import random_uuid, uuid_to_text
from tests.judge.java import QUICK_JVM
from tests.judge.kafka import KafkaBroker
from tests.judge.process import Probe

FIRST_ID = 101


class ControllerProbe(Probe):
    """A controller answers ApiVersions when it has loaded the metadata."""

    def __init__(self, port: int) -> None:
        body = struct.pack(">hhih", 18, 0, 1, -1)
        super().__init__(port, struct.pack(">i", len(body)) + body)

    def is_ready(self, connection: socket.socket) -> bool:
        return bool(connection.recv(4096))


class Controller(KafkaBroker):
    """A node with process.roles=controller. `port` is that of its listener CONTROLLER."""

    def properties(self) -> dict[str, str]:
        return {
            "process.roles": "controller",
            "node.id": str(self.node_id),
            "log.dirs": str(self.log_directory),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://{self.bootstrap}",
            "broker.session.timeout.ms": "3000",
            "broker.heartbeat.interval.ms": "500",
            **self.overrides,
        }

    def start(self, timeout: float = 90) -> None:
        self.spawn_only()
        self.wait_until_ready(timeout)

    def wait_until_ready(self, timeout: float = 90) -> None:
        self.wait_for_answer(ControllerProbe(self.port), timeout)


class Quorum:
    """`size` controllers. With `dynamic`, their metadata log lists the voters (KIP-853)."""

    def __init__(
        self,
        version: str,
        directory: Path,
        *,
        size: int = 1,
        dynamic: bool = False,
        features: Sequence[str] = (),
        overrides: Mapping[str, str] | None = None,
        jvm_flags: Sequence[str] = QUICK_JVM,
    ) -> None:
        self.version = version
        self.dynamic = dynamic
        self.cluster_id = uuid_to_text(random_uuid())
        self.controllers = [
            Controller(
                version,
                directory / str(number),
                node_id=number,
                cluster_id=self.cluster_id,
                heap="128m",
                jvm_flags=jvm_flags,
            )
            for number in range(FIRST_ID, FIRST_ID + size)
        ]
        arguments = [] if version.startswith("3.") else [f"--feature={each}" for each in features]
        if dynamic:
            voters = (f"{each.node_id}@{each.bootstrap}:{uuid_to_text(random_uuid())}" for each in self.controllers)
            arguments.append(f"--initial-controllers={','.join(voters)}")
        for each in self.controllers:
            each.overrides = {**self._addresses(), **(overrides or {})}
            each.format_arguments = arguments

    @property
    def bootstrap(self) -> str:
        return ",".join(each.bootstrap for each in self.controllers)

    def _addresses(self, ports: Sequence[int] = ()) -> dict[str, str]:
        if self.dynamic:
            return {"controller.quorum.bootstrap.servers": self.bootstrap}
        pairs = zip(self.controllers, ports or [each.port for each in self.controllers], strict=True)
        return {"controller.quorum.voters": ",".join(f"{each.node_id}@127.0.0.1:{port}" for each, port in pairs)}

    def broker_settings(self, node_id: int, *, ports: Sequence[int] = ()) -> dict[str, str]:
        """`ports` take the place of those of the controllers, for a network in between."""
        return {
            "process.roles": "broker",
            "node.id": str(node_id),
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": "",
            "broker.heartbeat.interval.ms": "500",
            "broker.session.timeout.ms": "3000",
            **self._addresses(ports),
        }

    def kafka_broker(
        self, directory: Path, node_id: int, *, overrides: Mapping[str, str] | None = None, **options: Any
    ) -> KafkaBroker:
        """An Apache Kafka broker of the controllers' version, not started yet."""
        broker = KafkaBroker(self.version, directory, node_id=node_id, cluster_id=self.cluster_id, **options)
        listeners = {"listeners": f"PLAINTEXT://{broker.bootstrap}"}
        broker.overrides = {**listeners, **self.broker_settings(node_id), **(overrides or {})}
        return broker

    def start(self) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(Controller.start, self.controllers))

    def kill(self) -> None:
        for each in self.controllers:
            each.kill()

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *error: object) -> None:
        self.kill()
