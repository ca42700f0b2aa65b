"""A listener with OAUTHBEARER: its configuration, and the keys of its provider."""

import json
import struct
import sys
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from kstore.clock import ManualClock
from kstore.errors import ConfigError
from kstore.security.jaas import OAUTH_MODULE, PLAIN_MODULE
from kstore.server.authentication import provider_keys
from kstore.server.authentication.key_download import download
from kstore.server.config.oauth.classes import LOGIN_HANDLERS, SIGNED_HANDLER, UNSIGNED_HANDLER
from kstore.server.config.server_config import ServerConfig
from kstore.testing import TokenIssuer
from tests.fix_broker import Broker, StartBroker
from tests.fix_tls import is_served, principal
from tests.judge.java import wait_until
from tests.judge.oauth import ALLOWED_URLS, HANDSHAKE, bearer, present, verdict
from tests.judge.secured_listeners import alter_broker

OWN, OAUTH = "listener.name.sasl_plaintext.oauthbearer.", "sasl.oauthbearer."
HANDLER, URL = f"{OWN}sasl.server.callback.handler.class", f"{OAUTH}jwks.endpoint.url"
NO_RETRIES = {f"{OAUTH}jwks.endpoint.retry.backoff.max.ms": "0"}

Start = Callable[..., Broker]
Changes = dict[str, str | None]


@pytest.fixture
def issuer(kstore_issuer: TokenIssuer) -> TokenIssuer:
    return kstore_issuer


@pytest.fixture
def start(start_broker: StartBroker, issuer: TokenIssuer) -> Start:
    def start(changes: Changes | None = None, clock: ManualClock | None = None) -> Broker:
        own = {"node.id": "1", "connection.failed.authentication.delay.ms": "0"}
        config = issuer.broker_config() | own | (changes or {})
        return start_broker(overrides={key: value for key, value in config.items() if value is not None}, clock=clock)

    return start


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({HANDLER: None}, "Kafka accepts unsigned tokens"),
        ({HANDLER: None, HANDLER.removeprefix(OWN): SIGNED_HANDLER}, f"needs {HANDLER}="),
        ({f"{OAUTH}expected.issuer": ""}, "issuer is empty"),
        ({HANDLER: UNSIGNED_HANDLER, OWN + URL: "file:/keys"}, "is set, but .* accepts unsigned tokens"),
        ({URL: None}, "Kafka accepts tokens with any signature"),
        ({HANDLER: "com.example.Handler"}, "cannot load Java classes"),
        ({f"{OAUTH}jwt.validator.class": "com.example.Validator"}, "cannot load the Java class"),
        ({f"{OWN}sasl.jaas.config": f"{PLAIN_MODULE} required;"}, "must name .*OAuthBearerLoginModule"),
        ({URL: "127.0.0.1/keys"}, "is not one of https://"),
        ({URL: "http://127.0.0.1:x/"}, "Port could not"),
        ({URL: "http://a:b@127.0.0.1/"}, "must not have a user"),
        ({URL: "file:/missing.json"}, "No such file"),
        ({f"{OAUTH}sub.claim.name": ""}, "is empty"),
        ({f"{OAUTH}clock.skew.seconds": "-1"}, "is negative"),
        ({f"{OAUTH}expected.issuer": None}, "expected.issuer is not set"),
        ({URL: "http://provider.invalid/keys"}, "has no TLS"),
        ({HANDLER: UNSIGNED_HANDLER}, "expected.issuer: .* has no effect"),
        ({"sasl.enabled.mechanisms": "PLAIN"}, "jwks.endpoint.url: .* has no effect"),
        ({f"{OWN}sasl.jaas.config": f'{OAUTH_MODULE} required unsecuredValidatorRequiredScope="a";'}, "use ACLs"),
    ],
)
def test_start_fails_with_reason(start: Start, changes: Changes, reason: str) -> None:
    with pytest.raises(ConfigError, match=reason):
        start(changes)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("<html>", "not JSON"),
        ("[]", 'no list "keys"'),
        ('{"keys": [1, {}, {"kty": "EC", "crv": []}]}', "no key for signatures"),
        ('{"jwks_uri": "file:/keys"}', "its keys are at 'file:/keys'"),
    ],
)
def test_start_needs_a_key(start: Start, tmp_path: Path, content: str, reason: str) -> None:
    (file := tmp_path / "the keys").write_text(content)
    with pytest.raises(ConfigError, match=reason):
        start({URL: file.as_uri()})


def test_start_needs_provider_allowed_address_and_pyjwt(
    start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    issuer.is_down = True
    monkeypatch.setenv("KAFKA_OPTS", f"{ALLOWED_URLS}=file:/keys,{issuer.jwks_url}")
    with pytest.raises(ConfigError, match="HTTP status 503"):
        start(NO_RETRIES)
    monkeypatch.setenv("KAFKA_OPTS", f"{ALLOWED_URLS}=file:/keys")
    with pytest.raises(ConfigError, match="is not in -D"):
        start()
    monkeypatch.setitem(sys.modules, "jwt", None)
    with pytest.raises(ConfigError, match="extra `oauth`"):
        start()


def test_start_retries(start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch) -> None:
    documents = [b"", b"", download(urlsplit(issuer.jwks_url), None)]
    monkeypatch.setattr(provider_keys, "download", lambda *_: documents.pop(0))
    assert verdict(start().port, issuer.token("alice")) == "accepted"


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        (f"{OAUTH}expected.audience=", "tokens with an audience are refused"),
        (f"{OWN}sasl.login.callback.handler.class={LOGIN_HANDLERS[0]}", "does not request OAuth tokens for itself"),
    ],
)
def test_doubtful_setting_gets_warning(issuer: TokenIssuer, line: str, warning: str) -> None:
    lines = [f"{key}={value}" for key, value in issuer.broker_config().items()]
    assert warning not in str(ServerConfig.from_arguments("data", 0, lines).warnings)
    assert warning in str(ServerConfig.from_arguments("data", 0, [*lines, line]).warnings)


def test_open_broker_only_warns_about_details() -> None:
    key = f"{OAUTH}clock.skew.seconds"
    assert f"{key} has no effect" in str(ServerConfig.from_arguments("data", 0, [f"{key}=30"]).warnings)


def test_unsigned_tokens_get_a_warning(start: Start) -> None:
    unsigned = dict.fromkeys([URL, f"{OAUTH}expected.issuer", f"{OAUTH}expected.audience"]) | {
        HANDLER: UNSIGNED_HANDLER
    }
    assert "every client can log in as any user" in str(start(unsigned).app.config.warnings)


def test_issuer_may_be_unverified(start: Start, issuer: TokenIssuer) -> None:
    broker = start({f"{OAUTH}expected.issuer": None, f"{OAUTH}allow.unverified.issuer": "true"})
    assert verdict(broker.port, issuer.token("alice", iss="other")) == "accepted"


def test_audience_may_be_unverified(start: Start, issuer: TokenIssuer) -> None:
    broker = start({f"{OAUTH}expected.audience": None, f"{OAUTH}allow.unverified.audience": "true"})
    assert verdict(broker.port, issuer.token("alice", aud="other")) == "accepted"


def test_rules_do_not_change_at_run_time(start: Start, issuer: TokenIssuer) -> None:
    broker = start()
    present(client := broker.connect(), issuer.token("alice"))
    for change in ({HANDLER: UNSIGNED_HANDLER}, {OWN + URL: "file:/keys"}):
        assert "only with a restart" in alter_broker(client, 1, change)
    assert verdict(broker.port, issuer.token("alice")) == "accepted"


@pytest.mark.parametrize(("max_reauth_ms", "lifetime_ms"), [(0, 60_000), (5000, 5000), (90_000, 60_000)])
def test_session_ends_with_the_token(start: Start, issuer: TokenIssuer, max_reauth_ms: int, lifetime_ms: int) -> None:
    broker = start({"connections.max.reauth.ms": str(max_reauth_ms)}, clock := ManualClock())
    token, client = issuer.token("alice", exp=clock.now_ms() // 1000 + 60), broker.connect()
    assert present(client, token).session_lifetime_ms == lifetime_ms
    old_client, message = broker.connect(), bytes(bearer(token).auth_bytes)
    old_client.ask(HANDSHAKE, 0)
    old_client.socket.sendall(struct.pack(">i", len(message)) + message)
    assert old_client.receive_frame() == b""
    assert [principal(broker, each) for each in (client, old_client)] == ["User:alice"] * 2
    clock.advance(lifetime_ms)
    assert [is_served(each) for each in (client, old_client)] == [False, False]


@pytest.mark.parametrize("is_renewal", [False, True])
def test_reason_is_logged_if_the_client_just_leaves(
    start: Start, issuer: TokenIssuer, caplog: pytest.LogCaptureFixture, is_renewal: bool
) -> None:
    broker, token = start(), issuer.token("alice", aud="other")
    with broker.connect() as client:
        if is_renewal:
            present(client, issuer.token("alice"))
        assert json.loads(bytes(present(client, token).auth_bytes)) == {"status": "invalid_token"}
    broker.wait_for(lambda app: not app.listeners.connections)
    assert "invalid token: the audience is 'other', expected ['kafka']" in caplog.text
    assert not any(part in caplog.text for part in token.split("."))


def test_first_token_of_a_new_key_passes(start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(provider_keys, "DEMAND_INTERVAL_S", 0)
    broker, old_token = start(), issuer.token("alice")
    client = broker.connect()
    for _ in ("login", "renewal"):
        issuer.rotate_key(keep_old=False)
        assert present(client, issuer.token("alice")).session_lifetime_ms > 0
        assert is_served(client)
    assert verdict(broker.port, old_token) == "refused"


def test_known_keys_pass_while_the_provider_is_down(
    start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(provider_keys, "MAX_WAIT_S", 0.01)
    broker, known = start(), issuer.token("alice")
    issuer.is_down = True
    issuer.rotate_key()
    assert verdict(broker.port, issuer.token("alice")) == "refused"
    wait_until(lambda: "known_keys=1: HTTP status 503" in caplog.text, timeout=30, what="a failed download")
    assert verdict(broker.port, known) == "accepted"
    issuer.is_down = False
    wait_until(lambda: verdict(broker.port, issuer.token("alice")) == "accepted", timeout=30, what="the new key")


def test_unknown_keys_cause_few_downloads(start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch) -> None:
    broker, downloads, began = start(), [], time.monotonic()
    monkeypatch.setattr(provider_keys, "MAX_WAIT_S", 0.01)
    monkeypatch.setattr(provider_keys, "download", lambda *given: downloads.append(given) or download(*given))
    with TokenIssuer() as foreign:
        for _ in range(20):
            foreign.rotate_key()
            assert verdict(broker.port, foreign.token("alice", iss=issuer.url)) == "refused"
    assert 1 <= len(downloads) <= 1 + (time.monotonic() - began) / provider_keys.DEMAND_INTERVAL_S


def test_login_that_times_out_while_it_waits_stays_refused(
    start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    broker = start()
    issuer.is_down = True
    issuer.rotate_key()
    with monkeypatch.context() as patch:
        patch.setattr("kstore.server.authentication.authenticator.TIMEOUT_MS", 200)
        with pytest.raises(ConnectionError):
            present(broker.connect(), issuer.token("alice"))
    issuer.is_down = False
    assert verdict(broker.port, issuer.token("alice")) == "accepted"
    assert broker.call(lambda app: app.listeners.authenticator.successes.total()) == 1
    assert "Traceback" not in caplog.text


@pytest.mark.parametrize("is_file", [False, True])
def test_withdrawn_key_is_noticed(
    start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, is_file: bool
) -> None:
    monkeypatch.setattr(provider_keys, "MIN_REFRESH_MS", 20)
    (file := tmp_path / "keys").write_bytes(download(urlsplit(issuer.jwks_url), None))
    broker = start({URL: file.as_uri()} if is_file else {f"{OAUTH}jwks.endpoint.refresh.ms": "20"})
    token = issuer.token("alice")
    assert verdict(broker.port, token) == "accepted"
    issuer.rotate_key(keep_old=False)
    file.write_text('{"keys": []}')
    wait_until(lambda: verdict(broker.port, token) == "refused", timeout=30, what="the refusal")


def test_new_key_with_a_known_id_passes(start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch) -> None:
    old = json.loads(download(urlsplit(issuer.jwks_url), None))
    issuer.rotate_key(keep_old=False)
    old["keys"][0]["kid"] = json.loads(download(urlsplit(issuer.jwks_url), None))["keys"][0]["kid"]
    with monkeypatch.context() as patch:
        patch.setattr(provider_keys, "download", lambda *_: json.dumps(old).encode())
        broker = start()
    assert verdict(broker.port, issuer.token("alice")) == "accepted"


@pytest.mark.parametrize("error", [OSError("down"), KeyError("unexpected")])
def test_login_ends_the_backoff_after_any_error(
    start: Start, issuer: TokenIssuer, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    def fail(*_: object) -> bytes:
        monkeypatch.setattr(provider_keys, "download", download)
        raise error

    monkeypatch.setattr(provider_keys, "DEMAND_INTERVAL_S", 0)
    monkeypatch.setattr(provider_keys, "MAX_WAIT_S", 0.05)
    broker = start({f"{OAUTH}jwks.endpoint.retry.backoff.ms": "600000"})
    monkeypatch.setattr(provider_keys, "download", fail)
    issuer.rotate_key()
    assert verdict(broker.port, issuer.token("alice")) == "refused"
    wait_until(lambda: verdict(broker.port, issuer.token("alice")) == "accepted", timeout=30, what="the new key")


@pytest.mark.parametrize("query", ["key=hunter2", "key= hunter2"])
def test_query_is_not_shown(start: Start, issuer: TokenIssuer, caplog: pytest.LogCaptureFixture, query: str) -> None:
    issuer.is_down = True
    with pytest.raises(ConfigError, match="HTTP") as caught:
        start({URL: f"{issuer.jwks_url}?{query}", **NO_RETRIES})
    assert "hunter2" not in f"{caught.value} {caplog.text}"
