import pytest
from kafka.protocol.broker_version_data import BROKER_API_VERSIONS

from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.testing.releases import RELEASES
from tests.testing.helpers import RawClient, member, new_producer, send, values


def advertised(broker):
    with RawClient(broker.bootstrap_servers) as client:
        return {
            each.api_key: (each.min_version, each.max_version) for each in client.call(ApiVersionsRequest(), 0).api_keys
        }


def test_newest_release_has_the_highest_versions_of_kstore(kstore_broker, new_kstore_broker):
    own, newest = advertised(kstore_broker), advertised(new_kstore_broker(as_version="{}.{}".format(*RELEASES[-1])))
    assert {key: each[1] for key, each in newest.items()} == {key: each[1] for key, each in own.items()}


@pytest.mark.parametrize("release", RELEASES[:-1], ids=str)
def test_versions_match_kafka_pythons_table_of_the_release(kstore_broker, new_kstore_broker, release):
    own, real = advertised(kstore_broker), BROKER_API_VERSIONS[release]
    common = {key: (max(own[key][0], real[key][0]), min(own[key][1], real[key][1])) for key in own.keys() & real.keys()}
    assert advertised(new_kstore_broker(as_version="{}.{}".format(*release))) == common


@pytest.mark.parametrize(
    ("release", "message", "version"),
    [("2.8.2", MetadataRequest, 12), ("2.7", DescribeClusterRequest, 0)],
)
def test_other_versions_close_the_connection(new_kstore_broker, release, message, version):
    with RawClient(new_kstore_broker(as_version=release).bootstrap_servers) as client, pytest.raises(ConnectionError):
        client.call(message(), version)


@pytest.mark.kstore(as_version="0.11")
def test_client_negotiates_the_oldest_release(brokers):
    assert send(new_producer(brokers), "t", b"v") is None
    with member(brokers, "t") as consumer:
        assert values(consumer, 1) == [b"v"]


@pytest.mark.parametrize("release", ["0.10", "2.9", "latest", ""])
def test_unknown_release_lists_the_known_ones(new_kstore_broker, release):
    with pytest.raises(ValueError, match=f"'{release}' is not one of the Kafka releases 0.11, 1.0"):
        new_kstore_broker(as_version=release)
