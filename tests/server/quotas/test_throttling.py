"""Produce and Fetch with a quota. The broker's clock stands still, so the delays are exact. Pauses are real."""

import time

import pytest

from kstore.clock import ManualClock
from tests.fix_broker import Broker, Client, StartBroker, batch, fetch_request, frame, produce_request, records_in
from tests.fix_metrics import collect
from tests.judge.java import free_port
from tests.server.access.scene import acl, create_acls, log_in, settings
from tests.server.metrics.test_broker_metrics import by_name
from tests.server.quotas.requests import alter, describe, entry, produce_delay_ms, set_quota

# With this rate one byte is one millisecond, and an idle client may use 10,000 bytes at once.
RATE = 1000
ALL_WINDOWS_MS = 11_000
CLUSTER_AUTHORIZATION_FAILED = 31


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def broker(start_broker: StartBroker, clock: ManualClock) -> Broker:
    return start_broker(clock=clock, overrides={"log.retention.ms": "-1"})


@pytest.fixture
def admin(broker: Broker) -> Client:
    client = broker.connect(client_id="admin")
    client.create_topic("t", 2)
    return client


@pytest.fixture
def app(broker: Broker, admin: Client) -> Client:
    set_quota(admin, "client-id=app", producer_byte_rate=RATE, consumer_byte_rate=RATE)
    return broker.connect(client_id="app")


def request_size(record_size: int) -> int:
    return len(frame(produce_request({("t", 0): batch(bytes(record_size))}), 9, client_id="app")) - 4


def end_offset(broker: Broker) -> int:
    return broker.call(lambda app: app.context.replicas.get("t", 0).log.log_end_offset)


def offsets_in(response: object) -> dict[int, list[int]]:
    return {
        each.partition_index: [record.offset for record in records_in(each.records)]
        for topic in response.responses
        for each in topic.partitions
    }


def test_produce_is_appended_and_its_response_has_the_delay(broker: Broker, admin: Client, app: Client) -> None:
    assert produce_delay_ms(app, "t", 5000) == 0
    assert produce_delay_ms(app, "t", 500_000) == request_size(5000) + request_size(500_000) - 10_000
    assert end_offset(broker) == 2
    assert produce_delay_ms(admin, "t", 500_000) == 0


@pytest.mark.parametrize("acks", [0, 1, -1])
def test_next_request_waits_for_the_end_of_the_pause(app: Client, acks: int) -> None:
    began = time.monotonic()
    app.send(produce_request({("t", 0): batch(bytes(10_000))}, acks=acks), 9, answered=acks != 0)
    app.send(produce_request({("t", 0): batch(b"next")}), 9)
    if acks:
        app.receive()
    assert app.receive().responses[0].partition_responses[0].base_offset == 1
    assert 1000 * (time.monotonic() - began) >= request_size(10_000) - 10_000 - 2  # timers have whole milliseconds


def test_requests_behind_a_throttled_one_are_not_appended(broker: Broker, app: Client) -> None:
    request = frame(produce_request({("t", 0): batch(bytes(10_000))}, acks=0), 9, client_id="app")
    set_quota(app, "client-id=app", producer_byte_rate=1)
    app.socket.sendall(3 * request)
    broker.wait_for(lambda app: app.context.replicas.get("t", 0).log.log_end_offset > 0)
    assert end_offset(broker) == 1


def test_connections_of_one_client_id_share_its_quota(broker: Broker, app: Client) -> None:
    assert produce_delay_ms(app, "t", 6000) == 0
    assert produce_delay_ms(broker.connect(client_id="app"), "t", 6000) == 2 * request_size(6000) - 10_000


def test_changes_apply_to_an_open_connection(broker: Broker, admin: Client) -> None:
    client = broker.connect(client_id="app")
    assert produce_delay_ms(client, "t", 50_000) == 0
    set_quota(admin, "client-id", producer_byte_rate=RATE)
    assert produce_delay_ms(client, "t", 9900) > 0
    set_quota(admin, "client-id", producer_byte_rate=None)
    assert produce_delay_ms(client, "t", 50_000) == 0


def test_windows_are_configured(start_broker: StartBroker, clock: ManualClock) -> None:
    overrides = {"quota.window.num": "3", "quota.window.size.seconds": "2"}
    client = start_broker(clock=clock, overrides=overrides).connect(client_id="app")
    client.create_topic("t")
    set_quota(client, "user", producer_byte_rate=RATE)
    assert produce_delay_ms(client, "t", 9000) == request_size(9000) - 4000


def test_fetch_is_cut_to_whole_batches_within_ten_seconds_of_the_quota(admin: Client, app: Client) -> None:
    for _ in range(5):
        admin.produce("t", batch(bytes(3000)))
    response = app.ask(fetch_request({("t", 0): 0}, min_bytes=1 << 20, max_wait_ms=3_600_000), 12)
    assert (response.throttle_time_ms, offsets_in(response)) == (0, {0: [0, 1, 2]})
    assert len(response.responses[0].partitions[0].records) == 3 * len(batch(bytes(3000)))


def test_throttled_fetch_is_empty_and_not_counted(broker: Broker, admin: Client, app: Client) -> None:
    admin.produce("t", batch(bytes(8000)))
    request = fetch_request({("t", 0): 0}, session_epoch=0)
    assert app.ask(request, 12).session_id != 0
    first, second = (broker.connect(client_id="app").ask(request, 12) for _ in range(2))
    assert (first.error_code, first.session_id, first.responses) == (0, 0, [])
    assert 6000 < first.throttle_time_ms == second.throttle_time_ms < 6500
    assert broker.call(lambda app: len(app.context.fetch_sessions.sessions)) == 1
    assert broker.call(lambda app: app.context.traffic["t"].fetches) == 1


@pytest.mark.parametrize("waits", [False, True])
def test_session_sends_after_the_pause_what_it_has_withheld(
    broker: Broker, admin: Client, app: Client, clock: ManualClock, waits: bool
) -> None:
    admin.produce("t", batch(bytes(5000)))
    session_id = app.ask(fetch_request({("t", 0): 0, ("t", 1): 0}, session_epoch=0), 12).session_id
    request = fetch_request({("t", 0): 1}, session_id=session_id, session_epoch=1, min_bytes=1, max_wait_ms=20_000)
    if waits:
        app.send(request, 12)
        broker.wait_for(lambda app: len(app.context.effects.fetches) == 1)
    admin.produce("t", batch(bytes(4800)), partition=1)
    throttled = app.receive() if waits else app.ask(request, 12)
    assert (throttled.error_code, throttled.session_id, throttled.responses) == (0, session_id, [])
    assert throttled.throttle_time_ms > 0
    clock.advance(throttled.throttle_time_ms)
    response = app.ask(fetch_request({}, session_id=session_id, session_epoch=2), 12)
    assert (response.error_code, response.throttle_time_ms, offsets_in(response)) == (0, 0, {1: [0]})


def test_batch_above_ten_seconds_of_the_quota_is_sent_and_paid_for_later(admin: Client, app: Client) -> None:
    for _ in range(2):
        admin.produce("t", batch(bytes(50_000)))
    assert offsets_in(app.ask(fetch_request({("t", 0): 0}), 12)) == {0: [0]}
    assert app.ask(fetch_request({("t", 0): 1}), 12).throttle_time_ms == pytest.approx(50_000, abs=200)


def use_quota(broker: Broker, size: int) -> None:
    """Counts bytes that another consumer with the client id "app" has got."""
    broker.call(lambda app: app.context.quotas.fetch.find_counter("User:ANONYMOUS", "app").add(size))


def test_consumer_with_a_backlog_gets_the_rest_of_a_shared_quota(broker: Broker, admin: Client, app: Client) -> None:
    for _ in range(20):
        admin.produce("t", batch(bytes(930)))
    use_quota(broker, 2500)
    response = app.ask(fetch_request({("t", 0): 0}), 12)
    assert (response.throttle_time_ms, offsets_in(response)) == (0, {0: list(range(7))})


def test_batch_that_never_fits_into_a_shared_quota_is_sent_after_one_pause(
    broker: Broker, admin: Client, app: Client
) -> None:
    admin.produce("t", batch(bytes(5000)))
    use_quota(broker, 5000)
    request = fetch_request({("t", 0): 0})
    assert app.ask(request, 12).throttle_time_ms > 0
    assert offsets_in(app.ask(request, 12)) == {0: [0]}
    for _ in range(2):  # The quota is exceeded now, and a pause gives no right to more.
        assert app.ask(fetch_request({("t", 0): 1}), 12).throttle_time_ms > 0


def test_metrics_have_rate_quota_and_pauses(broker: Broker, admin: Client, app: Client, clock: ManualClock) -> None:
    def samples() -> dict[str, float]:
        found = broker.call(lambda app: by_name(collect(app.context, app.listeners)))
        return {name: value for (name, labels), value in found.items() if {("client_id", "app")} <= set(labels)}

    delay_ms = produce_delay_ms(app, "t", 20_000)
    assert samples() == {
        "kafka_server_produce_byte_rate": request_size(20_000) / 10,
        "kstore_quota_bytes_per_second": RATE,
        "kstore_quota_throttle_seconds_total": delay_ms / 1000,
    }
    clock.advance(ALL_WINDOWS_MS)
    assert samples()["kafka_server_produce_byte_rate"] == 0
    set_quota(admin, "client-id=app", producer_byte_rate=None)
    assert samples() == {}


def test_user_of_the_login_has_the_quota_and_needs_rights_to_see_it(start_broker: StartBroker) -> None:
    port = free_port()
    admin = start_broker(overrides=settings(free_port(), port, ["ada", "bob"])).connect()
    admin.create_topic("t")
    create_acls(admin, [acl("*", "Write Topic t"), acl("bob", "DescribeConfigs Cluster kafka-cluster")])
    set_quota(admin, "user=ada", producer_byte_rate=RATE)
    with log_in(port, "ada") as ada, log_in(port, "bob") as bob:
        assert describe(ada) == CLUSTER_AUTHORIZATION_FAILED
        assert alter(bob, entry("user=ada", producer_byte_rate=None)) == {"user=ada": CLUSTER_AUTHORIZATION_FAILED}
        assert describe(bob) == {"user=ada": {"producer_byte_rate": RATE}}
        assert produce_delay_ms(bob, "t", 50_000) == 0
        assert produce_delay_ms(ada, "t", 50_000) > 0
