"""A broker that is restarted after `kill -9` takes its registration over (rule registration-takeover)."""

import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.chaos.cluster import eventually
from tests.fix_broker import Client, batch
from tests.judge.java import JudgeError
from tests.judge.kafka import ZooKeeper
from tests.marks import slow
from tests.zk.admin_requests import json_at, znodes
from tests.zk.zk_brokers import Member, create_topic, kafka_member, kstore_member, wait_for_isr

pytestmark = pytest.mark.kafka

NONE, UNKNOWN_TOPIC = 0, 3
TAKEOVER_S = 3
# Long enough for a busy machine, and still shorter than the session, whose end a broker must not wait for.
BUSY_TAKEOVER_S = 12
DEFAULT_SESSION = {"zookeeper.session.timeout.ms": "18000"}
KSTORE = str(Path(sys.executable).with_name("kstore"))


def is_acknowledged(members: list[Member], topic: str) -> bool:
    """True if one of the brokers takes a record with acks=all. None of them calls the topic unknown."""
    codes = []
    for member in members:
        with suppress(ConnectionError), Client(member.port) as client:
            codes.append(client.produce(topic, batch(b"x")).error_code)
    assert UNKNOWN_TOPIC not in codes
    return NONE in codes


def waited_for_a_core_s(pid: int) -> float:
    """On a busy machine this alone can exceed the limit."""
    statistics = Path(f"/proc/{pid}/schedstat")
    return int(statistics.read_text().split()[1]) / 1e9 if statistics.exists() else 0


@pytest.mark.parametrize(
    ("controller", "limit_s"), [("kstore", BUSY_TAKEOVER_S), slow("kstore", TAKEOVER_S), slow("kafka", TAKEOVER_S)]
)
def test_partitions_work_soon_after_a_kill_and_a_restart(
    empty_zookeeper: ZooKeeper, tmp_path: Path, controller: str, limit_s: int
) -> None:
    own = [kstore_member(tmp_path, number, empty_zookeeper, DEFAULT_SESSION) for number in (1, 2, 3)]
    members: list[Member] = [*own]
    if controller == "kafka":
        members[0] = kafka_member(tmp_path, 1, empty_zookeeper)
    with ExitStack() as stack:
        for member in members:
            stack.callback(member.kill)
            member.start()
        # Broker 1 is the controller.
        for number in (2,) if controller == "kafka" else (2, 1):
            topics = {f"shared-{number}": [number, 3 - number, 3], f"alone-{number}": [number]}
            for topic, replicas in topics.items():
                create_topic(members, topic, [replicas], min_insync_replicas=str(min(2, len(replicas))))
                wait_for_isr(members, topic, set(replicas))
            began = time.monotonic()
            own[number - 1].kill()
            own[number - 1].spawn_only()
            for topic in topics:
                eventually(lambda topic=topic: is_acknowledged(members, topic), wanted=bool)
            elapsed_s = time.monotonic() - began
            print(f"broker {number}: acknowledgements {elapsed_s:.2f} s after the kill")
            assert elapsed_s - waited_for_a_core_s(own[number - 1].pid) < limit_s
            wait_for_isr(members, f"shared-{number}", {1, 2, 3})


def test_broker_with_a_copy_of_the_directory_is_refused(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    second = kstore_member(tmp_path / "second", 1, empty_zookeeper, {"zookeeper.session.timeout.ms": "500"})
    with kstore_member(tmp_path, 1, empty_zookeeper, DEFAULT_SESSION) as first, znodes(empty_zookeeper) as zk:
        shutil.copytree(first.log_directory, second.log_directory)
        before = zk.get("/brokers/ids/1"), zk.get("/controller")
        with pytest.raises(JudgeError, match="two brokers have the id 1"):
            second.start()
        assert (zk.get("/brokers/ids/1"), zk.get("/controller")) == before


def test_broker_whose_directory_was_emptied_waits_for_the_old_session(
    empty_zookeeper: ZooKeeper, tmp_path: Path
) -> None:
    overrides = {"zookeeper.session.timeout.ms": "4000"}
    with kstore_member(tmp_path, 1, empty_zookeeper, overrides) as broker, znodes(empty_zookeeper) as zk:
        before = json_at(zk, "/brokers/ids/1")
        broker.kill()
        subprocess.run("rm -r ./*", shell=True, cwd=broker.log_directory, check=True)
        broker.start()
        assert json_at(zk, "/brokers/ids/1")["kstore_incarnation"] != before["kstore_incarnation"]
        assert "took over" not in broker.log_text()


@pytest.mark.slow
def test_registration_outlasts_the_expiry_of_the_old_session(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    broker, other = (kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2))
    other.overrides["zookeeper.session.timeout.ms"] = "4000"
    with broker, other, znodes(empty_zookeeper) as zk:
        broker.kill()
        other.kill()
        broker.overrides |= DEFAULT_SESSION
        broker.start()
        before = zk.get("/brokers/ids/1"), zk.get("/controller")
        # The longer session of the other broker expires later.
        eventually(lambda: zk.exists("/brokers/ids/2"), wanted=lambda found: found is None)
        assert (zk.get("/brokers/ids/1"), zk.get("/controller")) == before


@contextmanager
def command(*arguments: str) -> Iterator[subprocess.Popen[str]]:
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([KSTORE, *arguments], text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def outlast(members: list[Member], victim: Member, *, restarts: bool) -> None:
    """Kills the leader under a producer and a consumer. A second consumer starts while the partition is offline."""
    where = ("orders", "-b", ",".join(member.bootstrap for member in members))
    with command("produce", *where) as producer, command("consume", *where, "-n", "2") as consumer:
        assert producer.stdin is not None
        assert consumer.stdout is not None
        print("before", file=producer.stdin, flush=True)
        assert consumer.stdout.readline() == "before\n"
        victim.kill()
        print("after", file=producer.stdin, flush=True)
        if restarts:
            victim.start()
        with command("consume", *where, "-n", "2") as late:
            assert late.communicate(timeout=90) == ("before\nafter\n", "")
        assert producer.communicate(timeout=90) == ("", "wrote 2 records to orders\n")
        assert consumer.communicate(timeout=90) == ("after\n", "")


@pytest.mark.slow
def test_commands_outlast_a_restart_of_the_only_broker(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    with kstore_member(tmp_path, 1, empty_zookeeper, DEFAULT_SESSION) as broker:
        create_topic([broker], "orders", [[1]])
        outlast([broker], broker, restarts=True)


@pytest.mark.slow
def test_commands_outlast_the_default_session_timeout(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = (kstore_member(tmp_path, number, empty_zookeeper, DEFAULT_SESSION) for number in (1, 2))
    with one, two:
        create_topic([one], "orders", [[2, 1]])
        began = time.monotonic()
        outlast([one, two], two, restarts=False)
        assert time.monotonic() - began > 10, "the failover has to be longer than the default of --timeout"


@pytest.mark.slow
def test_commands_that_need_the_offsets_of_a_dead_leader_fail(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    overrides = DEFAULT_SESSION | {"offsets.topic.replication.factor": "1", "offsets.topic.num.partitions": "1"}
    one, two = (kstore_member(tmp_path, number, empty_zookeeper, overrides) for number in (1, 2))
    with one, two:
        create_topic([one], "__consumer_offsets", [[1]])
        create_topic([one], "orders", [[2]])
        two.kill()
        for line in ("topics describe orders", "groups reset-offsets billing --topic orders --to end --execute"):
            with command(*line.split(), "-b", one.bootstrap, "--timeout", "2") as process:
                assert process.communicate(timeout=60) == ("", "kstore: no leader has sent the offsets of orders-0\n")
                assert process.returncode == 1
