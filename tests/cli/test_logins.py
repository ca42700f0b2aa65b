"""Each TLS setting and login of the manual works with kstore's own client, and the others are refused by name."""

import json
import ssl
import sys
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace
from urllib.parse import parse_qs

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12

from kstore import Broker
from kstore.cli.clients import oauth
from kstore.security.key_stores import read_key_store
from kstore.testing import EphemeralBroker, TokenIssuer
from tests.fix_broker import Client
from tests.judge.secured_listeners import (
    MECHANISMS,
    PASSWORD,
    USER,
    Pki,
    add_scram_user,
    free_ports,
    jaas,
    secured_config,
)
from tests.security.test_jks import SETTINGS as JKS

SECRET = "a secret+1"
TRUST = "ssl.ca.location={ca}"
JAVA_TRUST = "ssl.truststore.type=PEM ssl.truststore.location={ca}"
JKS_KEYS = " ".join(f"{key}={{jks}}" if key.endswith("location") else f"{key}={value}" for key, value in JKS.items())
# The listener, and librdkafka's keys.
LOGINS = {
    "PEM files": ("SSL", f"{TRUST} ssl.certificate.location={{own}} ssl.key.location={{own}}"),
    "encrypted key": ("SSL", f"{TRUST} ssl.certificate.location={{own}} ssl.key.location={{key}} ssl.key.password=pw"),
    "PKCS12": ("SSL", f"{TRUST} ssl.keystore.location={{p12}} ssl.keystore.password=pw"),
    "JKS": ("SSL", f"{TRUST} {JKS_KEYS}"),
    "no verification": ("OPTIONAL", "enable.ssl.certificate.verification=false"),
    **{
        each: ("SASL_SSL", f"{TRUST} sasl.mechanisms={each} sasl.username={USER} sasl.password={PASSWORD}")
        for each in MECHANISMS
    },
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A broker with a listener for each protocol, and a client's key in each format."""
    pki, ports = Pki(directory := tmp_path_factory.mktemp("logins")), free_ports()
    key = serialization.load_pem_private_key(pki.alice.read_bytes(), None)
    certificate = x509.load_pem_x509_certificate(pki.alice.read_bytes())
    encryption = serialization.BestAvailableEncryption(b"pw")
    files = {"ca": pki.trust, "own": pki.alice, "jks": JKS["ssl.keystore.location"]}
    files |= {name: directory / name for name in ("key", "p12", "trusted")}
    files["key"].write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    )
    files["p12"].write_bytes(pkcs12.serialize_key_and_certificates(b"own", key, certificate, None, encryption))
    files["trusted"].write_text(pki.trust.read_text() + read_key_store(JKS).chain_pem)
    config = secured_config(pki, ports) | {"ssl.truststore.location": str(files["trusted"])}
    with Broker(config=config) as broker, Client(ports["PLAINTEXT"]) as client:
        add_scram_user(client)
        broker.log("t").append(b"v")
        yield SimpleNamespace(pki=pki, files=files, ports=ports)


def keys_of(site, listener, text):
    protocol = listener if listener.startswith("SASL") else "SSL"
    return [
        f"bootstrap.servers=127.0.0.1:{site.ports[listener]}",
        f"security.protocol={protocol}",
        *(each.format(**site.files) for each in text.split()),
    ]


def as_options(keys):
    return [f"-X{each}" for each in keys]


def assert_administers(kstore, options):
    listed = kstore("topics", "list", "--json", *options)
    assert (listed.status, listed.err, [row["records"] for row in listed.rows]) == (0, "", [1])
    for command in ("groups list", "quotas list", "cluster status"):
        ran = kstore(*command.split(), *options)
        assert (ran.status, ran.err) == (0, ""), command


@pytest.mark.parametrize("name", LOGINS)
def test_keys_of_librdkafka_work_without_librdkafka(kstore, site, monkeypatch, tmp_path, name):
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    keys = keys_of(site, *LOGINS[name])
    assert_administers(kstore, as_options(keys))
    (tmp_path / "kcat.conf").write_text("\n".join(keys))
    assert kstore("topics", "describe", "t", "--config", tmp_path / "kcat.conf").status == 0


def test_certificates_may_be_text(kstore, site):
    texts = {"ca": site.pki.trust, "certificate": site.pki.alice, "key": site.pki.alice}
    keys = [*keys_of(site, "SSL", ""), *(f"ssl.{name}.pem={path.read_text()}" for name, path in texts.items())]
    assert_administers(kstore, as_options(keys))


def test_host_name_is_checked_unless_that_is_turned_off(kstore, site):
    options = as_options(keys_of(site, "ELSEWHERE", LOGINS["PEM files"][1]))
    assert "TLS failed" in kstore("topics", "list", *options).err
    assert_administers(kstore, [*options, "-Xssl.endpoint.identification.algorithm=none"])


@pytest.mark.parametrize(
    "store", ["ssl.keystore.location={own}", "ssl.keystore.location={p12} ssl.keystore.password=pw", JKS_KEYS]
)
def test_key_store_in_a_file_of_java(kstore, site, tmp_path, store):
    (tmp_path / "client").write_text("\n".join(keys_of(site, "SSL", f"{JAVA_TRUST} {store}")))
    assert_administers(kstore, ["--config", tmp_path / "client"])


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_password_in_a_file_of_java(kstore, site, tmp_path, mechanism):
    keys = [
        *keys_of(site, "SASL_SSL", f"{JAVA_TRUST} sasl.mechanism={mechanism}"),
        f"sasl.jaas.config={jaas(mechanism)}",
    ]
    (tmp_path / "client").write_text("\n".join(keys))
    assert_administers(kstore, ["--config", tmp_path / "client"])
    overridden = kstore("groups", "list", "--config", tmp_path / "client", "-Xsasl.password=wrong")
    assert (overridden.status, "login failed" in overridden.err) == (1, True)


@pytest.mark.parametrize("command", ["topics list", "groups describe g", "cluster status", "acls list", "console"])
@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ("sasl.mechanism=GSSAPI sasl.kerberos.keytab=k", "GSSAPI"),
        ("sasl.mechanism=PLAIN ssl.crl.location=crl.pem", "does not support ssl.crl.location;"),
        ("sasl.mechanism=PLAIN linger.ms=5", "does not support linger.ms;"),
        ("sasl.mechanism=PLAIN sasl.username=a", "needs sasl.password"),
        ("sasl.mechanism=OAUTHBEARER", "needs sasl.oauthbearer.method=oidc"),
        (
            "sasl.mechanism=OAUTHBEARER sasl.oauthbearer.method=oidc sasl.oauthbearer.grant.type=other",
            "grant.type=other",
        ),
    ],
)
def test_unsupported_setting_is_refused_by_name(kstore, site, command, keys, named):
    ran = kstore(*command.split(), *as_options(keys_of(site, "SASL_SSL", keys)))
    assert (ran.status, ran.out, named in ran.err) == (2, "", True), ran


def test_key_that_the_protocol_does_not_use_is_named(kstore, site):
    ran = kstore("topics", "list", "-b", f"127.0.0.1:{site.ports['PLAINTEXT']}", "-Xsasl.username=a")
    assert (ran.status, ran.err) == (0, "kstore: -X: these keys have no effect with PLAINTEXT: sasl.username\n")


def test_records_move_with_a_key_that_only_librdkafka_has(kstore, site):
    keys = keys_of(site, "OPTIONAL", f"{TRUST} ssl.curves.list=X25519")
    produced = kstore("produce", "t", "-f", "/dev/null", *as_options(keys))
    assert produced.status == 0
    assert "size limit and retention are not checked" in produced.err
    assert kstore("consume", "t", "-e", *as_options(keys)) == (0, "v\n", "")


# --- OAuth ---


@pytest.fixture(scope="module")
def guarded():
    """A broker that accepts only tokens, and their issuer."""
    with TokenIssuer() as issuer, EphemeralBroker(config=issuer.broker_config()) as broker:
        issuer.client_secret = SECRET
        broker.fill("t", ["v"])
        yield SimpleNamespace(issuer=issuer, address=broker.bootstrap_servers)


def oauth_keys(guarded, **others):
    own = {f"sasl.oauthbearer.{name.replace('_', '.')}": value for name, value in others.items()}
    config = {"bootstrap.servers": guarded.address, **guarded.issuer.client_config("alice"), **own}
    return [f"{key}={value}" for key, value in config.items()]


@contextmanager
def provider(status, content, own_certificate=None):
    """Yields the URL of a provider with a fixed response, and the list of the forms that it receives."""
    forms = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            forms.append(parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            self.send_response_only(status)
            self.send_header("Location", "/moved")
            self.end_headers()
            self.wfile.write(json.dumps(content).encode())

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        if own_certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(own_certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"{'https' if own_certificate else 'http'}://127.0.0.1:{server.server_port}/token", forms
        finally:
            server.shutdown()


def test_commands_log_in_with_a_token(kstore, guarded, tmp_path):
    assert_administers(kstore, as_options(oauth_keys(guarded, extensions="cluster=a,pool=b")))
    (tmp_path / "client").write_text("\n".join(oauth_keys(guarded)))
    for command in ("topics alter t -c retention.ms=1d", "transactions list", "produce t -f /dev/null", "consume t -e"):
        assert kstore(*command.split(), "--command-config", tmp_path / "client").status == 0, command


def test_provider_gets_the_secret_only_if_its_certificate_is_trusted(kstore, guarded, site):
    with provider(200, {"access_token": guarded.issuer.token("alice")}, site.pki.broker) as (url, forms):
        options = as_options(oauth_keys(guarded, token_endpoint_url=url, scope="read write"))
        refused = kstore("cluster", "status", *options)
        assert (refused.status, "set https.ca.location" in refused.err, forms) == (1, True, [])
        assert kstore("cluster", "status", *options, f"-Xhttps.ca.location={site.pki.trust}").status == 0
    assert forms == [{"grant_type": ["client_credentials"], "scope": ["read write"]}]


@pytest.mark.parametrize(
    ("status", "content", "cause"),
    [
        (401, {"error": "invalid_client", "error_description": SECRET}, "HTTP status 401, invalid_client"),
        (400, {"error": SECRET}, "HTTP status 400, and no access_token"),
        (302, {}, "HTTP status 302"),
        (200, {"access_token": SECRET}, "no access_token"),
        (200, {"access_token": "secret.of.another"}, "login failed"),
    ],
)
def test_failed_login_names_the_cause_and_no_secret(kstore, guarded, status, content, cause):
    with provider(status, content) as (url, forms):
        ran = kstore("topics", "list", *as_options(oauth_keys(guarded, token_endpoint_url=f"{url}?key=secret")))
    assert (ran.status, cause in ran.err, "secret" in ran.err, len(forms)) == (1, True, False, 1), ran


def test_address_with_a_password_is_refused_without_showing_it(kstore, guarded):
    url = guarded.issuer.token_url.replace("//", "//alice:secret@")
    ran = kstore("topics", "list", *as_options(oauth_keys(guarded, token_endpoint_url=url)))
    assert (ran.status, "token.endpoint.url" in ran.err, "secret" in ran.err) == (2, True, False)


def test_token_is_replaced_before_it_expires(monkeypatch):
    counts = []
    with provider(200, {"access_token": "a", "expires_in": 100}) as (url, forms):
        source = oauth.TokenSource(url, "alice", SECRET, "", {}, ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        for now_s in (0, 49, 51):
            monkeypatch.setattr(oauth, "time", SimpleNamespace(monotonic=lambda now_s=now_s: now_s))
            source.token(10)
            counts.append(len(forms))
    assert counts == [1, 1, 2]
    monkeypatch.setattr(source, "_post", lambda timeout_s: (503, b""))
    monkeypatch.setattr(oauth, "time", SimpleNamespace(monotonic=lambda: 150))
    assert source.token(10) == "a"
    monkeypatch.setattr(oauth, "time", SimpleNamespace(monotonic=lambda: 151))
    with pytest.raises(oauth.ProviderError, match="HTTP status 503"):
        source.token(10)
