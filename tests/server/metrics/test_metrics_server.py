"""`--metrics-port`: the Prometheus page, and the pages for liveness and readiness checks."""

import asyncio
import gzip
import logging
import socket
import struct
import threading
import urllib.error
import urllib.request
import weakref
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.parser import text_string_to_metric_families

from kstore.server.metrics import metrics_server
from kstore.server.metrics.metrics_server import MetricsServer
from kstore.server.metrics.page import Series, labels_of
from tests.fix_kstore import StartKstore
from tests.judge.java import free_port, wait_until


def get(port: int, path: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


@pytest.fixture
def server() -> Iterator[MetricsServer]:
    server = MetricsServer("127.0.0.1", 0)
    yield server
    server.close()


@pytest.fixture
def loop() -> Iterator[asyncio.AbstractEventLoop]:
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    yield loop
    loop.call_soon_threadsafe(loop.stop)
    thread.join()
    loop.close()


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel has no IPv6")
@pytest.mark.parametrize("host", ["localhost", "0.0.0.0", "::"])
def test_both_families_are_served(host: str) -> None:
    server = MetricsServer(host, 0)
    try:
        for address in ("127.0.0.1", "[::1]"):
            with urllib.request.urlopen(f"http://{address}:{server.port}/healthz", timeout=30) as answer:
                assert answer.read() == b"alive\n"
    finally:
        server.close()


@pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel has no IPv6")
def test_both_addresses_of_localhost_are_closed_at_the_same_time(monkeypatch: pytest.MonkeyPatch) -> None:
    both = threading.Barrier(2, timeout=30)
    shut_down = metrics_server._Server.shutdown

    def wait_for_the_other(server: metrics_server._Server) -> None:
        both.wait()
        shut_down(server)

    monkeypatch.setattr(metrics_server._Server, "shutdown", wait_for_the_other)
    MetricsServer("localhost", 0).close()
    assert not both.broken


def test_a_broker_that_starts_is_alive_and_not_ready(server: MetricsServer) -> None:
    assert get(server.port, "/healthz") == (200, "alive\n")
    assert get(server.port, "/readyz")[0] == 503
    assert "process_resident_memory_bytes" in get(server.port, "/metrics")[1]
    assert "\nkstore_ready 0.0\n" in get(server.port, "/metrics")[1]


def test_reset_connection_logs_no_traceback(
    server: MetricsServer, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level(logging.DEBUG, metrics_server.__name__)
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as client:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close with a reset
    wait_until(lambda: "Connection reset" in caplog.text, timeout=30, what="the end of the connection")
    assert "Traceback" not in caplog.text + capfd.readouterr().err


def test_readyz_returns_200_until_the_broker_stops(server: MetricsServer, loop: asyncio.AbstractEventLoop) -> None:
    server.ready(loop, lambda: [GaugeMetricFamily("answers", "Test", value=42)])
    assert get(server.port, "/readyz") == (200, "ready\n")
    assert get(server.port, "/healthz") == (200, "alive\n")
    assert "\nanswers 42.0\n" in get(server.port, "/metrics")[1]
    assert "\nkstore_ready 1.0\n" in get(server.port, "/metrics")[1]
    server.not_ready()
    assert "\nkstore_ready 0.0\n" in get(server.port, "/metrics")[1]
    assert get(server.port, "/readyz")[0] == 503


def test_broker_that_has_left_for_a_hung_disk_is_alive_and_not_ready(server, loop) -> None:
    server.ready(loop, list)
    server.is_out = lambda: True
    assert [get(server.port, path)[0] for path in ("/healthz", "/readyz")] == [200, 503]
    assert "\nkstore_ready 0.0\n" in get(server.port, "/metrics")[1]


def test_a_loop_that_hangs_is_not_alive(
    server: MetricsServer, loop: asyncio.AbstractEventLoop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics_server, "PATIENCE_S", 0.1)
    server.ready(loop, list)
    release = threading.Event()
    loop.call_soon_threadsafe(release.wait)
    try:
        assert get(server.port, "/healthz")[0] == 503
        assert get(server.port, "/metrics")[0] == 503
    finally:
        release.set()
    monkeypatch.setattr(metrics_server, "PATIENCE_S", 30)
    assert get(server.port, "/healthz")[0] == 200


def test_metrics_are_gathered_at_most_once_per_second(
    server: MetricsServer, loop: asyncio.AbstractEventLoop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics_server, "FRESH_S", 3600)
    gathered = []

    def gather() -> list[GaugeMetricFamily]:
        gathered.append(1)
        return [GaugeMetricFamily("answers", "Test", value=42)]

    server.ready(loop, gather)
    for _ in range(3):
        assert "\nanswers 42.0\n" in get(server.port, "/metrics")[1]
    assert len(gathered) == 1


def test_one_client_too_many_is_turned_away_and_slow_ones_are_cut_off(
    server: MetricsServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(metrics_server, "CLIENT_TIMEOUT_S", 2)
    slow = [socket.create_connection(("127.0.0.1", server.port), timeout=30) for _ in range(metrics_server.MAX_CLIENTS)]
    try:
        for client in slow:
            client.sendall(b"GET /healthz HTTP/1.1\r\nX: ")
        with socket.create_connection(("127.0.0.1", server.port), timeout=30) as newcomer:
            assert newcomer.recv(1) == b""
        for client in slow:
            while client.recv(1000):
                pass  # until it is cut off
    finally:
        for client in slow:
            client.close()
    wait_until(lambda: get_or_none(server.port, "/healthz") == (200, "alive\n"), timeout=30, what="others are served")


def get_or_none(port: int, path: str) -> tuple[int, str] | None:
    try:
        return get(port, path)
    except OSError:
        return None


def test_unknown_page_lists_the_valid_ones(server: MetricsServer) -> None:
    assert get(server.port, "/") == (404, "the paths are /metrics, /healthz, /readyz and /syncedz\n")


def test_a_port_in_use_is_named() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(OSError, match=f"cannot listen for metrics on 127.0.0.1:{port}"):
            MetricsServer("127.0.0.1", port)


def test_a_real_broker_shows_its_metrics(start_kstore: StartKstore, tmp_path: Path) -> None:
    port, metrics_port = free_port(), free_port()
    arguments = ["--data-dir", str(tmp_path / "data"), "--port", str(port), "--metrics-port", str(metrics_port)]
    start_kstore(tmp_path / "data", port=port, arguments=arguments)
    status, text = get(metrics_port, "/metrics")
    assert status == 200
    families = {family.name for family in text_string_to_metric_families(text)}
    assert {
        "kafka_server_replicamanager_partitioncount",
        "kafka_network_requestmetrics_totaltime_seconds",
        "kafka_server_brokertopicmetrics_bytesin",
        "process_resident_memory_bytes",
    } <= families
    assert get(metrics_port, "/readyz") == (200, "ready\n")


def test_prometheus_gets_compressed_open_metrics_that_the_loop_has_written(server, loop) -> None:
    threads = set()

    def gather():
        threads.add(threading.current_thread())
        yield None
        yield GaugeMetricFamily("answers", "Test", value=42)

    server.ready(loop, gather)
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=30)) as connection:
        accepted = {"Accept": "application/openmetrics-text;version=1.0.0", "Accept-Encoding": "gzip"}
        connection.request("GET", "/metrics", headers=accepted)
        response = connection.getresponse()
        page = gzip.decompress(response.read()).decode()
    assert response.headers["Content-Type"].startswith("application/openmetrics-text")
    assert "\nanswers 42.0\n" in page
    assert "\nprocess_open_fds " in page
    assert page.index("# EOF\n") == len(page) - len("# EOF\n")
    assert [thread.ident for thread in threads] == [loop._thread_id]


def test_large_page_is_not_kept_after_its_scrape(server, loop, monkeypatch) -> None:
    monkeypatch.setattr(metrics_server, "LARGE_PAGE_BYTES", 100_000)
    gathered = []

    def gather():
        series = Series("g", "Test")
        for number in range(10_000):
            series.add(labels_of(n=number), 1)
        gathered.append(weakref.ref(series))
        yield series

    server.ready(loop, gather)
    for _ in range(2):
        status, page = get(server.port, "/metrics")
        assert (status, page.count("\ng{")) == (200, 10_000)
        wait_until(lambda: not any(each() for each in gathered), timeout=30, what="the samples are freed")
    assert len(gathered) == 2


def test_slow_reader_of_a_large_page_does_not_block_other_scrapes(server, loop) -> None:
    gathered = []

    def gather():
        gathered.append(Series("g", "Test"))
        for _ in range(2000):
            gathered[-1].add(labels_of(n="x" * 10_000), 1)
        yield gathered[-1]

    server.ready(loop, gather)
    with socket.create_connection(("127.0.0.1", server.port), timeout=30) as slow:
        slow.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        assert slow.recv(1)
        assert get(server.port, "/metrics?name[]=kstore_ready")[1].endswith("kstore_ready 1.0\n")
        assert get(server.port, "/metrics")[1].count("\ng{") == 2000
    assert len(gathered) == 1
