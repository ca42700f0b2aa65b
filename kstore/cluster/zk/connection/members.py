"""The addresses of ZooKeeper's servers. kazoo would look up one name after the other, in the time of the session."""

import logging
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, wait

from kstore.cluster import host_names
from kstore.cluster.zk.connection.connection_diagnosis import addresses
from kstore.common.rate_limited_logger import RateLimitedLogger

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=60)


class Members:
    """Replaces `KazooClient.hosts`, over which kazoo's thread iterates before each round of connecting."""

    def __init__(self, connect: str) -> None:
        self._configured = addresses(connect)
        self._names: dict[tuple[str, int], str] = {}

    def __len__(self) -> int:
        """kazoo divides its time for a response by this number."""
        return max(len(self._configured), len(self._names))

    def __iter__(self) -> Iterator[tuple[str, int]]:
        self.look_up()
        return iter(self._names)

    def name_of(self, address: tuple[str, int]) -> str:
        return self._names.get(address, address[0])

    def may_be_outdated(self, address: tuple[str, int]) -> bool:
        return host_names.may_be_outdated(self.name_of(address))

    def look_up(self) -> None:
        """Waits for slow answers only while no address is known."""
        answers = {host: host_names.look_up(host) for host, _ in self._configured}
        pending = wait(answers.values(), host_names.PATIENCE_S).not_done
        while True:
            found = {host: host_names.last_addresses(host) for host in answers}
            for host, answer in answers.items():
                if answer.done() and (error := answer.exception()):
                    rarely.log(host, logging.WARNING, "zookeeper.connect: %s", error)
                elif answer.done():
                    found[host] = answer.result()
            self._names = {(address, port): host for host, port in self._configured for address in found[host]}
            if self._names or not pending:
                return
            wait(pending, return_when=FIRST_COMPLETED)
            pending = wait(pending, host_names.PATIENCE_S).not_done
