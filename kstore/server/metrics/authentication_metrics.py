"""Logins and certificates of the listeners with TLS or SASL."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from kstore.security.expiry import DAY_MS
from kstore.server.authentication.authenticator import TLS, Attempt, Authenticator
from kstore.server.authentication.login_gate import NO_MECHANISM
from kstore.server.authentication.secured_listeners import SecuredListeners


def authentication_metrics(authenticator: Authenticator, now_ms: int) -> Iterator[Metric]:
    for outcome, counts in (("successful", authenticator.successes), ("failed", authenticator.failures)):
        family = CounterMetricFamily(
            f"kafka_server_socketservermetrics_{outcome}_authentication",
            f"{outcome.capitalize()} TLS handshakes and SASL logins",
            labels=Attempt._fields,
        )
        for attempt in _possible_attempts(authenticator.listeners):
            family.add_metric(attempt, counts[attempt])
        yield family
    yield _expiry(authenticator.listeners, now_ms)
    yield from _sessions(authenticator)
    yield _key_age(authenticator.listeners)


def _sessions(authenticator: Authenticator) -> Iterator[Metric]:
    for name, text, counts in (
        ("successful_reauthentication", "Renewed SASL sessions", authenticator.renewals),
        ("failed_reauthentication", "Refused renewals of SASL sessions", authenticator.failed_renewals),
        ("expired_connections_killed", "Connections closed for an expired SASL session", authenticator.expiries),
    ):
        family = CounterMetricFamily(f"kafka_server_socketservermetrics_{name}", text, labels=Attempt._fields)
        for attempt in _possible_attempts(authenticator.listeners):
            if attempt.mechanism not in (TLS, NO_MECHANISM):
                family.add_metric(attempt, counts[attempt])
        yield family


def _key_age(listeners: SecuredListeners) -> Metric:
    family = GaugeMetricFamily(
        "kstore_oauth_keys_age_seconds", "Seconds since the OAuth provider's keys were last loaded", labels=["listener"]
    )
    for name, keys in listeners.provider_keys.items():
        family.add_metric([name], keys.age_ms / 1000)
    return family


def _possible_attempts(listeners: SecuredListeners) -> Iterator[Attempt]:
    """All pairs of listener and mechanism that get a counter.

    Counters exist from the start, so that a rate includes the first failure.
    """
    for name, listener in listeners.by_name.items():
        if listener.tls is not None:
            yield Attempt(name, TLS)
        if listener.mechanisms:
            yield from (Attempt(name, mechanism) for mechanism in (*listener.mechanisms, NO_MECHANISM))


def _expiry(listeners: SecuredListeners, now_ms: int) -> Metric:
    family = GaugeMetricFamily(
        "kstore_certificate_expiry_days",
        "Days until the first certificate of a store expires",
        labels=["listener", "store", "subject"],
    )
    for name, listener in listeners.by_name.items():
        for store, certificates in listener.tls.certificates().items() if listener.tls else ():
            if first := min(certificates, key=lambda each: each.expiry_ms, default=None):
                family.add_metric([name, store, first.subject], (first.expiry_ms - now_ms) / DAY_MS)
    return family
