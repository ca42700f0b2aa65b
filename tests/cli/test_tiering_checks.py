"""`kstore topics` before a topic becomes tiered, or stops being so."""

import pytest

from kstore.cli.commands.topics.tiering import store_obstacles
from kstore.cli.inspection.problems import KAFKA, NO_STORE, Problems
from tests.judge.tiered_kafka import kstore_settings
from tests.zk.zk_brokers import create_topic, kstore_member, wait_for_isr

ON = "-c", "remote.storage.enable=true"


@pytest.mark.parametrize(
    ("stores", "unable"),
    [
        (["s3://a", "s3://a/", NO_STORE], []),
        (["s3://a", NO_STORE], [2]),
        (["s3://a", KAFKA], [2]),
        (["s3://a", "s3://b"], [1, 2]),
        ([NO_STORE, KAFKA], [1]),
        ([KAFKA, KAFKA, NO_STORE], []),
        (["s3://a"], []),
    ],
)
def test_replicas_on_brokers_1_and_2_need_the_same_store(stores, unable):
    problems = Problems(
        [],
        versions={broker: KAFKA if each == KAFKA else "0.6.0" for broker, each in enumerate(stores, 1)},
        stores={broker: NO_STORE if each == KAFKA else each for broker, each in enumerate(stores, 1)},
    )
    assert [int(text.split()[1]) for text in store_obstacles(problems, {1, 2})] == unable


@pytest.mark.kafka
@pytest.mark.extended
def test_no_tiered_replica_reaches_a_broker_without_a_store(kstore, empty_zookeeper, tmp_path):
    first = kstore_member(tmp_path, 1, empty_zookeeper, kstore_settings(tmp_path / "store"))
    with first, kstore_member(tmp_path, 2, empty_zookeeper, {}) as second:
        create_topic([first, second], "one", [[1]])
        create_topic([first, second], "both", [[1, 2]])
        wait_for_isr([first], "both", {1, 2})
        assert kstore("topics", "alter", "one", *ON, "-b", first.bootstrap).status == 0
        for words in (("create", "new", *ON), ("alter", "both", *ON), ("alter", "one", "--partitions", "2")):
            ran = kstore("topics", *words, "-b", first.bootstrap)
            assert (ran.status, "broker 2 has no remote storage" in ran.err) == (1, True), ran


def test_number_of_deleted_records_is_shown_before_and_with_the_confirmation(kstore, tiered):
    tiered.create().fill(23).settle().delete_records(3)
    off = "topics", "alter", "t", "-b", f"127.0.0.1:{tiered.broker.port}", "-c", "remote.storage.enable=false"
    for confirmation, status in (((), 1), (("-c", "remote.log.delete.on.disable=true"), 0)):
        ran = kstore(*off, *confirmation)
        assert (ran.status, "deletes 17 records of t" in ran.err) == (status, True), ran
