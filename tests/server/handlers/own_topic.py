"""A topic of its own on a shared broker, with short calls for Produce and Fetch requests."""

from itertools import count

from kstore.model import TopicPartition
from kstore.server.topic_stats import COUNTERS
from tests.fix_broker import Client, fetch_request, produce_request
from tests.log.build import batches_of

TOPIC_IDS_FROM = 13
LONG_MS = 20_000
numbers = count()


def appended(response):
    """The error code and base offset of each partition in a Produce response."""
    return [(each.error_code, each.base_offset) for topic in response.responses for each in topic.partition_responses]


class RecordingClient(Client):
    """Keeps all frames that it receives."""

    def __init__(self, port, frames):
        super().__init__(port)
        self.frames = frames

    def receive_frame(self):
        self.frames.append(super().receive_frame())
        return self.frames[-1]


class Story:
    """One run of a story. Topics have three partitions."""

    def __init__(self, broker, **configs):
        self.broker = broker
        self.topic = topic = f"story.{next(numbers):04}"
        self.frames = []
        self.clients = []
        # Bytes that differ between two runs.
        self.random = {topic.encode(): b"topic"}
        self.client = self.connect()
        self.topic_id = self.client.create_topic(topic, 3, **configs)
        self.random[self.topic_id] = b"topic id"
        self.frames.clear()

    def connect(self):
        self.clients.append(RecordingClient(self.broker.port, self.frames))
        return self.clients[-1]

    def produce(self, *records, version=9, acks=-1, partitions=(0, 1, 2)):
        """Sends one batch to each of the partitions. Returns the error code and base offset of each."""
        batches = {(self.topic, index): data for index, data in zip(partitions, records, strict=False)}
        return appended(self.client.ask(produce_request(batches, acks=acks), version))

    def fetch_request(self, offsets, *, version=12, **options):
        """`offsets` by partition."""
        name = self.topic_id if version >= TOPIC_IDS_FROM else self.topic
        fields = {"max_wait_ms": 1, "min_bytes": 1, **options}
        return fetch_request({(name, index): offset for index, offset in offsets.items()}, **fields)

    def fetch(self, offsets, *, version=12, **options):
        return self.client.ask(self.fetch_request(offsets, version=version, **options), version)

    def start_fetch(self, client, offsets, *, version=12, **options):
        """Sends a fetch that waits for records."""
        waiting = self.waiting_fetches()
        client.send(self.fetch_request(offsets, version=version, **{"max_wait_ms": LONG_MS, **options}), version)
        self.broker.wait_for(lambda app: len(app.context.effects.fetches) == waiting + 1)

    def waiting_fetches(self):
        return self.broker.call(lambda app: len(app.context.effects.fetches))

    def partition(self, app, index=0):
        return app.context.replicas.partitions[TopicPartition(self.topic, index)]

    def counters(self):
        traffic = self.broker.call(lambda app: app.context.traffic[self.topic])
        return {name: getattr(traffic, name) for name in COUNTERS}

    def stored(self, index=0):
        """The values in the files of a partition."""
        batches = self.broker.call(lambda app: batches_of(self.partition(app, index).log))
        return [record.value for each in batches if not each.is_control for record in each.records()]

    def comparable_frames(self):
        frames = self.frames
        for value, name in self.random.items():
            frames = [data.replace(value, name) for data in frames]
        return frames

    def close(self):
        for client in self.clients:
            client.close()
