"""The life of a tiered topic under a controller of Kafka, which the simulator does not have."""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import NewTopic

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.problems import read_problems
from kstore.cli.main import main
from kstore.client.stores.directory import DirectoryStore
from kstore.client.stores.initializing import initialize
from kstore.cluster.tiered import KAFKAS_TOPIC
from tests.fix_tiered import TIERED
from tests.judge.java import wait_until
from tests.judge.tools import KafkaTools, config_command
from tests.kraft.kraft_brokers import StartQuorum, admin_of, errors_of, kstore_member, running, set_topic_config
from tests.zk.zk_brokers import Ledger, Member, consumed, create_topic, wait_for_isr, wait_for_leader

pytestmark = [pytest.mark.kafka, pytest.mark.extended]

ENABLED = {"remote.log.storage.system.enable": "true"}
QUICK = {"remote.log.manager.task.interval.ms": "200", "rsm.config.delete.delay.ms": "0"}


def write_until_released(ledger: Ledger, *replicas: Member) -> None:
    """Fills more than two segments, and waits until the first of these records is only in the archive."""
    offset = len(ledger.acknowledged)
    ledger.produce(30, size=100_000)
    ledger.flush()

    def is_released() -> bool:
        return all(int(path.stem) > offset for each in replicas for path in each.partition_directory("t").glob("*.log"))

    wait_until(is_released, timeout=60, what=f"the release of offset {offset}")


def test_archive_outlasts_its_leader_and_ends_with_its_topic(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum, store = start_quorum(overrides=ENABLED), DirectoryStore(str(tmp_path / "store"))
    initialize(store, quorum.cluster_id)
    settings = ENABLED | QUICK | {"rsm.config.url": store.address}
    with running(*(kstore_member(tmp_path, number, quorum, settings) for number in (1, 2, 3))) as members:
        first, second, third = members
        create_topic(members, "t", [[1, 2]], **TIERED | {"segment_bytes": str(1 << 20)})
        wait_for_isr(members, "t", {1, 2})
        ledger = Ledger(members, "t", **{"enable.idempotence": True})
        write_until_released(ledger, first, second)

        admin = admin_of(third)
        marked = NewTopic(KAFKAS_TOPIC, 1, config={"remote.storage.enable": "false"})
        for others in ([], [NewTopic("other", 1, replica_assignment=[[3]])]):
            results = admin.create_topics([marked, *others])
            assert "Apache Kafka" in str(results[KAFKAS_TOPIC].exception(30))
            assert not any(results[each.topic].exception(30) for each in others)
        create_topic(members, KAFKAS_TOPIC, [[3]])

        first.kill()
        wait_for_leader([third], "t", 2)
        write_until_released(ledger, second)
        assert not ledger.failed
        assert consumed([third], "t", len(ledger.acknowledged)) == ledger.acknowledged

        quorum.kill()  # The check of a change has to wait for the next controller.
        with ThreadPoolExecutor() as pool:
            change = pool.submit(set_topic_config, third, "t", "remote.storage.enable", "false")
            quorum.start()
        with pytest.raises(KafkaException, match="turning it off deletes the archived records"):
            change.result()

        (archive,) = (tmp_path / "store" / quorum.cluster_id).glob("t.*")
        second.stop()  # No replica is left to learn of the deletion.
        admin = admin_of(third)
        admin.delete_topics(["t"])["t"].result(30)
        wait_until(lambda: not archive.exists(), timeout=60, what="the removal of the archive")
        assert errors_of(*members) == []


def test_switches_while_the_only_replica_is_down_need_no_person(start_quorum: StartQuorum, tmp_path: Path) -> None:
    quorum, store = start_quorum(overrides=ENABLED), DirectoryStore(str(tmp_path / "store"))
    initialize(store, quorum.cluster_id)
    settings = ENABLED | QUICK | {"rsm.config.url": store.address}
    with running(*(kstore_member(tmp_path, number, quorum, settings) for number in (1, 2))) as members:
        replica, other = members

        def switch(is_on: bool) -> None:
            replica.stop()
            wait_for_leader([other], "t", -1)
            set_topic_config(other, "t", "remote.storage.enable", str(is_on).lower())
            wait_until(lambda: list(tmp_path.glob("store/*/t.*/0/manifest")), timeout=60, what="the manifest")
            replica.start()

        off = {"remote_storage_enable": "false", "segment_bytes": str(1 << 20)}
        create_topic(members, "t", [[1]], **TIERED | off)
        ledger, admin = Ledger(members, "t"), admin_of(other)
        ledger.produce(10)
        ledger.flush()
        (deletion,) = admin.delete_records([TopicPartition("t", 0, 5)]).values()
        deletion.result(30)
        switch(is_on=True)
        write_until_released(ledger, replica)
        set_topic_config(other, "t", "remote.log.delete.on.disable", "true")
        switch(is_on=False)
        wait_until(lambda: not list(tmp_path.glob("store/*/t.*/0/0*")), timeout=60, what="the deletion of the objects")


def test_commands_in_the_alarm_keep_an_archive_whose_restored_settings_say_off(
    start_quorum: StartQuorum, tools_4: KafkaTools, tmp_path: Path
) -> None:
    quorum, store = start_quorum(overrides=ENABLED), DirectoryStore(str(tmp_path / "store"))
    initialize(store, quorum.cluster_id)
    settings = ENABLED | QUICK | {"rsm.config.url": store.address}

    def kafka_configs(words: str) -> None:
        tools_4.run(config_command(tools_4.version), *words.replace("HOST:PORT", quorum.bootstrap).split())

    with running(*(kstore_member(tmp_path, number, quorum, settings) for number in (1, 2))) as members:

        def alarms() -> str:
            with Pool(members[0].bootstrap, 30) as pool:
                return "".join(row["detail"] for row in read_problems(Survey(pool)).rows if row["topic"] == "t")

        create_topic(members, "t", [[1, 2]], **TIERED | {"segment_bytes": str(1 << 20)})
        wait_for_isr(members, "t", {1, 2})
        ledger = Ledger(members, "t", **{"enable.idempotence": True})
        write_until_released(ledger, *members)
        for member in members:
            member.stop()
        off = "remote.storage.enable=false,remote.log.delete.on.disable=true"
        kafka_configs(f"--bootstrap-controller HOST:PORT --alter --topic t --add-config {off}")
        for member in members:
            member.start()

        wait_until(lambda: "To keep it" in alarms(), timeout=60, what="the alarm")
        on_controller, on_broker = re.findall(r"`\S+ (.*?)`", alarms().partition("To keep it")[2])
        kafka_configs(on_controller)
        assert main([*on_broker.split(), "-b", members[0].bootstrap]) == 0
        write_until_released(ledger, *members)
        assert consumed(members, "t", len(ledger.acknowledged)) == ledger.acknowledged
        assert alarms() == ""
