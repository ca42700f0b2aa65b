"""The S3 client with responses that MinIO does not give."""

import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from kstore.client.stores.opening import open_store
from kstore.client.stores.s3 import LARGE_WRITE_BYTES
from kstore.client.stores.store import StoreError, StoreFullError, SwapConflictError
from tests.fix_minio import client_environment, use_environment

CRC = "x-amz-checksum-crc64nvme"


class Handler(BaseHTTPRequestHandler):
    """Like Amazon's, its errors quote the request."""

    def do_PUT(self):
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append(self.headers)
        body = f"<Error><Code>{self.server.code}</Code><Request>{self.headers}</Request></Error>".encode()
        self.send_response(self.server.status_for(self.headers))
        for header in (("content-length", len(body)), ("etag", '"1"')):
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.do_PUT()


@pytest.fixture
def server(pki, monkeypatch):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki.broker)
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket, server.requests = context.wrap_socket(server.socket, server_side=True), []
        server.code = "Refused"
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
    server.status_for = lambda _: status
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
