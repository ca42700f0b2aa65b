"""The warnings of the broker and the status before a certificate expires."""

import time
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from kstore._native.system_clock import SystemClock
from kstore.clock import ManualClock
from kstore.server.config.server_config import ServerConfig
from kstore.server.expiring_certificates import ExpiringCertificates
from tests.cli.run import Kstore
from tests.fix_broker import StartBroker
from tests.judge.secured_listeners import Pki, alter_broker

LISTENERS = {"node.id": "1", "listeners": "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"}


def test_broker_warns_once_a_day(start_broker: StartBroker, pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
    clock = ManualClock(int(1000 * time.time()))
    broker = start_broker(overrides=LISTENERS | pki.stores(pki.issue("broker", days=15)), clock=clock)
    for hours, warnings in ((0, 0), (25, 1), (23, 1), (1, 2)):
        clock.advance(hours=hours)
        broker.run(lambda app: app.context.certificates.check())
        assert caplog.text.count("certificate 'CN=broker' of listener SSL expires on") == warnings


def test_status_warns_until_the_renewal_and_exits_with_0(
    start_broker: StartBroker, pki: Pki, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    old = Pki(tmp_path / "old", "old", lifetime=timedelta(days=3))
    broker = start_broker(overrides=LISTENERS | old.stores(old.broker))
    status = ("cluster", "status", "--wait", "0", "-b", f"127.0.0.1:{broker.port}")
    for arguments in (status, status[:2] + status[4:]):
        ran = Kstore(capfd)(*arguments)
        assert ran.status == 0
        assert "Certificate expires: broker 1; 'CN=old' of listener SSL expires on" in ran.out
    renewed = {f"listener.name.ssl.{key}": value for key, value in pki.stores(pki.broker).items()}
    assert not alter_broker(broker.connect(), 1, renewed)
    assert "Certificate expires" not in Kstore(capfd)(*status).out


@pytest.mark.parametrize("peer", ["ZooKeeper", "the controllers"])
def test_certificates_of_own_connections_count(pki: Pki, peer: str) -> None:
    stores = pki.stores(pki.issue("broker", days=-1))
    if peer == "ZooKeeper":
        settings = {f"zookeeper.{key}": value for key, value in stores.items()} | {
            "zookeeper.connect": "127.0.0.1:2181",
            "zookeeper.ssl.client.enable": "true",
        }
    else:
        settings = stores | {
            "process.roles": "broker",
            "node.id": "1",
            "controller.quorum.voters": "9@127.0.0.1:9093",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL",
        }
    config = ServerConfig.from_arguments("data", 0, [f"{key}={value}" for key, value in settings.items()])
    context: Any = SimpleNamespace(config=config, clock=SystemClock(), secured_listeners=None)
    (sentence,) = ExpiringCertificates(context).describe().values()
    assert config.uses_tls
    assert sentence.startswith(f"'CN=broker' of the connection to {peer} has expired on")
