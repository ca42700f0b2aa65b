"""Java, librdkafka and franz-go copy records with tokens of oidc-provider. It needs Node.js with npm, and Go."""

import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.fix_broker import StartBroker, batch
from tests.judge.home import REPOSITORY
from tests.judge.java import java_command, wait_until
from tests.judge.oauth import listener_config

pytestmark = [pytest.mark.slow, pytest.mark.kafka]

HERE = Path(__file__).parent
# librdkafka gets a token after 80 % of the lifetime and presents it after 90 %, with timers of one second.
LIFETIME_S = 20


@contextmanager
def running(command: list[str], stdout: int | None = None) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(command, stdout=stdout, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture(scope="module")
def provider(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    directory = str(tmp_path_factory.mktemp("provider"))
    install = ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", directory, "oidc-provider@9.17.0"]
    subprocess.run(install, check=True)
    with running(["node", shutil.copy(HERE / "provider.mjs", directory), str(LIFETIME_S)], subprocess.PIPE) as node:
        assert node.stdout is not None
        yield next(line for line in node.stdout if line.startswith("http://")).strip()


def copier_command(client: str, directory: Path) -> list[str]:
    if client == "java":
        return [*java_command("4.3.0", heap="128m"), str(HERE / "OAuthCopier.java")]
    if client == "librdkafka":
        return [sys.executable, str(HERE / "librdkafka_copier.py")]
    subprocess.run(["go", "build", "-o", directory, "./oauth"], cwd=REPOSITORY / "tests/interop/go", check=True)
    return [str(directory / "oauth")]


@pytest.mark.parametrize("client", ["java", "librdkafka", "franz-go"])
def test_no_record_is_lost_across_two_expiries_and_a_new_key(
    start_broker: StartBroker, provider: str, client: str, tmp_path: Path
) -> None:
    settings = {"jwks.endpoint.url": f"{provider}/jwks", "expected.issuer": provider, "expected.audience": "kafka"}
    listeners = {"listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"}
    broker = start_broker(overrides=listeners | listener_config("SASL_PLAINTEXT", settings))
    logins, admin = broker.app.listeners.authenticator, broker.connect()
    assert logins is not None
    keys = logins.listeners.provider_keys["SASL_PLAINTEXT"]
    first_key_count = len(keys.current)
    for topic in ("input", "output"):
        admin.create_topic(topic)
    sent: list[bytes] = []
    bootstrap = f"127.0.0.1:{broker.app.context.advertised['SASL_PLAINTEXT'].port}"
    with running([*copier_command(client, tmp_path), bootstrap, f"{provider}/token"]) as copier:

        def feed() -> bool:
            assert copier.poll() is None
            sent.append(b"%d" % len(sent))
            assert admin.produce("input", batch(sent[-1])).error_code == 0
            return True

        wait_until(lambda: feed() and bool(admin.values("output")), timeout=120, what="the first copy")
        with closing(HTTPConnection(provider.removeprefix("http://"))) as control:
            control.request("POST", "/rotate")
            assert control.getresponse().status == 200
        end = time.monotonic() + 2 * LIFETIME_S + 1
        wait_until(lambda: feed() and time.monotonic() > end, timeout=120, what="the end of two tokens")
        wait_until(lambda: sent[-1] in admin.values("output"), timeout=60, what="the last copy", interval=0.2)
    assert admin.values("output") == sent
    assert len(keys.current) == first_key_count + 1
    print(client, len(sent), "records,", logins.renewals.total(), "renewals,", logins.expiries.total(), "expiries")
    assert logins.renewals.total() >= 4
    assert not logins.failures + logins.failed_renewals
