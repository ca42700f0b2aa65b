"""Rule all-have-it between two processes, under any controller."""

from confluent_kafka import Producer

from tests.chaos.cluster import eventually
from tests.zk.zk_brokers import Member, bootstrap, create_topic, wait_for_isr

CLEANER = {"log.cleaner.backoff.ms": "200"}
TOPIC = {"cleanup_policy": "compact", "max_compaction_lag_ms": "200", "delete_retention_ms": "200"}
WARNING = "tombstones and markers are kept for a replica, broker=2"
KEY = b"deleted key"


def has_key(member: Member) -> bool:
    try:
        return any(
            KEY in path.read_bytes()
            for path in member.partition_directory("users").glob("*.log*")
            if path.suffix != ".deleted"
        )
    except FileNotFoundError:
        return has_key(member)


def write(member: Member, value: bytes | None) -> None:
    producer = Producer({"bootstrap.servers": bootstrap([member])})
    producer.produce("users", value, KEY)
    assert producer.flush(40) == 0


def check_tombstone_waits(leader: Member, follower: Member) -> None:
    create_topic([leader], "users", [[1, 2]], **TOPIC)
    wait_for_isr([leader], "users", {1, 2})
    write(leader, b"value")
    follower.stop()
    write(leader, None)
    eventually(lambda: WARNING in leader.log_text(), wanted=bool)
    assert has_key(leader)
    follower.start()
    eventually(lambda: not has_key(leader), wanted=bool, timeout=60)
