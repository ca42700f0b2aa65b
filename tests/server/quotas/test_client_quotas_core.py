"""Precedence, arithmetic and memory of the byte counters."""

import pytest

from kstore.clock import ManualClock
from kstore.server.quotas.client_quotas_core import KEPT_MS, MAX_CLIENT_ID_LENGTH, MAX_COUNTERS, ByteQuotas

ADA = "User:ada"
# The entities that apply to ada with the client id "app", strongest first, each with the key of its counter.
LEVELS = [
    ((ADA, "app"), (ADA, "app")),
    ((ADA, None), (ADA, "app")),
    ((ADA, ""), (ADA, "")),
    ((None, "app"), (ADA, "app")),
    ((None, None), (ADA, "app")),
    ((None, ""), (ADA, "")),
    (("", "app"), ("", "app")),
    (("", None), ("", "app")),
]


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def quotas(clock: ManualClock) -> ByteQuotas:
    return ByteQuotas(clock, windows=11, window_ms=1000)


def charge(quotas: ByteQuotas, size: int, client_id: str = "app") -> int:
    counter = quotas.find_counter(ADA, client_id)
    assert counter is not None
    counter.add(size)
    return counter.delay_ms(0)


@pytest.mark.parametrize("first", range(len(LEVELS)))
def test_strongest_entity_decides_the_quota_and_the_counter(quotas: ByteQuotas, first: int) -> None:
    for number, (entity, _) in enumerate(LEVELS):
        quotas.set_limit(*entity, 100 + number)
    for entity, _ in LEVELS[:first]:
        quotas.remove_limit(*entity)
    counter = quotas.find_counter(ADA, "app")
    assert counter is not None
    assert counter.limit.bytes_per_second == 100 + first
    assert quotas.active_counters() == {LEVELS[first][1]: counter}


def test_quotas_of_other_names_do_not_apply(quotas: ByteQuotas) -> None:
    for entity in (("User:bob", ""), ("User:bob", "app"), (ADA, "other"), (None, "other"), ("", "other")):
        quotas.set_limit(*entity, 1)
    assert quotas.find_counter(ADA, "app") is None
    assert quotas.active_counters() == {}


@pytest.mark.parametrize("client_id", [None, ""])
def test_client_without_an_id_has_only_the_quotas_of_its_user(quotas: ByteQuotas, client_id: str | None) -> None:
    for principal in (ADA, None, ""):
        quotas.set_limit(principal, None, 1)
    assert quotas.find_counter(ADA, client_id) is None
    quotas.set_limit(None, "", 1)
    assert quotas.find_counter(ADA, client_id) is not None


@pytest.mark.parametrize("rate", [0, -5, float("nan")])
def test_rate_that_is_not_above_zero_limits_nothing(quotas: ByteQuotas, rate: float) -> None:
    quotas.set_limit("", None, 1)
    quotas.set_limit("", "app", rate)
    assert quotas.find_counter(ADA, "app") is None


def test_new_client_may_use_ten_seconds_of_its_quota_at_once(quotas: ByteQuotas) -> None:
    quotas.set_limit("", "app", 1000)
    assert charge(quotas, 10_000) == 0
    assert charge(quotas, 2500) == 2500


def test_span_is_padded_with_whole_windows(quotas: ByteQuotas, clock: ManualClock) -> None:
    quotas.set_limit("", "app", 1000)
    charge(quotas, 20_000)
    clock.advance(3400)
    assert charge(quotas, 0) == 20_000 - 10_400
    clock.advance(7200)
    assert charge(quotas, 0) == 20_000 - 10_600


def test_window_counts_until_its_last_request_is_eleven_seconds_old(quotas: ByteQuotas, clock: ManualClock) -> None:
    quotas.set_limit("", "app", 1000)
    charge(quotas, 10_000)
    clock.advance(900)
    charge(quotas, 10_000)
    clock.advance(10_999)
    assert charge(quotas, 0) == 20_000 - 11_899
    clock.advance(1)
    assert charge(quotas, 10_000) == 0


@pytest.mark.parametrize(("windows", "window_ms"), [(11, 1000), (2, 1000), (1, 1000), (5, 3000)])
def test_client_that_keeps_its_pauses_gets_its_quota(clock: ManualClock, windows: int, window_ms: int) -> None:
    quotas = ByteQuotas(clock, windows=windows, window_ms=window_ms)
    quotas.set_limit("", "app", 1_000_000)
    sent = 0
    while clock.monotonic_ms() < 600_000:
        sent += 16_000
        clock.advance(1 + charge(quotas, 16_000))
    assert sent / 600 == pytest.approx(1_000_000, rel=0.03)


def test_changed_quota_keeps_the_counted_bytes(quotas: ByteQuotas) -> None:
    quotas.set_limit("", "app", 1000)
    assert charge(quotas, 10_000) == 0
    quotas.set_limit("", "app", 500)
    assert charge(quotas, 0) == 10_000


def test_largest_settings_overflow_nothing(clock: ManualClock) -> None:
    quotas = ByteQuotas(clock, windows=2**31 - 1, window_ms=1000 * (2**31 - 1))
    quotas.set_limit("", "app", 1)
    assert charge(quotas, 2**40) == 0


def test_delay_fits_into_a_response(quotas: ByteQuotas) -> None:
    quotas.set_limit("", "app", 1)
    assert charge(quotas, 100_000_000) == 2**31 - 1


def test_unused_counters_expire(quotas: ByteQuotas, clock: ManualClock) -> None:
    quotas.set_limit("", None, 1000)
    charge(quotas, 1, "old")
    clock.advance(KEPT_MS - 1)
    charge(quotas, 1, "new")
    assert len(quotas.active_counters()) == 2
    clock.advance(1)
    assert list(quotas.active_counters()) == [("", "new")]


def test_many_and_long_client_ids_take_bounded_memory(quotas: ByteQuotas) -> None:
    quotas.set_limit("", None, 1000)
    charge(quotas, 20_000, "busy")
    for number in range(2 * MAX_COUNTERS):
        charge(quotas, 1, f"{number:<1000}")
        if number % 1000 == 0:
            assert charge(quotas, 0, "busy") == 10_000
    counters = quotas.active_counters()
    assert len(counters) == MAX_COUNTERS
    assert max(len(client_id) for _, client_id in counters) == MAX_CLIENT_ID_LENGTH


def test_counting_ends_with_the_last_quota(quotas: ByteQuotas) -> None:
    for client_id in ("app", "other"):
        quotas.set_limit("", client_id, 1000)
    charge(quotas, 1)
    quotas.remove_limit("", "app")
    assert (quotas.is_enabled, quotas.active_counters()) == (True, {})
    quotas.remove_limit("", "other")
    assert not quotas.is_enabled
