"""A `Cluster` on ZooKeeper. Its Kafka brokers are of version 3.9.1."""

import json
import struct
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from tests.chaos.cluster import Broker, Cluster, State, UnknownError
from tests.judge.kafka import KafkaBroker, ZooKeeper, zookeeper_ensemble

SETTINGS = {
    "zookeeper.session.timeout.ms": "4000",
    "zookeeper.connection.timeout.ms": "20000",
    "controlled.shutdown.retry.backoff.ms": "500",
}


class ZooKeeperCluster(Cluster):
    def __init__(self, directory: Path, *, voters: int = 1, **options: Any) -> None:
        alone = [ZooKeeper(directory / "zookeeper")]
        self.zookeepers = alone if voters == 1 else zookeeper_ensemble(directory / "zookeeper", voters)
        self._znodes = KazooClient(",".join(each.connect for each in self.zookeepers), timeout=10)
        super().__init__(directory, self.zookeepers, **options)

    def membership(self, broker: Broker) -> dict[str, str]:
        connect = ",".join(f"127.0.0.1:{door}" for door in self.voter_doors[broker.id])
        return {**SETTINGS, "broker.id": str(broker.id), "zookeeper.connect": connect}

    def new_kafka(self, broker: Broker, **options: Any) -> KafkaBroker:
        directory = broker.disks[0].directory
        return KafkaBroker("3.9.1", directory, zookeeper=self.zookeepers[0], node_id=broker.id, **options)

    def start_voters(self) -> None:
        super().start_voters()
        self._znodes.start(20)

    def close(self) -> None:
        self._znodes.stop()
        self._znodes.close()
        super().close()

    def znode(self, path: str) -> Any:
        """Returns the JSON of a znode, or None if it does not exist. Raises UnknownError without a response."""
        try:
            return json.loads(self._znodes.get_async(path).get(timeout=5)[0])
        except NoNodeError:
            return None
        except (KazooException, KazooTimeoutError) as error:
            raise UnknownError(f"{path}: {error!r}") from None

    def children(self, path: str) -> list[str]:
        try:
            found: list[str] = self._znodes.get_children_async(path).get(timeout=5)
        except NoNodeError:
            return []
        except (KazooException, KazooTimeoutError) as error:
            raise UnknownError(f"{path}: {error!r}") from None
        return found

    def delete(self, path: str) -> None:
        try:
            self._znodes.delete_async(path).get(timeout=5)
        except NoNodeError:
            return
        except (KazooException, KazooTimeoutError) as error:
            raise UnknownError(f"{path}: {error!r}") from None

    def registered(self) -> set[int]:
        return {int(name) for name in self.children("/brokers/ids")}

    def controller(self) -> int | None:
        found = self.znode("/controller")
        return None if found is None else int(found["brokerid"])

    def state(self, topic: str, partition: int = 0) -> State | None:
        found = self.znode(f"/brokers/topics/{topic}/partitions/{partition}/state")
        return None if found is None else State(found["leader"], frozenset(found["isr"]), found["leader_epoch"])

    def replicas(self, topic: str) -> dict[int, list[int]]:
        found = self.znode(f"/brokers/topics/{topic}")
        return {} if found is None else {int(index): each for index, each in found["partitions"].items()}

    def topics(self) -> list[str]:
        return self.children("/brokers/topics")

    def end_session(self, number: int) -> bool:
        """Closes a broker's ZooKeeper session from outside. Returns False if the broker has none.

        Any client with a session's id and password can take the session over and close it. The password is derived from
        the id (ZooKeeperServer.generatePasswd).
        """
        try:
            _, stat = self._znodes.get_async(f"/brokers/ids/{number}").get(timeout=5)
        except NoNodeError:
            return False
        except (KazooException, KazooTimeoutError) as error:
            raise UnknownError(repr(error)) from None
        session = stat.ephemeralOwner
        client = KazooClient(self._znodes_hosts, timeout=4, client_id=(session, session_password(session)))
        client.start(10)
        client.stop()
        client.close()
        return True

    @property
    def _znodes_hosts(self) -> str:
        return ",".join(each.connect for each in self.zookeepers if each.is_running)


def session_password(session: int) -> bytes:
    """The password of a ZooKeeper session, which comes from java.util.Random seeded with the session id."""
    mask = (1 << 48) - 1
    seed = (session ^ 0xB3415C00 ^ 0x5DEECE66D) & mask
    password = b""
    for _ in range(4):
        seed = (seed * 0x5DEECE66D + 0xB) & mask
        password += struct.pack("<I", (seed >> 16) & 0xFFFFFFFF)
    return password
