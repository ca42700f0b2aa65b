"""UpdateFeatures, and the feature levels that ApiVersions returns."""

import pytest

from kstore.cluster.image import METADATA_VERSION, TRANSACTION_VERSION
from kstore.cluster.metadata_log.snapshot import find_snapshots
from kstore.protocol.messages.api_versions import ApiVersionsRequest
from kstore.protocol.messages.metadata_records import FeatureLevelRecord
from kstore.protocol.messages.update_features import UpdateFeaturesRequest

NONE, INVALID_UPDATE = 0, 95
UPGRADE, SAFE_DOWNGRADE = 1, 2


def update(client, *levels, kind=UPGRADE, version=2, validate_only=False):
    updates = [
        UpdateFeaturesRequest.FeatureUpdateKey(feature=name, max_version_level=level, upgrade_type=kind)
        for name, level in levels
    ]
    return client.ask(UpdateFeaturesRequest(feature_updates=updates, validate_only=validate_only), version)


def finalized(client):
    answer = client.ask(ApiVersionsRequest(client_software_name="test", client_software_version="1"), 4)
    return {each.name: each.max_version_level for each in answer.finalized_features}


def start_at_level(start_broker, level):
    """A broker on metadata that was written at an earlier level."""
    broker = start_broker()
    record = FeatureLevelRecord(name=METADATA_VERSION, feature_level=level)
    broker.run(lambda app: app.context.topics.change(lambda _image: [record]))
    return broker


def test_api_versions_returns_the_features(client):
    from_zero = {TRANSACTION_VERSION, "kraft.version", "group.version", "share.version"}
    for version, supported in ((3, {METADATA_VERSION}), (4, {METADATA_VERSION, *from_zero})):
        answer = client.ask(ApiVersionsRequest(client_software_name="test", client_software_version="1"), version)
        assert {each.name for each in answer.supported_features} == supported
        assert answer.finalized_features_epoch >= 0
    assert finalized(client) == {METADATA_VERSION: 21, "kraft.version": 1, TRANSACTION_VERSION: 2}


def test_the_metadata_version_is_raised_for_good(start_broker):
    broker = start_at_level(start_broker, 14)
    client = broker.connect()
    assert update(client, (METADATA_VERSION, 20), validate_only=True).error_code == NONE
    assert finalized(client)[METADATA_VERSION] == 14
    assert update(client, (METADATA_VERSION, 20)).error_code == NONE
    assert finalized(client)[METADATA_VERSION] == 20
    client.create_topic("made-at-the-new-level")
    broker.stop()
    client = start_broker().connect()
    assert finalized(client)[METADATA_VERSION] == 20


def test_transaction_version_changes_in_both_directions(start_broker):
    start_broker(overrides={"kstore.defaults": "kafka"}).stop()
    broker = start_broker()  # An existing directory keeps its level.
    client = broker.connect()
    assert TRANSACTION_VERSION not in finalized(client)
    assert update(client, (TRANSACTION_VERSION, 2)).error_code == NONE
    assert finalized(client)[TRANSACTION_VERSION] == 2
    broker.stop()
    broker = start_broker()
    client = broker.connect()
    assert finalized(client)[TRANSACTION_VERSION] == 2
    assert update(client, (TRANSACTION_VERSION, 0), kind=SAFE_DOWNGRADE).error_code == NONE
    assert TRANSACTION_VERSION not in finalized(client)
    assert broker.call(lambda app: find_snapshots(app.context.backend.metadata.directory))


def test_version_0_of_the_request_allows_a_downgrade_in_its_own_way(start_broker):
    client = start_broker().connect()
    assert update(client, (TRANSACTION_VERSION, 2)).error_code == NONE
    wanted = UpdateFeaturesRequest.FeatureUpdateKey(feature=TRANSACTION_VERSION, max_version_level=0)
    assert client.ask(UpdateFeaturesRequest(feature_updates=[wanted]), 0).error_code != NONE
    wanted.allow_downgrade = True
    assert client.ask(UpdateFeaturesRequest(feature_updates=[wanted]), 0).error_code == NONE
    assert TRANSACTION_VERSION not in finalized(client)


@pytest.mark.parametrize(
    ("name", "level", "kind"),
    [
        (METADATA_VERSION, 22, UPGRADE),
        (METADATA_VERSION, 0, SAFE_DOWNGRADE),
        (METADATA_VERSION, 20, UPGRADE),
        (METADATA_VERSION, 20, SAFE_DOWNGRADE),
        (METADATA_VERSION, 21, 0),
        ("kraft.version", 0, SAFE_DOWNGRADE),
        ("group.version", 2, UPGRADE),
        ("streams.version", 1, UPGRADE),
    ],
)
def test_levels_that_a_feature_cannot_have_are_refused(client, name, level, kind):
    assert update(client, (name, level), kind=kind).error_code == INVALID_UPDATE
    assert finalized(client)[METADATA_VERSION] == 21


def test_no_update_is_made_where_one_is_refused(start_broker):
    client = start_at_level(start_broker, 14).connect()
    assert update(client, (METADATA_VERSION, 20), ("nope", 1)).error_code == INVALID_UPDATE
    assert finalized(client)[METADATA_VERSION] == 14


@pytest.mark.parametrize(
    ("version", "told"), [(0, [(METADATA_VERSION, NONE)]), (1, [(METADATA_VERSION, NONE)]), (2, [])]
)
def test_update_features_returns_single_results_up_to_version_1(client, version, told):
    answer = update(client, (METADATA_VERSION, 21), version=version)
    assert answer.error_code == NONE
    assert [(each.feature, each.error_code) for each in answer.results] == told
