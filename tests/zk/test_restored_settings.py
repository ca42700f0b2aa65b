"""`kstore cluster after-restore` compares the settings of topics with their archives."""

import pytest
from kazoo.client import KazooClient

from kstore.cli.main import main
from kstore.cluster.zk import znodes
from tests.chaos.cluster import eventually
from tests.fix_tiered import TIERED
from tests.judge.tiered_kafka import kstore_settings
from tests.sim.tiered.plan import OFF
from tests.zk.zk_brokers import bootstrap, create_topic, kstore_member

pytestmark = [pytest.mark.kafka, pytest.mark.extended]


def test_older_off_is_removed_and_older_retention_is_named(zookeeper_of_its_own, tmp_path, capsys):
    store, config = tmp_path / "store", tmp_path / "server.properties"
    settings = kstore_settings(store) | {"broker.id": "1", "zookeeper.connect": zookeeper_of_its_own.connect}
    config.write_text(
        "log.dirs=data\nlog.retention.hours=168\n" + "".join(f"{key}={value}\n" for key, value in settings.items())
    )
    after_restore = ["cluster", "after-restore", "--server-config", str(config)]
    with kstore_member(tmp_path, 1, zookeeper_of_its_own, kstore_settings(store)) as member:
        assert main(["remote", "init", store.as_uri(), "-b", bootstrap([member])]) == 0
        create_topic([member], "orders", [[1]], **TIERED)
        eventually(lambda: list(store.glob("*/orders.*/0/manifest")), wanted=bool)
        member.stop()
    assert (main(after_restore), "orders" in capsys.readouterr().err) == (0, False)

    client, path = KazooClient(zookeeper_of_its_own.connect), f"{znodes.CONFIG_TOPICS}/orders"
    client.start(30)
    try:
        client.set(path, znodes.config_json(OFF))
        assert main(after_restore) == 0
        assert znodes.parse_config(path, client.get(path)[0]) == {"remote.storage.enable": "false"}
    finally:
        client.stop()
        client.close()
    assert "topics alter orders -c remote.storage.enable=true -c retention.ms=-1`" in capsys.readouterr().err

    store.rename(tmp_path / "away")
    assert (main(after_restore), "were not compared" in capsys.readouterr().err) == (0, True)
