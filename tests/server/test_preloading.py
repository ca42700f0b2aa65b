"""`kstore-server` imports nothing once it has settled."""

import asyncio
import signal
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection

import pytest

from kstore._native.compression_types import GZIP
from kstore.protocol.api_keys import api_name
from kstore.server import preloading
from kstore.server.apis import APIS
from tests.chaos.share_story import WITH_ZOOKEEPER
from tests.fix_broker import Client, batch
from tests.fix_tiered import SEGMENT_BYTES, TIERED
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import free_port, wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kraft import Quorum
from tests.judge.kstore import SETTLED, KstoreServer
from tests.judge.oauth import verdict
from tests.judge.secured_listeners import add_scram_user, alter_broker
from tests.server.access.requests import ask, samples
from tests.server.access.scene import fill, log_in, settings, until_success
from tests.server.first_uses import SETTINGS, use_features

HAS_TIERING = "remote.log.storage.system.enable"
ONE_REPLICA = dict.fromkeys(
    (
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "share.coordinator.state.topic.replication.factor",
        "share.coordinator.state.topic.min.isr",
    ),
    "1",
)


@pytest.fixture(
    params=[
        "standalone",
        *(pytest.param(each, marks=pytest.mark.extended) for each in ("secured", "oauth", "tiered")),
        *(pytest.param(each, marks=[pytest.mark.kafka, pytest.mark.extended]) for each in ("zookeeper", "kraft")),
    ]
)
def server(request, tmp_path):
    """Its output has a line for each module that it loads."""
    server = KstoreServer(tmp_path / "data", overrides=SETTINGS | ONE_REPLICA, environment={"PYTHONVERBOSE": "1"})
    server.metrics_port, server.login_port, server.issuer = free_port(), None, None
    server.options = ["--metrics-port", f"127.0.0.1:{server.metrics_port}"]
    with ExitStack() as stack:
        if request.param == "secured":
            server.login_port = free_port()
            server.overrides |= settings(server.port, server.login_port, ["alice"])
        elif request.param == "oauth":
            server.login_port, server.issuer = free_port(), request.getfixturevalue("kstore_issuer")
            server.overrides |= server.issuer.broker_config() | settings(server.port, server.login_port, ["alice"])
            server.overrides["sasl.enabled.mechanisms"] = "PLAIN,OAUTHBEARER"
        elif request.param == "tiered":
            (tmp_path / "store").mkdir()
            server.overrides |= {
                HAS_TIERING: "true",
                "rsm.config.url": (tmp_path / "store").as_uri(),
                "remote.log.manager.task.interval.ms": "50",
                "log.retention.check.interval.ms": "50",
            }
        elif request.param == "zookeeper":
            zookeeper = stack.enter_context(ZooKeeper(tmp_path / "zookeeper"))
            server.overrides |= WITH_ZOOKEEPER | {"broker.id": "1", "zookeeper.connect": zookeeper.connect}
        elif request.param == "kraft":
            server.overrides |= stack.enter_context(Quorum(KAFKA_4, tmp_path / "controllers")).broker_settings(1)
        yield stack.enter_context(server)


def use_every_api(client):
    requests = samples(fill(client))
    for api in ask(client, "ApiVersions", 0).api_keys:
        if api.api_key in APIS:
            for sample in requests.get(api_name(api.api_key), [{}]):
                ask(client, api_name(api.api_key), api.max_version, **sample)


def use_rare_features(client):
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        client.create_topic(codec, **{"compression.type": codec, "cleanup.policy": "compact", "segment.jitter.ms": "9"})
        records = [{"name": codec, "partition_data": [{"records": batch(b"value", compression=GZIP)}]}]
        until_success(client, "Produce", 9, acks=1, topic_data=records)
    member = {"member_id": "member", "rebalance_timeout_ms": 1000, "topic_partitions": []}
    ask(client, "ConsumerGroupHeartbeat", 1, group_id="new", subscribed_topic_regex="ord.*", **member)
    ask(client, "ShareGroupHeartbeat", 1, group_id="queue", subscribed_topic_names=["orders"], **member)
    assert not alter_broker(client, "", {"log.cleaner.min.cleanable.ratio": 0.25})
    ask(client, "CreateTopics", 7, topics=[{"name": "typo", "configs": [{"name": "retension.ms", "value": "1"}]}])
    add_scram_user(client)


def use_archive(server, client):
    client.create_topic("old", **TIERED)
    records = [{"name": "old", "partition_data": [{"records": batch(bytes(SEGMENT_BYTES // 2))}]}]
    for _ in range(3):
        until_success(client, "Produce", 9, acks=1, topic_data=records)
    first = server.partition_directory("old") / f"{0:020}.log"
    wait_until(lambda: not first.exists(), timeout=60, what="the first segment is only in the store")
    wait_until(lambda: client.fetch("old", 0).records, timeout=60, what="the archive is read")
    ask(client, "DeleteTopics", 5, topic_names=["old"], timeout_ms=60_000)


def use_tokens(port, issuer):
    assert verdict(port, issuer.token("alice")) == "accepted"
    for token in (issuer.token("alice", lifetime_s=-3600), issuer.token("alice", aud="other"), "not.a.token"):
        assert verdict(port, token) == "refused"
    issuer.rotate_key()
    wait_until(lambda: verdict(port, issuer.token("alice")) == "accepted", timeout=60, what="the new key")


def test_no_api_or_codec_causes_a_late_import(server):
    server.wait_until_settled()
    server.signal(signal.SIGUSR1)
    use_features(server.bootstrap, "features")
    with Client(server.port) as client:
        use_every_api(client)
        use_rare_features(client)
        if HAS_TIERING in server.overrides:
            use_archive(server, client)
    if server.login_port:
        with log_in(server.login_port, "alice") as client:
            assert client.produce("orders", batch(b"denied")).error_code
    if server.issuer:
        use_tokens(server.login_port, server.issuer)
    with closing(HTTPConnection("127.0.0.1", server.metrics_port, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        assert b"kafka_server" in connection.getresponse().read()
    early, late = server.log_text().split(SETTLED)
    assert "import 'zstandard'" in early.split("ready version")[1]
    assert [line.split()[1] for line in late.splitlines() if line.startswith("import ")] == []


def test_features_work_while_the_modules_are_being_loaded(tmp_path):
    with KstoreServer(tmp_path / "data", overrides=SETTINGS, environment={"PYTHONVERBOSE": "1"}) as server:
        first = "import 'kstore.server.handlers.produce'"
        wait_until(lambda: first in server.log_text(), timeout=60, what="the loading begins", interval=0.005)
        use_features(server.bootstrap, "features")
        server.wait_until_settled()
        assert "level=ERROR" not in server.log_text()


@pytest.mark.extended
def test_import_that_hangs_does_not_prevent_a_clean_stop(tmp_path):
    (tmp_path / "re2.py").write_text("import threading; print('hanging', flush=True); threading.Event().wait()")
    with KstoreServer(tmp_path / "data", environment={"PYTHONPATH": f"{tmp_path}:{REPOSITORY}"}) as server:
        wait_until(lambda: "hanging" in server.log_text(), timeout=60, what="the import hangs")
        assert server.end(signal.SIGTERM, 60) == 0


def test_module_that_cannot_be_loaded_is_reported_once(broker, monkeypatch, caplog):
    monkeypatch.setattr(preloading, "DELAY_S", 0)
    # Other tests in this process read annotations.
    monkeypatch.setattr(preloading.AnnotationDropper, "visit_new_modules", lambda dropper: None)
    monkeypatch.setattr(preloading, "FOR_ALL", ("first_missing", "second_missing"))
    broker.run(lambda app: preloading.preload(app.context, asyncio.Event()))
    assert caplog.text.count("first_missing") == 1
    assert "second_missing" not in caplog.text


def test_stopping_broker_loads_nothing(broker, monkeypatch):
    monkeypatch.setattr(preloading, "DELAY_S", 3600)
    monkeypatch.setattr(preloading, "FOR_ALL", ("tabnanny",))
    stopping = asyncio.Event()
    stopping.set()
    broker.run(lambda app: preloading.preload(app.context, stopping))
    assert "tabnanny" not in sys.modules
