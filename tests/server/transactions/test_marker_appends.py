"""One marker for many partitions of this broker, each with its own outcome."""

from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.writes import Marker, ProducerEpoch
from kstore.errors import NONE, InvalidProducerEpochError, NotLeaderOrFollowerError, UnknownTopicOrPartitionError
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from kstore.server.transactions.marker_appends import MarkerAppends
from tests.fix_broker import UNFLUSHED_TOPIC, batch, produce_request
from tests.server.handlers.test_produce import follower_fetches, with_follower


def test_partition_that_waits_delays_no_other(broker, client):
    topic, reports = "markers.waiting", []
    client.create_topic(topic, 4, **UNFLUSHED_TOPIC)
    # The first append to a log waits for the disk.
    client.ask(produce_request({(topic, index): batch(b"first") for index in range(4)}), 9)
    for index in (1, 2, 3):
        with_follower(broker, topic, partition=index)

    def on_results(marked, errors):
        reports.append(([key.partition for key in marked], {key.partition: type(each) for key, each in errors.items()}))

    def start(app):
        marker, partitions = Marker(ProducerEpoch(7, 0), 0, True), PartitionSet((topic, index) for index in range(5))
        MarkerAppends(app.context, app.context.groups, marker, partitions, on_results).start()

    def resign(app):
        app.context.effects.deliver(app.context.replicas.get(topic, 2).become_follower(leader_id=2, epoch=1))

    broker.call(start)
    assert reports == [([0], {4: UnknownTopicOrPartitionError})]
    broker.call(resign)
    broker.wait_for(lambda _: len(reports) == 2)
    follower_fetches(broker, topic, 2, partition=3)
    broker.wait_for(lambda _: len(reports) == 3)
    follower_fetches(broker, topic, 2, partition=1)
    broker.wait_for(lambda _: len(reports) == 4)
    assert reports[1:] == [([], {2: NotLeaderOrFollowerError}), ([3], {}), ([1], {})]


def test_response_waits_for_all_markers_and_has_one_entry_for_each_producer(broker, client):
    topic = "markers.response"
    client.create_topic(topic, 3, **UNFLUSHED_TOPIC)
    with_follower(broker, topic, partition=1)

    def marker(epoch, *indexes):
        topics = [WriteTxnMarkersRequest.WritableTxnMarkerTopic(name=topic, partition_indexes=list(indexes))]
        return WriteTxnMarkersRequest.WritableTxnMarker(producer_id=7, producer_epoch=epoch, topics=topics)

    client.ask(WriteTxnMarkersRequest(markers=[marker(5, 2)]), 1)
    client.send(WriteTxnMarkersRequest(markers=[marker(5, 1, 0, 1), marker(4, 2)]), 1)
    broker.wait_for(lambda app: len(app.context.effects.produces) == 1)
    follower_fetches(broker, topic, 1, partition=1)
    (result,) = client.receive().markers
    codes = {each.partition_index: each.error_code for each in result.topics[0].partitions}
    assert codes == {0: NONE, 1: NONE, 2: InvalidProducerEpochError.code}
    assert broker.call(lambda app: app.context.replicas.get(topic, 1).log.log_end_offset) == 1
