"""The S3 client with responses that MinIO does not give."""

import signal
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from kstore import ClosedError
from kstore.client.stores import patience, s3
from kstore.client.stores.catalog import ArchivedTopic
from kstore.client.stores.opening import open_store
from kstore.client.stores.s3 import LARGE_WRITE_BYTES
from kstore.client.stores.s3_profile import profile_provider
from kstore.client.stores.store import Stored, StoreError, StoreFullError, SwapConflictError
from kstore.embedded.archives import store as archives
from tests.fix_minio import client_environment, use_environment
from tests.judge.java import wait_until

CRC = "x-amz-checksum-crc64nvme"


class Handler(BaseHTTPRequestHandler):
    """Like Amazon's, its errors quote the request."""

    def do_PUT(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append(self.headers)
        body = f"<Error><Code>{self.server.code}</Code>{self.server.message}<Request>{self.headers}</Request></Error>"
        body = b"" if self.command == "HEAD" else body.encode()
        self.send_response(self.server.status_for(self.headers))
        for header in (("content-length", len(body)), ("etag", '"1"')):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.do_PUT()

    def do_HEAD(self):
        self.do_PUT()


@pytest.fixture
def server(pki, monkeypatch):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki.broker)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket, server.requests = context.wrap_socket(server.socket, server_side=True), []
        server.code, server.message = "Refused", ""
        own = {"SSL_CERT_FILE": str(pki.trust), "AWS_SESSION_TOKEN": "made-up-token"}
        use_environment(monkeypatch, client_environment(f"https://127.0.0.1:{server.server_port}") | own)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        server.store = open_store("s3://bucket")
        yield server
        server.shutdown()


def test_large_object_is_one_request_with_a_crc_instead_of_a_signature(server):
    server.status_for = lambda _: 200
    server.store.write("a", bytes(6 << 20))
    assert [(CRC in each, each["x-amz-content-sha256"]) for each in server.requests] == [(True, "UNSIGNED-PAYLOAD")]


@pytest.mark.parametrize("status", [400, 403, 501])
def test_uploads_are_signed_once_the_store_has_refused_the_crc(server, status):
    server.status_for = lambda headers: status if CRC in headers else 200
    server.store.write("a", bytes(LARGE_WRITE_BYTES))
    server.requests.clear()
    server.store.write("b", bytes(LARGE_WRITE_BYTES))
    assert [(CRC in each, len(each["x-amz-content-sha256"])) for each in server.requests] == [(False, 64)]


@pytest.mark.parametrize(("status", "message"), [(301, "region"), (400, "400"), (403, "s3:ListBucket"), (503, "503")])
def test_only_404_means_absent_and_no_error_quotes_the_request(server, status, message):
    server.status_for = lambda _: status
    with pytest.raises(StoreError, match=message) as raised:
        server.store.read("a", 1)
    assert "made-up" not in str(raised.value)


@pytest.mark.parametrize(("status", "version"), [(404, '"1"'), (409, '"1"'), (409, None), (412, '"1"')])
def test_refused_swap_is_a_conflict(server, status, version):
    server.status_for = lambda headers: status if "content-length" in headers else 404
    with pytest.raises(SwapConflictError):
        server.store.swap("a", b"1", version)


def test_refused_upload_is_not_a_conflict(server):
    server.status_for = lambda _: 409
    with pytest.raises(StoreError, match="responds with 409"):
        server.store.write("a", b"1")


@pytest.mark.parametrize(
    ("status", "code"), [(507, "XMinioStorageFull"), (400, "XMinioAdminBucketQuotaExceeded"), (403, "QuotaExceeded")]
)
def test_full_store_is_told_from_other_refusals(server, status, code):
    server.status_for, server.code = lambda _: status, code
    with pytest.raises(StoreFullError, match=f"{code}; the store is full.*versioning"):
        server.store.swap("a", b"1", None)


def test_etag_loses_its_quotes_only_if_the_store_refuses_the_current_one(server):
    server.status_for = lambda headers: 412 if '"' in headers.get("if-match", "") else 200
    with pytest.raises(SwapConflictError):
        server.store.swap("a", b"1", '"0"')
    for _ in range(2):
        server.store.swap("a", b"1", '"1"')
    assert [each["if-match"] for each in server.requests if "if-match" in each] == ['"0"', '"1"', "1", "1"]


@pytest.mark.parametrize("size", [1, LARGE_WRITE_BYTES])
def test_bucket_with_object_lock_gets_a_checksum(server, size):
    server.status_for = lambda headers: 200 if "x-amz-checksum-sha256" in headers else 400
    server.store.write("a", bytes(size))
    server.requests.clear()
    server.store.swap("b", bytes(size), None)
    assert len(server.requests) == 1


def test_passing_timeout_does_not_turn_the_crc_off(server):
    server.status_for, server.code = lambda _: 400 if len(server.requests) == 1 else 200, "RequestTimeout"
    with pytest.raises(StoreError, match="RequestTimeout"):
        server.store.write("a", bytes(LARGE_WRITE_BYTES))
    server.store.write("a", bytes(LARGE_WRITE_BYTES))
    assert all(CRC in each for each in server.requests)


@pytest.mark.parametrize(("code", "said"), [("AccessDenied", "needs kms:Decrypt"), ("InvalidObjectState", "is frozen")])
def test_error_quotes_the_store_without_secrets_or_wrong_advice(server, code, said):
    server.status_for, server.code, server.message = lambda _: 403, code, f"<Message>made-up-token\n{said}</Message>"
    with pytest.raises(StoreError, match=f"hidden. {said}") as raised:
        server.store.read("a", 1)
    assert "s3:GetObject" not in str(raised.value)


@pytest.fixture
def pauses(monkeypatch):
    """The pauses of a patient store, which take no real time."""
    pauses = []
    monkeypatch.setattr(patience, "sleep", pauses.append)
    monkeypatch.setattr(patience, "monotonic", lambda: sum(pauses))
    monkeypatch.setattr(s3, "RETRIES", 0)
    return pauses


def test_patient_store_outlasts_a_minute_of_throttling_but_not_any_time(server, pauses, caplog):
    server.status_for, server.code = lambda _: 503 if sum(pauses) < 60 else 200, "SlowDown"
    store = open_store("s3://bucket", is_patient=True)
    assert store.read("a", 0).version == '"1"'
    assert "503 SlowDown; retrying" in caplog.text
    server.status_for = lambda _: 503
    with pytest.raises(StoreError, match="SlowDown"):
        list(store.list_files("a"))
    assert sum(pauses) >= 60 + patience.PATIENCE_S


@pytest.mark.extended
def test_patient_store_outlasts_silence(server, pauses, monkeypatch):
    monkeypatch.setattr(s3, "REQUEST_TIMEOUT", timedelta(seconds=5))
    store, server.status_for = open_store("s3://bucket", is_patient=True), lambda _: 200
    first = store.read("a", 0)
    server.status_for = lambda _: (wait_until(lambda: pauses, timeout=60, what="the timeout"), 200)[1]
    assert store.read("a", 0).version == first.version
    assert pauses


@pytest.mark.parametrize("status", [403, 502])
def test_patient_store_does_not_wait_for_a_wrong_key_or_address(server, pauses, status):
    server.status_for = lambda _: status
    with pytest.raises(StoreError, match=str(status)):
        open_store("s3://bucket", is_patient=True).read("a", 0)
    assert not pauses


def test_signal_ends_a_command_during_a_silent_request(server):
    has_ended = threading.Event()
    server.status_for = lambda _: has_ended.wait() and 403
    program = "import sys; from kstore.cli.main import main; sys.exit(main())"
    with subprocess.Popen([sys.executable, "-c", program, "log", "verify", "s3://bucket"]) as process:
        try:
            wait_until(lambda: server.requests, timeout=60, what="the request")
            process.terminate()
            assert process.wait(25) == 128 + signal.SIGTERM
        finally:
            has_ended.set()


FORKING = """
import os, kstore, obstore
if not os.fork():
    kstore.LogStore.open("s3://bucket", readonly=True)
os.wait()
"""


def test_child_of_a_program_with_its_own_client_is_refused(server):
    done = subprocess.run([sys.executable, "-c", FORKING], check=True, capture_output=True, text=True, timeout=60)
    assert "ForkedError" in done.stderr


def test_profile_needs_boto3_and_yields_to_keys_in_the_environment(server, monkeypatch, caplog):
    keys = {"access_key_id": "made-up-profile", "secret_access_key": "made-up", "token": None, "expires_at": None}
    monkeypatch.setitem(
        sys.modules, "obstore.auth.boto3", SimpleNamespace(Boto3CredentialProvider=lambda ttl: keys.copy)
    )
    monkeypatch.setenv("AWS_PROFILE", "analyst")
    assert profile_provider() is None
    monkeypatch.setenv("AWS_METADATA_ENDPOINT", f"https://127.0.0.1:{server.server_port}")
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.delenv(name)
    server.status_for = lambda _: 200
    open_store("s3://bucket").write("a", b"1")
    assert "Credential=made-up-profile/" in server.requests[0]["authorization"]
    monkeypatch.setitem(sys.modules, "obstore.auth.boto3", None)
    assert profile_provider() is None
    assert "AWS_PROFILE=analyst is ignored" in caplog.text


def test_patient_swap_recognizes_its_own_write_after_a_lost_response(server, pauses, monkeypatch):
    server.status_for, server.code = lambda _: 412 if pauses else 500, "InternalError"
    store = open_store("s3://bucket", is_patient=True)
    monkeypatch.setattr(store, "read", lambda *_: Stored(b"own", '"2"', 3))
    assert store.swap("a", b"own", None) == '"2"'
    pauses.clear()
    with pytest.raises(SwapConflictError):
        store.swap("a", b"new", None)


def test_close_ends_a_throttled_scan_in_another_thread(server, monkeypatch, caplog):
    server.status_for, server.code = lambda _: 503, "SlowDown"
    monkeypatch.setattr(archives, "list_topic_folders", lambda store: [ArchivedTopic(store, "c", "t", bytes(16))])
    with ThreadPoolExecutor() as pool, archives.ArchiveStore("s3://bucket") as store:
        scan = pool.submit(store.scan, "t")
        wait_until(lambda: "retrying" in caplog.text, timeout=60, what="the pause")
        store.close()
        assert isinstance(scan.exception(30), ClosedError)


def test_authority_in_aws_ca_bundle_is_trusted(server, pki, monkeypatch):
    server.status_for = lambda _: 200
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(StoreError, match="certificate"):
        open_store("s3://bucket").read("a", 0)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(pki.trust))
    assert open_store("s3://bucket").read("a", 0).version == '"1"'


@pytest.mark.parametrize("path", [__file__, f"{__file__}.missing"], ids=["other", "missing"])
def test_unusable_aws_ca_bundle_is_only_a_warning(server, monkeypatch, caplog, path):
    server.status_for = lambda _: 200
    monkeypatch.setenv("AWS_CA_BUNDLE", path)
    assert open_store("s3://bucket").read("a", 0).version == '"1"'
    assert f"AWS_CA_BUNDLE={path} is ignored" in caplog.text
