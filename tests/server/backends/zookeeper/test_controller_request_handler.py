"""Commands of the controller: stale ones are refused, the others make this broker leader or follower."""

from types import SimpleNamespace
from typing import Any

import pytest

from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.errors import (
    InvalidTopicError,
    NotLeaderOrFollowerError,
    StaleBrokerEpochError,
    StaleControllerEpochError,
    UnknownTopicOrPartitionError,
)
from kstore.model import ZERO_UUID, TopicPartition
from kstore.protocol.messages.update_metadata import UpdateMetadataRequest
from kstore.replica.manager import ReplicaManager
from kstore.server.backends.zookeeper.controller_request_handler import ControllerRequestHandler

KEY = TopicPartition("orders", 0)
ID, OTHER_ID = bytes(15) + b"\x07", bytes(15) + b"\x08"


class Scene:
    """Broker 3 with broker epoch 10. `held` is its replica of orders-0, if it has one."""

    def __init__(self, held: Any = None) -> None:
        self.stopped: list[TopicPartition] = []
        self.delivered: list[object] = []
        self.member: Any = SimpleNamespace(
            image=ClusterImage(),
            broker_epoch=10,
            is_registered=True,
            is_confirmed=False,
            on_controller_changed=lambda controller_id: None,
        )
        self.partitions = {} if held is None else {KEY: held}
        replicas = SimpleNamespace(partitions=self.partitions, alive=set(), stop=self.stop)
        effects = SimpleNamespace(deliver=self.delivered.append)
        context: Any = SimpleNamespace(node_id=3, replicas=replicas, effects=effects)
        self.commands = ControllerRequestHandler(context, self.member)

    def stop(self, key: TopicPartition) -> tuple[str, ...]:
        self.stopped.append(key)
        return ("resigned",)


def replica(leader_epoch: int) -> Any:
    return SimpleNamespace(leader_epoch=leader_epoch, log=SimpleNamespace(topic_id=ID))


def request(controller_epoch: int, broker_epoch: int) -> Any:
    return SimpleNamespace(controller_id=2, controller_epoch=controller_epoch, broker_epoch=broker_epoch)


def test_only_a_request_for_the_current_registration_confirms_it() -> None:
    scene = Scene()
    scene.commands.confirm_registration(request(5, 9))
    assert not scene.member.is_confirmed
    scene.member.is_registered = False
    scene.commands.confirm_registration(request(5, 10))
    assert not scene.member.is_confirmed
    scene.member.is_registered = True
    scene.commands.confirm_registration(request(5, 10))
    assert scene.member.is_confirmed


def test_requests_of_an_earlier_controller_or_for_another_registration_are_refused() -> None:
    """The controller epoch and the broker epoch of each request are checked (rule stale-requests)."""
    commands = Scene().commands
    commands.check_sender(request(5, 10))
    with pytest.raises(StaleControllerEpochError):
        commands.check_sender(request(4, 10))
    with pytest.raises(StaleBrokerEpochError):
        commands.check_sender(request(5, 9))
    # Kafka accepts a later broker epoch, although it may be that of another broker (ZkBrokerEpochManager).
    with pytest.raises(StaleBrokerEpochError):
        commands.check_sender(request(9, 11))
    commands.check_sender(request(5, -1))


@pytest.mark.parametrize("epoch", [2, 3])
def test_lower_and_equal_leader_epochs_are_refused(epoch: int) -> None:
    """Requests may arrive in another order than they were sent (rule stale-requests)."""
    commands = Scene(replica(leader_epoch=3)).commands
    assert commands.apply_leader_and_isr(KEY, ID, SimpleNamespace(leader_epoch=epoch)) == StaleControllerEpochError.code


@pytest.mark.parametrize(
    "key", [TopicPartition("../elsewhere", 0), TopicPartition("x" * 250, 0), TopicPartition("orders", -1)]
)
def test_invalid_partition_names_create_no_directory(key: TopicPartition) -> None:
    """Any client that reaches the listener could create directories outside the log directory otherwise."""
    with pytest.raises(InvalidTopicError):
        Scene().commands.apply_leader_and_isr(key, bytes(16), SimpleNamespace(leader_epoch=0))


@pytest.mark.parametrize(
    ("replicas", "epoch", "topic_id", "is_stopped"),
    [
        ([1, 2], 4, ID, True),
        ([1, 2], 3, ID, False),
        ([1, 2, 3], 4, ID, False),
        ([1, 2], 4, ZERO_UUID, True),
        ([1, 2, 3], 0, OTHER_ID, True),
    ],
    ids=["removed", "old epoch", "still a replica", "no topic id", "another topic"],
)
def test_update_metadata_stops_a_replica_that_was_removed(
    replicas: list[int], epoch: int, topic_id: bytes, is_stopped: bool
) -> None:
    """If the broker's session had expired, it got no StopReplica, and would go on as the leader."""
    scene = Scene(replica(leader_epoch=3))
    state = UpdateMetadataRequest.UpdateMetadataPartitionState(
        topic_name="orders", partition_index=0, leader=1, leader_epoch=epoch, isr=replicas, replicas=replicas
    )
    topic = UpdateMetadataRequest.UpdateMetadataTopicState(
        topic_name="orders", topic_id=topic_id, partition_states=[state]
    )
    scene.commands.apply_update_metadata(UpdateMetadataRequest(controller_id=-1, topic_states=[topic], live_brokers=[]))
    assert scene.stopped == [KEY] * is_stopped
    assert scene.delivered == [("resigned",)] * is_stopped
    # A delayed LeaderAndIsr does not bring the replica back.
    scene.partitions.clear()
    if is_stopped and topic_id == ID:
        late = SimpleNamespace(leader_epoch=epoch - 1)
        assert scene.commands.apply_leader_and_isr(KEY, ID, late) == StaleControllerEpochError.code


def test_update_metadata_tells_which_brokers_have_failed() -> None:
    scene = Scene()
    failed: list[set[int]] = []
    scene.commands.on_brokers_failed = lambda broker_ids: failed.append(set(broker_ids))
    for alive in ([1, 2, 3], [1, 2, 3], [3], [1, 3]):
        brokers = [UpdateMetadataRequest.UpdateMetadataBroker(id=broker_id, endpoints=[]) for broker_id in alive]
        scene.commands.apply_update_metadata(
            UpdateMetadataRequest(controller_id=-1, topic_states=[], live_brokers=brokers)
        )
    assert failed == [{1, 2}]


def test_restarted_broker_counts_as_failed_when_it_loses_its_last_leadership() -> None:
    """Otherwise transaction markers would wait for a timeout on the connection to its earlier process."""
    scene = Scene()
    failed: list[int] = []
    scene.commands.on_brokers_failed = failed.extend
    brokers = [UpdateMetadataRequest.UpdateMetadataBroker(id=broker_id, endpoints=[]) for broker_id in (1, 2, 3)]
    for epoch, (leaders, expected) in enumerate([((2, 2), []), ((3, 2), []), ((3, 3), [2]), ((3, 3), [2])]):
        states = [
            UpdateMetadataRequest.UpdateMetadataPartitionState(
                partition_index=index, leader=leader, leader_epoch=epoch, zk_version=epoch, replicas=[2, 3]
            )
            for index, leader in enumerate(leaders)
        ]
        topic = UpdateMetadataRequest.UpdateMetadataTopicState(topic_name="t", partition_states=states)
        scene.commands.apply_update_metadata(
            UpdateMetadataRequest(controller_id=-1, topic_states=[topic], live_brokers=brokers)
        )
        assert failed == expected


def test_partitions_of_other_brokers_get_not_leader_or_follower() -> None:
    """As in Kafka, UNKNOWN_TOPIC_OR_PARTITION means that the partition does not exist."""
    scene = Scene()
    partition = PartitionImage((1, 2), (1, 2), 1, 4, 0)
    scene.member.image = ClusterImage(topics={"orders": TopicImage("orders", ID, {0: partition})})
    replicas = ReplicaManager(SimpleNamespace(), broker_id=3)  # type: ignore[arg-type]
    replicas.is_elsewhere = lambda topic, index: scene.member.image.has_partition(TopicPartition(topic, index))
    with pytest.raises(NotLeaderOrFollowerError, match="orders-0"):
        replicas.get("orders", 0)
    for topic, index in (("orders", 1), ("none", 0)):
        with pytest.raises(UnknownTopicOrPartitionError):
            replicas.get(topic, index)
