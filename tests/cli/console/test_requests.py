"""The requests of the page, with kstore and with Kafka, and the requests that the console refuses."""

import subprocess
import tracemalloc
from collections.abc import Iterator

import pytest
from confluent_kafka import Producer

from kstore.cli.clients.pool import Pool
from kstore.cli.console import browsing, last_matches, writes
from kstore.cli.console.app import STATIC
from kstore.cli.inspection.history import History
from kstore.cli.inspection.monitor import Monitor
from kstore.cli.terminal.errors import CommandError
from tests.cli.run import commit
from tests.judge.browser import Console, running_console
from tests.judge.home import REPOSITORY
from tests.judge.java import free_port, wait_until


@pytest.fixture
def pool(bootstrap: str) -> Iterator[Pool]:
    yield (opened := Pool(bootstrap, 30))
    opened.close()


def read_all(pool: Pool, limit: int = 100, **query: object) -> list[dict]:
    """As the page does."""
    ranges, records = browsing.locate(pool, query)["ranges"], []
    positions, ends = ({each[0]: each[index] for each in ranges} for index in (1, 2))
    while left := [[number, offset] for number, offset in positions.items() if offset < ends[number]]:
        found = browsing.step(pool, query | {"positions": left, "limit": limit})
        positions |= {number: offset for number, offset, _ in found["positions"]}
        records += found["records"]
    return records


def values(records: list[dict]) -> list[str]:
    return [each["value"]["text"] for each in records]


def test_only_committed_records_are_read_and_the_open_transaction_is_named(kstore, pool, bootstrap, topic):
    kstore("topics", "create", topic, "-p", 2, "-b", bootstrap)
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": topic, "compression.type": "zstd"})
    producer.init_transactions(60)
    for number in range(5):
        producer.begin_transaction()
        for partition in (0, 1):
            timestamp = 1_700_000_000_000 + 1000 * number + partition
            headers = {"City": "Straße"} if number == 2 else {}
            producer.produce(topic, f"{number}{partition}", partition=partition, timestamp=timestamp, headers=headers)
        producer.flush(30)
        if number < 4:
            (producer.abort_transaction if number == 1 else producer.commit_transaction)(30)
    committed = ["00", "01", "20", "21", "30", "31"]
    for limit in (1, 100):
        assert values(read_all(pool, limit, topic=topic, **{"from": "beginning"})) == committed
    assert values(read_all(pool, topic=topic, partition=1, **{"from": "-3"})) == ["01", "21", "31"]
    assert values(read_all(pool, topic=topic, **{"from": "2023-11-14 22:13:20.001"})) == committed[1:]
    assert values(read_all(pool, topic=topic, search="city=STRASSE", **{"from": "0"})) == ["20", "21"]
    assert all(start <= end for _, start, end in browsing.locate(pool, {"topic": topic, "from": "-0s"})["ranges"])
    (monitor := Monitor(pool)).refresh()
    held = [each for each in monitor.figures.transactions if each["topic"] == topic]
    assert [(each["transactional_id"], each["first_offset"], each["held_back"]) for each in held] == [(topic, 8, 1)] * 2
    producer.abort_transaction(30)


def test_changes_show_in_the_figures(pool, bootstrap, topic):
    def look():
        monitor.refresh()
        return monitor.figures

    monitor = Monitor(pool)
    writes.create(pool, {"topic": topic, "partitions": 2, "configs": "retention.ms = 7d"}).carry_out()
    wait_until(lambda: look().topics.get(topic, {}).get("records") == 0, timeout=30, what="the topic has leaders")
    commit(bootstrap, topic, topic, {0: 0})
    assert look().group_rows[topic]["lag"] == 0
    for _ in range(3):
        writes.produce(pool, {"topic": topic, "partition": 1, "value": "v"}).carry_out()
    found = look()
    assert (found.topics[topic]["records"], found.topics[topic]["size"], found.status.exit_status) == (3, 207, 0)
    assert (found.group_rows[topic]["lag"], found.group_rows[topic]["uncommitted"]) == (3, 1)
    assert found.topics[topic]["rate"] > 0
    assert found.group_rows[topic]["trend"] > 0
    assert monitor.history.points(("group", topic))[1][-2:] == [0, 3]
    writes.reset(pool, {"group": topic, "topic": topic, "to": "-1"}).carry_out()
    assert look().groups[topic].committed == {(topic, 0): 0, (topic, 1): 2}
    writes.empty(pool, {"topic": topic}).carry_out()
    found = look()
    assert (found.topics[topic]["records"], found.group_rows[topic]["lag"], found.notices) == (0, 0, [])
    assert browsing.step(pool, {"topic": topic, "positions": [[1, 0]]})["positions"][0][:2] == [1, 3]
    with pytest.raises(CommandError, match="already"):
        writes.create(pool, {"topic": topic}).carry_out()


def test_a_silent_broker_costs_only_its_own_figures(kstore_cluster):
    kstore_cluster.create_topic("orders", partitions=3)
    kstore_cluster.faults.no_answer(broker=3, times=None)
    (monitor := Monitor(Pool(kstore_cluster.bootstrap_servers, 1))).refresh()
    assert [row["alive"] for row in monitor.figures.status.brokers] == [True, True, False]
    assert "broker 3 is in the cluster, but does not report its state" in monitor.figures.notices[0]
    assert (len(monitor.figures.bounds), monitor.figures.topics["orders"]["records"]) == (2, None)
    assert monitor.figures.lag is None


def test_a_large_batch_gets_its_turn_beside_a_busy_partition(kstore_broker):
    kstore_broker.create_topic("t", partitions=16)
    kstore_broker.fill("t", ["small"], partition=0)
    kstore_broker.fill("t", [bytes(40_000)], partition=1)
    query = {"topic": "t", "positions": [[number, 0] for number in range(16)], "follow": True}
    pool = Pool(kstore_broker.bootstrap_servers, 30)
    assert any(each["partition"] == 1 for _ in range(40) for each in browsing.step(pool, query)["records"])


def test_history_forgets_old_values_and_series():
    history, lag, gone = History(), ("group", "g"), ("rate", "deleted")
    history.add(0, {gone: 1})
    for time_s, value in ((800, 0), (850, 10), (860, None), (901, 112)):
        history.add(time_s, {lag: value})
    assert history.points(lag) == [[800, 850, 860, 901], [0, 10, None, 112]]
    assert (history.trend(lag), history.points(gone)[1]) == (2, [None] * 4)


@pytest.mark.program("git")
def test_all_files_of_the_page_are_in_the_repository(tmp_path):
    """An empty repository applies the same .gitignore, also in a download without history."""
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    command = ["git", "-C", REPOSITORY, f"--git-dir={tmp_path}/.git", "--work-tree=."]
    command += ["ls-files", "--others", "--ignored", "--exclude-standard", STATIC]
    assert subprocess.run(command, capture_output=True, text=True, check=True).stdout == ""


@pytest.fixture(scope="module")
def console(kstore_server) -> Iterator[Console]:
    with running_console(kstore_server.bootstrap) as started:
        yield started


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "localhost:1234", "Origin": "http://localhost:1234"}, 200),
        ({"Host": "[::1]:1234"}, 200),
        ({"Host": "other.example"}, 403),
        ({"Host": "127.0.0.1.other.example"}, 403),
        ({"Host": "10.1.2.3"}, 200),
        ({"Host": "["}, 403),
        ({"Origin": "http://other.example"}, 403),
        ({"Origin": "http://127.0.0.1:1"}, 403),
        ({"Origin": "null"}, 403),
        ({"Authorization": ""}, 401),
    ],
)
def test_foreign_hosts_and_origins_and_requests_without_the_token_are_refused(console, headers, status):
    assert console.request("pages/overview", **headers)[0] == status


@pytest.mark.parametrize(
    ("path", "body", "status", "message"),
    [
        ("write", {"action": "create", "topic": "t", "confirmed": True}, 403, "start it with --write"),
        ("locate", [], 400, "must be a JSON object"),
        ("locate", {"topic": 5}, 400, "topic must be text, not 5"),
        ("locate", {"topic": "\ud800"}, 400, "not JSON in UTF-8"),
        ("locate", {"topic": "missing", "from": "0"}, 409, "there is no such topic"),
        ("records", {"topic": "t", "positions": [[0, -1]]}, 400, "positions must be a list"),
        ("pages/other", None, 404, "no such page"),
    ],
)
def test_bad_requests_get_a_clear_error(console, path, body, status, message):
    found_status, content = console.request(path, body)
    assert found_status == status
    assert message in content["error"]


def test_a_form_of_another_page_is_refused(console):
    assert console.request("locate", {"topic": "t"}, **{"Content-Type": "text/plain"})[0] == 400


def test_another_address_needs_the_printed_token_and_a_missing_broker_is_named():
    with running_console(f"127.0.0.1:{free_port()}", "--listen", "0.0.0.0:0") as console:
        login = {"Authorization": f"Bearer {console.token}"}
        assert console.request("pages/overview", Authorization="")[0] == 401
        assert console.request("pages/overview", Authorization="Bearer é")[0] == 401
        assert console.request("pages/overview", Host="other.example", **login)[0] == 403
        assert console.request("pages/overview", Forwarded="for=127.0.0.1", **login)[0] == 200
        wait_until(
            lambda: "no broker answers at" in str(console.request("pages/overview", Host="10.1.2.3", **login)[1]),
            timeout=60,
            what="the error",
        )


def test_a_port_in_use_and_a_short_token_give_one_line(kstore, console, monkeypatch):
    ran = kstore("console", "--listen", console.port)
    assert (ran.status, ran.err) == (1, f"kstore: --listen 127.0.0.1:{console.port}: Address already in use\n")
    monkeypatch.setenv("KSTORE_CONSOLE_TOKEN", "short")
    assert "at least 16" in kstore("console").err


def test_step_back_skips_deleted_records_and_gives_up_a_slow_window(kstore_broker, monkeypatch):
    with Pool(kstore_broker.bootstrap_servers, 30) as pool:
        kstore_broker.fill("t", ["deleted"])
        writes.empty(pool, {"topic": "t"}).carry_out()
        kstore_broker.fill("t", ["kept"])
        query = {"topic": "t", "windows": [[0, 0, 9]]}
        monkeypatch.setattr(browsing, "STEP_S", 600)
        (window,) = browsing.step_back(pool, query)["windows"]
        assert (window["position"], values(window["records"])) == (0, ["kept"])
        monkeypatch.setattr(browsing, "STEP_S", -1)
        assert browsing.step_back(pool, query)["windows"] == []
        with pytest.raises(CommandError, match="t-0 no longer has a record at offset 0"):
            browsing.download(pool, {"topic": "t", "places": [[0, 0], [0, 1]]})


def test_windows_of_a_step_back_share_its_limits(kstore_broker, monkeypatch):
    def step(max_bytes):
        monkeypatch.setattr(last_matches, "MAX_BYTES", max_bytes)
        found = browsing.step_back(pool, {"topic": "t", "windows": [[number, 0, 150] for number in range(10)]})
        return [(each["position"], len(each["records"])) for each in found["windows"] if each["records"]]

    monkeypatch.setattr(browsing, "STEP_S", 600)
    kstore_broker.create_topic("t", partitions=10)
    for partition in (3, 4):
        kstore_broker.fill("t", ["x" * 10] * 150, partition=partition)
    with Pool(kstore_broker.bootstrap_servers, 30) as pool:
        assert [step(each) for each in (10_000, 600, 5)] == [[(50, 100)] * 2, [(125, 25)] * 2, [(149, 1)]]


@pytest.mark.extended
def test_page_of_large_records_holds_one_at_a_time(kstore_broker):
    size, partitions = 4_000_000, 12
    kstore_broker.create_topic("t", partitions=partitions)
    config = {"compression.type": "zstd", "message.max.bytes": 2 * size, "batch.num.messages": 1}
    producer = Producer({"bootstrap.servers": kstore_broker.bootstrap_servers, **config})
    for number in range(2 * partitions):
        producer.produce("t", b"x" * size, partition=number % partitions)
    assert producer.flush(60) == 0
    with Pool(kstore_broker.bootstrap_servers, 30) as pool:
        tracemalloc.start()
        try:
            found = browsing.step(pool, {"topic": "t", "positions": [[number, 0] for number in range(partitions)]})
            peak = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
    assert (len(found["records"]), peak < 10 * size) == (2 * partitions, True), peak
