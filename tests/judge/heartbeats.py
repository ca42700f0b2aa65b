"""Members of the consumer protocol as plain requests, for Kafka and kstore alike."""

from kstore.errors import CoordinatorLoadInProgressError, CoordinatorNotAvailableError, NotCoordinatorError
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kstore.protocol.messages.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from tests.fix_broker import Client
from tests.judge.java import wait_until

LONG_MS = 600_000
JOIN = {"rebalance_timeout_ms": LONG_MS, "subscribed_topic_names": ["t"], "owned": ()}
SETTINGS = {
    "offsets.topic.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "group.consumer.max.session.timeout.ms": str(LONG_MS),
    "group.consumer.session.timeout.ms": str(LONG_MS),
    "group.coordinator.append.linger.ms": "0",
}
NOT_READY = (CoordinatorLoadInProgressError.code, CoordinatorNotAvailableError.code, NotCoordinatorError.code)


class GroupClient(Client):
    """Partitions are pairs of a topic's name and an index."""

    def wait_for_coordinator(self, group_id="g"):
        def is_loaded():
            self.ask(FindCoordinatorRequest(key=group_id), 3)
            return self.ask(ConsumerGroupDescribeRequest(group_ids=[group_id]), 1).groups[0].error_code not in NOT_READY

        wait_until(is_loaded, timeout=60, what="the coordinator has loaded its groups")
        self.ids = {topic.name: topic.topic_id for topic in self.ask(MetadataRequest(topics=None), 12).topics}
        self.names = {topic_id: name for name, topic_id in self.ids.items()}

    def heartbeat(self, member_id, epoch, *, group_id="g", owned=None, version=1, **fields):
        """The error code, the epoch, and the assignment if the response has one."""
        kind = ConsumerGroupHeartbeatRequest
        if owned is not None:
            owned = [kind.TopicPartitions(topic_id=self.ids[name], partitions=[index]) for name, index in owned]
        request = kind(group_id=group_id, member_id=member_id, member_epoch=epoch, topic_partitions=owned, **fields)
        response = self.ask(request, version)
        return response.error_code, response.member_epoch, response.assignment and self.named(response.assignment)

    def commit(self, group_id, member_id, epoch, partition, version=9, offset=1):
        kind, (name, index) = OffsetCommitRequest, partition
        offsets = [kind.OffsetCommitRequestPartition(partition_index=index, committed_offset=offset)]
        topics = [kind.OffsetCommitRequestTopic(name=name, partitions=offsets)]
        request = kind(group_id=group_id, member_id=member_id, generation_id_or_member_epoch=epoch, topics=topics)
        return self.ask(request, version).topics[0].partitions[0].error_code

    def named(self, assignment):
        topics = assignment.topic_partitions
        return sorted((self.names[topic.topic_id], index) for topic in topics for index in topic.partitions)

    def describe(self, group_id="g"):
        """A plain description. A static member has its instance id in place of a member id."""
        (group,) = self.ask(ConsumerGroupDescribeRequest(group_ids=[group_id]), 1).groups
        members = {
            member.instance_id or member.member_id: {
                "epoch": member.member_epoch,
                "assignment": self.named(member.assignment),
                "target": self.named(member.target_assignment),
                "subscription": (sorted(member.subscribed_topic_names), member.subscribed_topic_regex),
                "about": (member.member_type, member.rack_id, member.client_id, member.client_host),
            }
            for member in group.members
        }
        return {
            "error": group.error_code,
            "state": group.group_state,
            "epochs": (group.group_epoch, group.assignment_epoch),
            "assignor": group.assignor_name,
            "members": members,
        }
