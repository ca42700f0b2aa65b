"""A real S3 server on loopback, for tests with the markers `minio` and `extended`, and for benchmarks.

    with Minio(directory) as minio:
        address = minio.new_bucket()
        ...  # start brokers with `minio.broker_settings(address)` and `minio.environment`
        minio.stop()
        minio.start()

Every client needs `environment`. Without its keys, the client would ask the metadata service of a cloud.
"""

import os
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Self

import pytest

from tests.judge import home
from tests.judge.java import free_port, wait_until
from tests.judge.secured_listeners import Pki

KEY, SECRET, REGION = "made-up-key", "made-up-secret", "us-east-1"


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

    def start(self) -> None:
        command = [home.minio_program(), "server", "data", "--certs-dir", "certs", f"--address=127.0.0.1:{self.port}"]
        environment = {"HOME": str(self.directory), "MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
        environment |= dict.fromkeys(("MINIO_BROWSER", "MINIO_UPDATE", "MINIO_CALLHOME_ENABLE"), "off")
        with open(self.directory / "minio.log", "ab") as log:
            self.process = subprocess.Popen(command, cwd=self.directory, env=environment, stdout=log, stderr=log)
        try:
            wait_until(self._is_ready, timeout=120, what="MinIO", interval=0.1)
        except BaseException:
            self.stop()
            raise

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, (self.directory / "minio.log").read_text()
        if self.pki is None:
            connection = HTTPConnection("127.0.0.1", self.port, timeout=10)
        else:
            connection = HTTPSConnection("127.0.0.1", self.port, timeout=10, context=self.pki.context())
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", "/minio/health/cluster")
            return connection.getresponse().status == 200
        return False

    def stop(self) -> None:
        """Kills the server."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def new_bucket(self) -> str:
        """Returns the address of an empty store. With a single disk, MinIO takes each directory for a bucket."""
        name = f"bucket-{uuid.uuid4().hex[:12]}"
        (self.directory / "data" / name).mkdir()
        return f"s3://{name}/kstore"

    def broker_settings(self, address: str) -> dict[str, str]:
        store = {"rsm.config.url": address, "rsm.config.endpoint": self.endpoint, "rsm.config.region": REGION}
        return {"remote.log.storage.system.enable": "true", **store}

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self.stop()


@pytest.fixture(scope="session")
def minio_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Minio]:
    with Minio(tmp_path_factory.mktemp("minio"), tls=True) as server:
        yield server


@pytest.fixture
def minio(minio_server: Minio, monkeypatch: pytest.MonkeyPatch) -> Minio:
    """The shared server, which uses TLS. This process and its children have its environment."""
    use_environment(monkeypatch, minio_server.environment)
    return minio_server
