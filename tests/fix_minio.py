"""Real S3 servers on loopback, for extended tests with the marker `minio` or `seaweedfs`, and for benchmarks.

    with Minio(directory) as minio:
        address = minio.new_bucket()
        ...  # start brokers with `minio.broker_settings(address)` and `minio.environment`
        minio.stop()
        minio.start()

Every client needs `environment`. Without its keys, the client would ask the metadata service of a cloud.
"""

import hmac
import json
import os
import subprocess
import time
import uuid
from collections.abc import Iterator
from contextlib import closing, suppress
from hashlib import sha256
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Self

import pytest

from tests.judge import home
from tests.judge.java import free_port, wait_until
from tests.judge.secured_listeners import Pki

KEY, SECRET, REGION = "made-up-key", "made-up-secret", "us-east-1"
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def client_environment(endpoint: str) -> dict[str, str]:
    return {
        "AWS_ACCESS_KEY_ID": KEY,
        "AWS_SECRET_ACCESS_KEY": SECRET,
        "AWS_REGION": REGION,
        "AWS_ENDPOINT_URL": endpoint,
    }


def use_environment(monkeypatch: pytest.MonkeyPatch, environment: dict[str, str]) -> None:
    """Also hides the developer's own account and proxy."""
    for name in [name for name in os.environ if name.startswith("AWS_") or name.upper().endswith("_PROXY")]:
        monkeypatch.delenv(name)
    for name, value in environment.items():
        monkeypatch.setenv(name, value)


def signed_headers(method: str, host: str, target: str, body: bytes) -> dict[str, str]:
    """Amazon's Signature Version 4."""
    now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), sha256(body).hexdigest()
    headers = {"host": host, "x-amz-content-sha256": digest, "x-amz-date": now}
    (path, _, query), names = target.partition("?"), ";".join(headers)
    request = "\n".join([method, path, query, *map(":".join, headers.items()), "", names, digest])
    scope, key = f"{now[:8]}/{REGION}/s3/aws4_request", f"AWS4{SECRET}".encode()
    for part in (*scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{sha256(request.encode()).hexdigest()}"):
        key = hmac.digest(key, part.encode(), "sha256")
    signature = f"AWS4-HMAC-SHA256 Credential={KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
    return headers | {"authorization": signature}


class Minio:
    """It keeps its port and its objects from one start to the next."""

    def __init__(self, directory: Path, *, tls: bool = False) -> None:
        self.directory = directory
        self.port = free_port()
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        self.environment = client_environment(self.endpoint)
        self.process: subprocess.Popen[bytes] | None = None
        for name in ("data", "certs"):
            (directory / name).mkdir(parents=True, exist_ok=True)
        self.pki = Pki(directory / "pki") if tls else None
        if self.pki is not None:
            key, begin, certificate = self.pki.broker.read_text().partition("-----BEGIN CERTIFICATE")
            (directory / "certs/private.key").write_text(key)
            (directory / "certs/public.crt").write_text(begin + certificate)
            self.environment["SSL_CERT_FILE"] = str(self.pki.trust)

    def _command(self) -> list[str | Path]:
        return [home.minio_program(), "server", "data", "--certs-dir", "certs", f"--address=127.0.0.1:{self.port}"]

    def start(self) -> None:
        command = self._command()
        environment = {"HOME": str(self.directory), "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
        environment |= dict.fromkeys(("MINIO_BROWSER", "MINIO_UPDATE", "MINIO_CALLHOME_ENABLE"), "off")
        with open(self.directory / "server.log", "ab") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env=environment, stdout=log, stderr=log)
        try:
            wait_until(self._is_ready, timeout=120, what=type(self).__name__, interval=0.1)
        except BaseException:
            self.stop()
            raise

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, (self.directory / "server.log").read_text()
        with suppress(OSError, HTTPException):
            return self._probe() == 200
        return False

    def _probe(self) -> int:
        return self.request("GET", "/minio/health/cluster", is_signed=False)

    def request(self, method: str, target: str, body: bytes = b"", *, is_signed: bool = True) -> int:
        """For the calls that obstore lacks. Returns the status."""
        headers = signed_headers(method, f"127.0.0.1:{self.port}", target, body) if is_signed else {}
        if self.pki is None:
            connection = HTTPConnection("127.0.0.1", self.port, timeout=10)
        else:
            connection = HTTPSConnection("127.0.0.1", self.port, timeout=10, context=self.pki.context())
        with closing(connection):
            connection.request(method, target, body, headers)
            return connection.getresponse().status

    def stop(self) -> None:
        """Kills the server."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def new_bucket(self, *, is_versioned: bool = False) -> str:
        """Returns the address of an empty store."""
        name = f"bucket-{uuid.uuid4().hex[:12]}"
        assert self.request("PUT", f"/{name}") == 200
        if is_versioned:
            assert self.request("PUT", f"/{name}?versioning=", VERSIONING) == 200
        return f"s3://{name}/kstore"

    def broker_settings(self, address: str) -> dict[str, str]:
        store = {"rsm.config.url": address, "rsm.config.endpoint": self.endpoint, "rsm.config.region": REGION}
        return {"remote.log.storage.system.enable": "true", **store}

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stop()


class SeaweedFs(Minio):
    """Its master, volume server, filer and S3 gateway run in one process, without TLS."""

    def _command(self) -> list[str | Path]:
        user = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        (self.directory / "s3.json").write_text(json.dumps({"identities": [user]}))
        parts = ("master", "volume", "filer", "s3")
        ports = {f"{part}.port{kind}": free_port() for part in parts for kind in ("", ".grpc")}
        ports |= {"s3.port": self.port, "s3.port.iceberg": 0}
        options = "-dir=data -ip=127.0.0.1 -ip.bind=127.0.0.1 -s3 -s3.config=s3.json -master.telemetry=false"
        options += " -master.peers=none -master.volumeSizeLimitMB=64 -volume.max=1000 -volume.minFreeSpace=0"
        return [
            home.seaweedfs_program(),
            "server",
            *options.split(),
            *(f"-{name}={port}" for name, port in ports.items()),
        ]

    def _probe(self) -> int:
        self.request("PUT", "/probe")
        return self.request("PUT", "/probe/probe", b"1")


@pytest.fixture(scope="session")
def seaweedfs_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SeaweedFs]:
    with SeaweedFs(tmp_path_factory.mktemp("seaweedfs")) as server:
        yield server


@pytest.fixture(scope="session")
def minio_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Minio]:
    with Minio(tmp_path_factory.mktemp("minio"), tls=True) as server:
        yield server


@pytest.fixture
def minio(minio_server: Minio, monkeypatch: pytest.MonkeyPatch) -> Minio:
    """The shared server, which uses TLS. This process and its children have its environment."""
    use_environment(monkeypatch, minio_server.environment)
    return minio_server
