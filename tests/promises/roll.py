"""`make roll-test FROM=CHECKOUT`: a cluster under load goes from an earlier release to this code, back, and on again.

The name of the file keeps pytest from collecting it with the other tests, because it needs a built checkout.
"""

import os
from itertools import cycle, pairwise
from pathlib import Path

import pytest

import kstore
from kstore.cli.main import main
from kstore.server.config.authorizer_config import ZOOKEEPER_AUTHORIZER
from tests.chaos import tiered
from tests.chaos.cluster import KSTORE, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.share_story import WITH_ZOOKEEPER, ShareStory
from tests.chaos.story import Story, counted, full_load, transactional_load
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.judge.home import REPOSITORY
from tests.judge.secured_listeners import USER, Pki, jaas
from tests.promises.surface import run
from tests.sim.tiered.plan import NOT_YET, OFF, ON

pytestmark = pytest.mark.timeout(900)

# The controllers of Kafka refuse smaller segments.
TIERED = tiered.TOPIC_CONFIGS | {"segment.bytes": str(1 << 20)}


def version_of(checkout):
    return run(checkout, "-c", "import kstore; print(kstore.__version__)").strip()


def install(cluster, broker, checkout):
    broker.server = cluster.new_server(broker, KSTORE)
    broker.server.environment = {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}


def assert_runs_code_of(broker, checkout):
    assert f"{checkout}/kstore/_native/" in Path(f"/proc/{broker.server.pid}/maps").read_text()


def secured_cluster(directory, overrides):
    """The brokers use TLS and logins between them, and have an authorizer. The clients stay on PLAINTEXT, because the
    checker reads their EndTxn requests from the network."""
    pki = Pki(directory / "certificates")
    security = {
        "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.brokers.plain.sasl.jaas.config": jaas("PLAIN"),
        "connections.max.reauth.ms": "5000",
        "authorizer.class.name": ZOOKEEPER_AUTHORIZER,
        "super.users": f"User:{USER};User:ANONYMOUS",
    }
    return ZooKeeperCluster(directory, overrides=overrides | security | pki.stores(pki.broker))


@pytest.mark.parametrize(
    ("kind", "overrides"), [(ZooKeeperCluster, WITH_ZOOKEEPER), (secured_cluster, WITH_ZOOKEEPER), (KraftCluster, {})]
)
def test_upgrade_and_rollback_lose_no_record_transaction_or_job(tmp_path, kind, overrides):
    earlier = Path(os.environ["FROM"]).resolve()
    assert version_of(earlier) != kstore.__version__
    cluster = kind(tmp_path, overrides=overrides)
    for broker in cluster.brokers.values():
        install(cluster, broker, earlier)
    with (
        cluster,
        Story(cluster, "orders", load=full_load) as orders,
        Story(cluster, "transactions", load=transactional_load) as transactions,
        ShareStory(cluster, "jobs") as jobs,
    ):
        for running, checkout in pairwise(2 * [earlier, REPOSITORY]):
            for broker in cluster.brokers.values():
                assert_runs_code_of(broker, running)
                cluster.stop(broker.id)
                install(cluster, broker, checkout)
                cluster.bring_up(broker.id)
                cluster.wait_until_in_sync(120)
                for story, count in ((orders, 500), (transactions, 10), (jobs, 100)):
                    story.wait_for_progress(count, timeout=90)
    print(f"\n{orders.report}\n{transactions.report}\n{counted(jobs.counts)}")


def alter(cluster, topic, settings):
    """Brokers refuse to turn tiering on until the archives are closed."""
    words = ["topics", "alter", topic, "-b", cluster.bootstrap, *(f"-c{key}={text}" for key, text in settings.items())]
    eventually(lambda: main(words) == 0, wanted=bool, what=f"{topic} has {settings}")


@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster])
def test_tiered_topics_need_no_person_during_upgrade_and_rollback(tmp_path, kind):
    earlier, store = Path(os.environ["FROM"]).resolve(), tiered.store_in(tmp_path)
    cluster = kind(tmp_path, overrides=tiered.broker_settings(tmp_path))
    for broker in cluster.brokers.values():
        install(cluster, broker, earlier)
    unreleased, switches = TIERED | {"local.retention.bytes": "-2"}, cycle([ON, OFF])
    with cluster:
        tiered.initialize_store(cluster)
        with (
            Story(cluster, "orders", configs=TIERED) as orders,
            Story(cluster, "transactions", load=transactional_load, configs=TIERED) as transactions,
            Story(cluster, "switched", configs=unreleased | NOT_YET, begin=10) as switched,
            Story(cluster, "cut", configs=unreleased) as cut,
        ):
            # The leader cuts this archive when it finds that the object is missing.
            eventually(lambda: sorted(store.glob("*/cut.*/0/0*-" + "?" * 16)), wanted=bool, what="an upload")[
                0
            ].unlink()
            for running, checkout in pairwise(2 * [earlier, REPOSITORY]):
                for broker in cluster.brokers.values():
                    assert_runs_code_of(broker, running)
                    cluster.stop(broker.id)
                    alter(cluster, "switched", next(switches))
                    install(cluster, broker, checkout)
                    cluster.bring_up(broker.id)
                    cluster.wait_until_in_sync(120)
                    for story, count in ((orders, 200), (transactions, 10), (switched, 50), (cut, 50)):
                        story.wait_for_progress(count, timeout=90)
                alter(cluster, "cut", TIERED)
        for topic in ("orders", "transactions", "cut"):
            assert tiered.wait_until_archived(cluster, topic)
        assert main(["log", "verify", store.as_uri()]) == 0
    print(f"\n{orders.report}\n{transactions.report}\n{switched.report}\n{cut.report}")
