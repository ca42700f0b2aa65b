"""A broker that KRaft controllers elect after a power cut first completes its log (rule compare-before-leading)."""

import shutil
import signal

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec

import kstore
from kstore.errors import NotLeaderOrFollowerError
from kstore.protocol.messages.delete_records import DeleteRecordsRequest
from tests.fix_broker import Client, batch, produce_request
from tests.kraft.kraft_brokers import admin_of, errors_of, kstore_member, running
from tests.zk.zk_brokers import Ledger, create_topic, wait_for_isr, wait_for_leader

pytestmark = [pytest.mark.kafka, pytest.mark.extended]

SETTINGS = {"kstore.durable": "true", "replica.high.watermark.checkpoint.interval.ms": "100"}


class Story:
    """Broker 1 is the last leader of the topic `t`, and returns from a power cut with an older snapshot."""

    def __init__(self, members):
        self.members = members
        self.restored, self.other, self.absent = members
        self.acknowledged = {}
        self._snapshot = self.restored.log_directory.with_name("snapshot")
        create_topic(members, "t", [[1, 2, 3]], min_insync_replicas="2")
        wait_for_isr(members, "t", {1, 2, 3})

    def write(self, count, size=100):
        ledger = Ledger([each for each in self.members if each.is_running], "t", **{"enable.idempotence": True})
        ledger.produce(count, size=size)
        ledger.flush()
        assert len(ledger.acknowledged) == count, ledger.failed
        self.acknowledged |= ledger.acknowledged

    def take_snapshot(self):
        self.restored.signal(signal.SIGSTOP)
        shutil.copytree(self.restored.log_directory, self._snapshot)
        self.restored.signal(signal.SIGCONT)

    def cut_power_and_restore(self):
        """The controller fences the brokers in this order, so brokers 1 and 2 stay eligible."""
        for member, isr in ((self.absent, {1, 2}), (self.other, {1})):
            member.kill()
            wait_for_isr([self.restored], "t", isr)
        self.restored.kill()
        for member in self.members:
            member.reboot()
        shutil.rmtree(self.restored.log_directory)
        self._snapshot.rename(self.restored.log_directory)

    def expect_refusals(self):
        wait_for_leader([self.restored], "t", 1)
        with Client(self.restored.port) as client:
            (topic,) = client.ask(produce_request({("t", 0): batch(b"early")}, acks=1), 9).responses
        assert topic.partition_responses[0].error_code == NotLeaderOrFollowerError.code

    def expect_all_records(self, first_offset=0):
        wait_for_isr([self.restored, self.other], "t", {1, 2})
        self.write(5)
        wanted = {offset: value for offset, value in self.acknowledged.items() if offset >= first_offset}
        with kstore.Log.open(self.restored.partition_directory("t"), readonly=True) as log:
            assert {record.offset: record.value for record in log.read(first_offset)} == wanted
        asked = {TopicPartition("t", 0): OffsetSpec.earliest()}
        admin = admin_of(self.restored)
        assert [each.result(60).offset for each in admin.list_offsets(asked).values()] == [first_offset]


@pytest.fixture
def story(start_quorum, tmp_path):
    quorum = start_quorum(overrides={"min.insync.replicas": "2"})
    with running(*(kstore_member(tmp_path, number, quorum, SETTINGS) for number in (1, 2, 3))) as members:
        yield Story(members)


def test_elected_snapshot_copies_the_records_that_it_lacks(story):
    story.write(10)
    story.take_snapshot()
    story.write(30, size=100_000)  # They need several fetches.
    story.cut_power_and_restore()
    story.restored.start(90)
    story.expect_refusals()
    story.restored.kill()  # The next process has the same boot id, and still has to compare.
    story.restored.start(90)
    story.expect_refusals()
    story.other.start(90)
    story.expect_all_records()
    assert errors_of(story.restored, story.other) == []


def test_elected_snapshot_that_ends_below_the_start_of_the_others_begins_again(story):
    story.write(10)
    story.take_snapshot()
    story.write(20)
    wanted = DeleteRecordsRequest.DeleteRecordsPartition(partition_index=0, offset=20)
    topic = DeleteRecordsRequest.DeleteRecordsTopic(name="t", partitions=[wanted])
    with Client(story.restored.port) as client:
        (result,) = client.ask(DeleteRecordsRequest(topics=[topic], timeout_ms=30_000), 2).topics
    assert result.partitions[0].low_watermark == 20
    story.cut_power_and_restore()
    story.restored.start(90)
    story.expect_refusals()
    story.other.start(90)
    story.expect_all_records(first_offset=20)
