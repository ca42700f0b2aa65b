"""Through random changes, a description from kept arrays equals a fresh one. The arrays have a limit."""

import gc
import random
import weakref
from itertools import product
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE
from kstore.coordinator.group.consumer.group import ConsumerGroup
from kstore.protocol.messages.consumer_group_describe import ConsumerGroupDescribeRequest
from kstore.protocol.messages.describe_acls import DescribeAclsRequest
from kstore.protocol.messages.describe_client_quotas import DescribeClientQuotasRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.describe_user_scram_credentials import DescribeUserScramCredentialsRequest
from kstore.protocol.messages.list_groups import ListGroupsResponse
from kstore.protocol.messages.share_group_describe import ShareGroupDescribeRequest
from kstore.server import time_slices
from kstore.server.config.authorizer_config import CLASS_KEY, STANDARD_AUTHORIZER
from kstore.server.handlers import (
    consumer_group_describe,
    describe_acls,
    describe_client_quotas,
    describe_configs,
    describe_user_scram_credentials,
    share_group_describe,
)
from kstore.server.metadata.kept_arrays import MAX_BYTES, KeptArrays
from tests.server.access import requests
from tests.server.access.scene import acl, acl_filter, create_acls, delete_acls, until_success
from tests.server.metadata.test_kept_descriptions import ask

TOPICS, USERS = ("a", "b"), ("alice", "bob")
RESOURCES = [(TOPIC_RESOURCE, "a"), (TOPIC_RESOURCE, "b"), (BROKER_RESOURCE, "1"), (BROKER_RESOURCE, "")]
SET, DELETE, SHA_256 = 0, 1, 1


def configs(keys, **options):
    resource = DescribeConfigsRequest.DescribeConfigsResource
    asked = [resource(resource_type=kind, resource_name=name, configuration_keys=keys) for kind, name in RESOURCES]
    return DescribeConfigsRequest(resources=asked, **options)


def quotas_of(user):
    component = DescribeClientQuotasRequest.ComponentData(entity_type="user", match_type=0, match=user)
    return DescribeClientQuotasRequest(components=[component])


QUESTIONS = (
    *((describe_acls, DescribeAclsRequest(**acl_filter(resource_name_filter=name)), 3) for name in (None, "a")),
    (describe_acls, DescribeAclsRequest(**acl_filter()), 1),
    *((describe_client_quotas, each, 1) for each in (DescribeClientQuotasRequest(), *map(quotas_of, USERS))),
    (describe_user_scram_credentials, DescribeUserScramCredentialsRequest(users=None), 0),
    *((describe_configs, each, 4) for each in (configs(None), configs(["retention.ms"]))),
    *((describe_configs, configs(None, **{name: True}), 4) for name in ("include_synonyms", "include_documentation")),
    (describe_client_quotas, DescribeClientQuotasRequest(strict=True), 1),
    (consumer_group_describe, ConsumerGroupDescribeRequest(group_ids=["consumers"]), 1),
    (share_group_describe, ShareGroupDescribeRequest(group_ids=["workers"]), 1),
)


def compare(app):
    """Runs on the broker's loop, so nothing changes between the two responses. Returns them."""
    responses = set()
    for question, user in product(QUESTIONS, ("ANONYMOUS", "alice")):
        kept = ask(app.context, *question, f"User:{user}")
        with patch.object(app.context, "kept_arrays", KeptArrays()):
            assert kept == ask(app.context, *question, f"User:{user}")
        responses.add((question[0], kept))
    return responses


def change(client, chance):
    topic, user, number, is_removal = (
        chance.choice(TOPICS),
        chance.choice(USERS),
        chance.randrange(4096, 9999),
        chance.random() < 0.3,
    )
    kind = chance.randrange(7)
    if kind == 0 and is_removal:
        delete_acls(client, resource_name_filter=topic)
    elif kind == 0:
        create_acls(client, [acl(user, f"All Topic {topic}")])
    elif kind == 1:
        entity, ops = [{"entity_type": "user", "entity_name": user}], {"value": float(number), "remove": is_removal}
        requests.ask(
            client, "AlterClientQuotas", 1, entries=[{"entity": entity, "ops": [{"key": "producer_byte_rate", **ops}]}]
        )
    elif kind == 2:
        name = {"name": user, "mechanism": SHA_256}
        secret = {"iterations": number, "salt": b"salt", "salted_password": bytes(32)}
        changes = {"deletions": [name]} if is_removal else {"upsertions": [name | secret]}
        requests.ask(client, "AlterUserScramCredentials", 0, **changes)
    elif kind == 3:
        resource_type, name = chance.choice(RESOURCES)
        key = "retention.ms" if resource_type == TOPIC_RESOURCE else "log.retention.ms"
        entry = {"name": key, "config_operation": DELETE if is_removal else SET, "value": f"{number}000000"}
        resource = {"resource_type": resource_type, "resource_name": name, "configs": [entry]}
        requests.ask(client, "IncrementalAlterConfigs", 1, resources=[resource])
    elif kind == 4 and is_removal:
        requests.ask(client, "DeleteTopics", 5, topic_names=[topic], timeout_ms=30_000)
    elif kind == 4:
        requests.ask(client, "Metadata", 12, topics=[{"name": topic}])
    else:
        member = {"member_id": user, "member_epoch": -1 if is_removal else 0, "subscribed_topic_names": [topic]}
        if kind == 5:
            joining = {"rebalance_timeout_ms": 60_000, "topic_partitions": []}
            requests.ask(client, "ConsumerGroupHeartbeat", 1, group_id="consumers", **member, **joining)
        else:
            requests.ask(client, "ShareGroupHeartbeat", 1, group_id="workers", **member)


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(2))
def test_kept_descriptions_are_never_stale(start_broker, monkeypatch, seed):
    monkeypatch.setattr(time_slices, "SLICE_S", 3600)
    settings = {CLASS_KEY: STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS", "offsets.topic.num.partitions": "1"}
    broker = start_broker(overrides=settings | {"share.coordinator.state.topic.num.partitions": "1"})
    client, chance, seen = broker.connect(), random.Random(seed), set()
    until_success(client, "FindCoordinator", 3, key="any", key_type=0)
    until_success(client, "Metadata", 12, topics=[{"name": name} for name in TOPICS])
    create_acls(client, [acl("alice", "Describe Group *")])
    for _ in range(80):
        change(client, chance)
        seen |= broker.call(compare)
    for handler in {question[0] for question in QUESTIONS}:
        assert sum(each is handler for each, _ in seen) > 3, f"{handler.__name__} saw too few changes"


def test_array_of_a_group_ends_with_the_group():
    kept, group, source = KeptArrays(), ConsumerGroup("g"), set()
    kept.of_group(SimpleNamespace(api_version=1), group, source, list)
    source = weakref.ref(source)
    assert source() is not None
    del group
    gc.collect()
    assert source() is None


def test_oldest_arrays_give_way_and_a_huge_one_is_not_kept():
    kept, request, encoded = KeptArrays(), SimpleNamespace(api_key=16, api_version=5), []

    def get(name, count):
        def encode():
            encoded.append(name)
            groups = [ListGroupsResponse.ListedGroup(group_id="x" * 1000)] * count
            return ListGroupsResponse.encoded(ListGroupsResponse.ListedGroup, groups, 5)

        return kept.get(request, name, None, encode)

    for name in "abab" + "c" + "bca":
        get(name, MAX_BYTES // 2500)
    for _ in range(2):
        get("huge", MAX_BYTES // 1000)
    get("a", 1)
    assert encoded == ["a", "b", "c", "a", "huge", "huge"]
