"""Real clients with the consumer protocol (KIP-848) share partitions and read every record."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient

from tests.judge.consumer_processes import PARTITIONS, PATIENT_HEARTBEATS, Members

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(400)]

# No session ends by itself on a busy machine. The tests end the session of a killed member.
PATIENT = PATIENT_HEARTBEATS | {"group.consumer.session.timeout.ms": 300_000}


def group_type(brokers):
    admin = AdminClient({"bootstrap.servers": brokers.bootstrap_servers})
    (group,) = admin.list_consumer_groups(request_timeout=30).result().valid
    return group.type.name.lower()


@pytest.mark.extended
@pytest.mark.parametrize(
    "clients", [("java", "librdkafka"), pytest.param(("franz-go", "java"), marks=pytest.mark.slow)], ids="+".join
)
@pytest.mark.kstore(config=PATIENT)
def test_members_join_leave_and_are_killed_while_the_coordinator_moves(kstore_cluster, tmp_path, clients):
    cluster = kstore_cluster
    cluster.create_topic("t", partitions=PARTITIONS)
    with closing(Members(cluster.bootstrap_servers, tmp_path)) as members:
        first = [members.start(client) for client in clients]
        members.settle()
        assert group_type(cluster) == "consumer"
        for client, name in zip(clients, first, strict=True):
            joined = members.start(client)
            cluster.faults.move_coordinator("g")
            members.settle()
            # A member that dies before it has confirmed its partitions would keep the group from becoming stable.
            cluster.wait_for_group("g", members=3, timeout_s=60)
            members.kill(joined)
            cluster.faults.move_coordinator("g")
            cluster.time.expire_member("g", joined, timeout_s=60)
            members.settle()
            members.start("librdkafka")
            members.stop(name)
            members.settle()
        cluster.faults.stop_broker(cluster.coordinator("g"))
        members.start("librdkafka")
        members.settle()


@pytest.mark.extended
@pytest.mark.parametrize("client", ["librdkafka", pytest.param("java", marks=pytest.mark.slow)])
def test_application_changes_its_protocol_in_rolling_restarts(new_kstore_broker, tmp_path, client):
    broker = new_kstore_broker(config=PATIENT)
    broker.create_topic("t", partitions=PARTITIONS)
    with closing(Members(broker.bootstrap_servers, tmp_path)) as members:
        running = []
        for _ in range(2):
            # One by one, because librdkafka goes on fetching a partition that is revoked while it looks for its start.
            running.append(members.start(client, "classic"))
            members.settle()
        for protocol in ("consumer", "classic"):
            for _ in range(2):
                members.stop(running.pop(0))
                running.append(members.start(client, protocol))
                members.settle()
            assert group_type(broker) == protocol
        read = [subject for _, event, subject in members.events() if event == "reads"]
        assert len(read) == len(set(read))


@pytest.mark.slow
def test_franz_go_falls_back_to_the_classic_protocol_while_the_new_one_is_off(new_kstore_broker, tmp_path):
    broker = new_kstore_broker(config={"group.coordinator.rebalance.protocols": "classic"})
    broker.create_topic("t", partitions=PARTITIONS)
    with closing(Members(broker.bootstrap_servers, tmp_path)) as members:
        members.start("franz-go")
        members.settle()
        assert group_type(broker) == "classic"


def test_member_with_a_pattern_commits_in_a_transaction(kstore_broker):
    address = {"bootstrap.servers": kstore_broker.bootstrap_servers}
    kstore_broker.fill("orders-1", [b"a", b"b"])
    config = {"group.id": "g", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    with closing(Consumer(address | config | {"enable.auto.commit": False})) as consumer:
        consumer.subscribe(["^orders-.*"])
        assert [each.value() for each in consumer.consume(2, 60)] == [b"a", b"b"]
        producer = Producer(address | {"transactional.id": "copier"})
        producer.init_transactions(60)
        producer.begin_transaction()
        positions = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), 60)
        assert kstore_broker.committed_offsets("g") == {}
        producer.commit_transaction(60)
        assert kstore_broker.committed_offsets("g") == {("orders-1", 0): 2}
        kstore_broker.fill("orders-2", [b"c"])
        assert [each.value() for each in consumer.consume(1, 60)] == [b"c"]
