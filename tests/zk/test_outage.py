"""While ZooKeeper is down, every request gets a response."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from kstore.cluster.zk.client_calls import TIMEOUT_S
from kstore.server.apis import APIS, CLUSTER_APIS
from tests.chaos.cluster import eventually
from tests.fix_broker import Client
from tests.judge.kafka import ZooKeeper
from tests.server.access.requests import API_KEYS, TOPICS, ask, samples
from tests.zk.zk_brokers import create_topic, kstore_member

pytestmark = [pytest.mark.kafka, pytest.mark.slow]


def test_no_request_waits_for_the_end_of_an_outage(tmp_path: Path) -> None:
    """Such requests would pile up, and hold up the Produce requests behind them."""

    def is_stuck(api: str, values: dict, patience_s: float) -> bool:
        try:
            # A broker closes the connection for some of them.
            with Client(broker.port) as client, suppress(ConnectionError):
                client.socket.settimeout(patience_s)
                ask(client, api, (APIS | CLUSTER_APIS)[API_KEYS[api]].highest, **values)
        except TimeoutError:
            return True
        return False

    with ZooKeeper(tmp_path / "zookeeper") as zookeeper, kstore_member(tmp_path, 1, zookeeper) as broker:
        for topic in TOPICS:
            create_topic([broker], topic, [[1]])
        zookeeper.kill()
        eventually(broker.log_text, wanted=lambda text: "ZooKeeper session: suspended" in text)
        requests = [(api, each) for api, all_ in samples(dict.fromkeys(TOPICS, bytes(16))).items() for each in all_]
        # The first round outlasts the time for which requests wait, so the second one is refused without waiting.
        for patience_s in (3 * TIMEOUT_S, 0.8 * TIMEOUT_S):
            with ThreadPoolExecutor(len(requests)) as threads:
                results = [(api, threads.submit(is_stuck, api, values, patience_s)) for api, values in requests]
            assert [api for api, result in results if result.result()] == []
