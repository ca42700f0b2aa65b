"""A scrape of a broker as Prometheus does it. Kafka serves its page through Prometheus' JMX exporter."""

import http.client
import sys
from contextlib import closing

from tests.judge.java import free_port
from tests.judge.kafka import KafkaBroker
from tests.setup.prepare import JMX_EXPORTER

# The same gauges of logs and topics as on kstore's page. Kafka has none for committed offsets.
EXPORTER_RULES = """\
whitelistObjectNames: ["kafka.log:type=Log,*", "kafka.server:type=BrokerTopicMetrics,*"]
rules: [{pattern: "<>(Value|Count)", cache: true}]
"""
# kstore keeps the values of its page for a second. After this pause it collects them again.
FRESH_PAGE_AFTER_S = 1.1
TIMEOUT_S = 120


def add_jmx_exporter(broker: KafkaBroker) -> int:
    """Changes a broker that has not started yet. Returns the port of its page."""
    if not JMX_EXPORTER.exists():
        sys.exit(f"{JMX_EXPORTER} is missing: python3 tests/setup/prepare.py jmx-exporter")
    port, rules = free_port(), broker.run_directory / "exporter.yaml"
    rules.parent.mkdir(parents=True, exist_ok=True)
    rules.write_text(EXPORTER_RULES)
    broker.jvm_flags = (*broker.jvm_flags, f"-javaagent:{JMX_EXPORTER}=127.0.0.1:{port}:{rules}")
    return port


def scrape(port: int) -> bytes:
    """Returns the page, compressed with gzip."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", "/metrics", headers={"Accept-Encoding": "gzip"})
        response = connection.getresponse()
        assert response.status == http.client.OK, response.status
        return response.read()
