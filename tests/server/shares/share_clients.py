"""A topic with a share group, and members that send hand-made requests. It works with kstore and with Kafka."""

from itertools import count

from kstore.errors.names import error_name
from tests.fix_broker import LIKE_KAFKA, Client, batch, records_in
from tests.judge.java import wait_until
from tests.server.access.requests import ask, build

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
GROUP_RESOURCE = 32
SMALL = {
    **LIKE_KAFKA,
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
}
_numbers = count()


def wait(condition, what="the broker"):
    wait_until(condition, timeout=60, what=what)


def configure(client, group, configs, *, resource_type=GROUP_RESOURCE):
    """Underscores in the keys stand for dots. Returns the name of the error."""
    listed = [{"name": name.replace("_", "."), "value": str(value)} for name, value in configs.items()]
    resource = {"resource_type": resource_type, "resource_name": group, "configs": listed}
    return error_name(ask(client, "IncrementalAlterConfigs", 1, resources=[resource]).responses[0].error_code)


class Queue:
    """Topic and group have the same name. `port` is that of the partition's leader, `client` talks to the group's
    coordinator."""

    def __init__(self, port, name=None, *, partitions=1, topic=None, topic_id=None, **configs):
        self.name = name or f"queue-{next(_numbers)}"
        self._clients = []
        self.move_to(port)
        assert self.configure(**{"share_auto_offset_reset": "earliest"} | configs) == "NONE"
        self.topic_id = topic_id or self.client.create_topic(self.name, partitions, retention_ms="-1", **topic or {})
        self.subscribe()

    def connect(self, port=None):
        self._clients.append(Client(port or self.port))
        return self._clients[-1]

    def move_to(self, port):
        self.port, self.client = port, self.connect(port)

        def find():
            found = ask(self.client, "FindCoordinator", 3, key=self.name)
            if found.error_code == 0 and found.port != self.client.socket.getpeername()[1]:
                self.client = self.connect(found.port)
            return found.error_code == 0 and error_name(self.describe().error_code) in ("NONE", "GROUP_ID_NOT_FOUND")

        wait(find, "the group coordinator")

    def close(self):
        for client in self._clients:
            client.close()

    def configure(self, **configs):
        return configure(self.client, self.name, configs)

    def heartbeat(self, epoch=0, member_id="m", **fields):
        fields = {"group_id": self.name, "subscribed_topic_names": None if epoch else [self.name]} | fields
        return ask(self.client, "ShareGroupHeartbeat", 1, member_id=member_id, member_epoch=epoch, **fields)

    def subscribe(self):
        """Lets the group create its states. It has no members afterwards."""
        wait(lambda: self.heartbeat().error_code == 0 and self.offsets(), "the states")
        assert self.heartbeat(-1).error_code == 0

    def describe(self):
        return ask(self.client, "ShareGroupDescribe", 1, group_ids=[self.name]).groups[0]

    def offsets(self):
        """Partition -> start offset and lag."""
        asked = [{"group_id": self.name, "topics": None}]
        topics = ask(self.client, "DescribeShareGroupOffsets", 1, groups=asked).groups[0].topics
        return {each.partition_index: (each.start_offset, each.lag) for topic in topics for each in topic.partitions}

    def reset(self, offset, partition=0):
        topics = [{"topic_name": self.name, "partitions": [{"partition_index": partition, "start_offset": offset}]}]
        response = ask(self.client, "AlterShareGroupOffsets", 0, group_id=self.name, topics=topics)
        return error_name(response.error_code or response.responses[0].partitions[0].error_code)

    def delete_offsets(self):
        asked = {"group_id": self.name, "topics": [{"topic_name": self.name}]}
        response = ask(self.client, "DeleteShareGroupOffsets", 0, **asked)
        return error_name(response.error_code or response.responses[0].error_code)

    def delete_group(self):
        return error_name(ask(self.client, "DeleteGroups", 2, groups_names=[self.name]).results[0].error_code)

    def produce(self, *sizes, partition=0, value=b"job", **options):
        """One batch for each size."""
        with Client(self.port) as client:
            for size in sizes:
                assert client.produce(self.name, batch(*[value] * size, **options), partition=partition).error_code == 0

    def member(self, member_id="a", partitions=(0,)):
        return Member(self, member_id, partitions)


class Member:
    """A session with a connection of its own. An acknowledgement is (first offset, last offset, type, ...)."""

    def __init__(self, queue, member_id, partitions):
        self.queue, self.member_id, self.partitions = queue, member_id, partitions
        self.client, self.epoch = queue.connect(), 0

    def send(self, api, *acknowledgements, version=2, **fields):
        batches = [
            {"first_offset": first, "last_offset": last, "acknowledge_types": types}
            for first, last, *types in acknowledgements
        ]
        parts = [{"partition_index": index, "acknowledgement_batches": batches} for index in self.partitions]
        values = {
            "group_id": self.queue.name,
            "member_id": self.member_id,
            "share_session_epoch": self.epoch,
            "topics": [{"topic_id": self.queue.topic_id, "partitions": parts}],
            "min_bytes": 1,
            "max_records": 500,
            "batch_size": 500,
        }
        self.client.send(build(api, version, values | fields), version)

    def receive(self):
        """The ranges as (first offset, last offset, count), or the name of an error."""
        response = self.response = self.client.receive()
        if response.error_code:
            return error_name(response.error_code)
        self.epoch += 1
        parts = self.parts = [part for topic in response.responses for part in topic.partitions]
        for part in parts:
            if code := part.error_code or getattr(part, "acknowledge_error_code", 0):
                return error_name(code)
        ranges = [each for part in parts for each in getattr(part, "acquired_records", ())]
        return [(each.first_offset, each.last_offset, each.delivery_count) for each in ranges]

    @property
    def sent_offsets(self):
        return [record.offset for part in self.parts for record in records_in(part.records)]

    def fetch(self, *acknowledgements, **fields):
        self.send("ShareFetch", *acknowledgements, **fields)
        return self.receive()

    def take(self, **fields):
        """Waits for records."""
        found = []
        wait(lambda: found.append(self.fetch(max_wait_ms=200, **fields)) or (isinstance(found[-1], list) and found[-1]))
        return found[-1]

    def acknowledge(self, *acknowledgements, **fields):
        self.send("ShareAcknowledge", *acknowledgements, **fields)
        return self.receive() or "NONE"

    def leave(self, *acknowledgements):
        return self.acknowledge(*acknowledgements, share_session_epoch=-1)


def letters(client, topic):
    """Key, value and headers of the records of a dead-letter topic."""
    records = client.read(topic)
    return [(each.key, each.value, {name: text.decode() for name, text in each.headers}) for each in records]
