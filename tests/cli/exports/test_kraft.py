"""Three brokers under a KRaft controller, which learn of each change only after its response."""

from itertools import count

import pytest

from kstore.client.stores.catalog import find_topic
from kstore.client.stores.directory import DirectoryStore
from tests.cli.exports.sites import EXPORT, IMPORT, WITH_ACLS, numbered
from tests.fix_tiered import NEVER_ROLLS_BY_AGE, TIERED
from tests.judge.home import KAFKA_4
from tests.judge.java import wait_until
from tests.judge.kraft import Quorum
from tests.kraft.kraft_brokers import kstore_member, running

pytestmark = [pytest.mark.kafka, pytest.mark.extended, pytest.mark.timeout(300)]

SHARED = WITH_ACLS | {"remote.log.storage.system.enable": "true"}
BROKERS = {
    "remote.log.manager.task.interval.ms": "200",
    "offsets.topic.replication.factor": "3",
    "share.coordinator.state.topic.num.partitions": "2",
    "share.coordinator.state.topic.replication.factor": "3",
}
LARGE = [(number, None, bytes(600_000), []) for number in range(3)]


def test_export_and_import_outlast_the_loss_of_a_broker(stack, site_at, tmp_path, monkeypatch):
    store, numbers = DirectoryStore(str(tmp_path / "store")), count()

    def start():
        directory = tmp_path / f"cluster-{next(numbers)}"
        quorum = stack.enter_context(Quorum(KAFKA_4, directory / "controllers", overrides=SHARED))
        settings = SHARED | BROKERS | {"rsm.config.url": store.address}
        members = stack.enter_context(running(*(kstore_member(directory, id, quorum, settings) for id in (1, 2, 3))))
        (site := site_at(",".join(each.bootstrap for each in members))).run("remote init", store.address)
        return site, [*members, quorum]

    old, servers = start()
    old.create("t", 3, 3, **TIERED | NEVER_ROLLS_BY_AGE | {"segment_bytes": 1 << 20})
    old.create("table", 3, 3, cleanup_policy="compact", min_insync_replicas=2)
    for partition in range(3):
        old.write("table", numbered(4), partition)
        for record in LARGE:
            old.write("t", [record], partition)
    old.commit("g", "t", 1, 3)
    old.commit("workers", "t", 1, 3, is_shared=True)
    old.configure_group("workers", {"share.auto.offset.reset": "earliest"})
    old.run("acls add --user alice --operation Read --topic t --cluster")
    old.run("quotas set --user alice --producer-byte-rate 1MB")
    wait_until(
        lambda: all(find_topic(store, "t").manifest(each).end_offset == 2 for each in range(3)),
        timeout=60,
        what="the uploads",
    )
    servers[0].kill()
    assert "2 topics, 12 records, 2 groups, 2 ACLs, 1 quota" in old.run(EXPORT, "--records=table").out
    for server in servers:
        server.kill()

    new, servers = start()

    def lose_broker(step):
        """A restore needs all replicas, but the later steps do not."""
        if step.startswith(("restoring", "replaying")):
            servers[0].kill()
        if step.startswith("restoring"):
            servers[0].start()

    monkeypatch.setattr("kstore.cli.exports.execution.say", lose_broker)
    assert "t: 3 offsets lost" in new.run(IMPORT, f"--store={store.address}").out
    assert not servers[0].is_running
    assert all((new.read("t", each), new.read("table", each)) == (LARGE[:2], numbered(4)) for each in range(3))
    assert new.offsets("g", "t") == new.offsets("workers", "t") == [1, 2, 0]
    assert new.settings("table")["cleanup.policy"] == "compact"
