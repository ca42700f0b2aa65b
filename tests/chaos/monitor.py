"""A monitor that keeps asking every broker, whatever the faults are, as exporters and consoles do.

It sends a round of requests every `PAUSE_S`, without waiting for the round before. If that round has no responses yet,
the monitor asks about many topics, as a tool does that has noticed trouble. It ignores the responses: its purpose is
that the faults meet a broker that is busy with ZooKeeper.
"""

import asyncio
import threading
from collections.abc import Callable, Iterable
from contextlib import closing, suppress

from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.errors import KstoreError
from kstore.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest

# Shorter than the time after which a broker pings ZooKeeper.
PAUSE_S = 0.5
TIMEOUT_MS = 3000
MANY_TOPICS = 150


class Monitor:
    def __init__(self, ports: Callable[[], Iterable[int]]) -> None:
        """`ports` returns the ports of the brokers to ask."""
        self._ports = ports
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), name="monitor", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        self._stopping.set()
        if self._thread.is_alive():
            self._thread.join()

    async def _run(self) -> None:
        # The port and the number of topics of each round.
        open_rounds: dict[asyncio.Task[None], tuple[int, int]] = {}
        while not await asyncio.to_thread(self._stopping.wait, PAUSE_S):
            for port in self._ports():
                # One wide round at a time. More would overload the relay of `network.py` on a busy machine.
                is_wide = (port, 1) in open_rounds.values() and (port, MANY_TOPICS) not in open_rounds.values()
                task = asyncio.create_task(ask(port, topics := MANY_TOPICS if is_wide else 1))
                open_rounds[task] = port, topics
                task.add_done_callback(open_rounds.pop)


async def ask(port: int, topics: int) -> None:
    resource = DescribeConfigsRequest.DescribeConfigsResource
    resources = [resource(resource_type=TOPIC_RESOURCE, resource_name=f"watched-{number}") for number in range(topics)]
    with suppress(KstoreError), closing(BrokerClient("127.0.0.1", port, client_id="monitor")) as client:
        await client.ask(DescribeConfigsRequest(resources=resources), 4, timeout_ms=TIMEOUT_MS)
        await client.ask(DescribeClientQuotasRequest(), 1, timeout_ms=TIMEOUT_MS)
        await client.ask(ListPartitionReassignmentsRequest(topics=None), 0, timeout_ms=TIMEOUT_MS)
