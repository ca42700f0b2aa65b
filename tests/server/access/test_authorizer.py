"""A client without rights gets nothing from any API, and a changed ACL applies to the next request."""

import logging

import pytest

from kstore.cluster.access.acl import java_address
from kstore.server.access.authorizer import LOGGER_NAME, SUBJECTS_PER_CLIENT
from kstore.server.apis import APIS
from tests.fix_broker import batch, fetch_request, produce_request
from tests.judge.java import free_port, wait_until
from tests.server.access.requests import API_KEYS, DENIED, TOPICS, ask, error_codes, samples, verdict
from tests.server.access.scene import acl, create_acls, delete_acls, fill, log_in, settings, stored_acls, until_success
from tests.server.transactions.test_transactions import TransactionalProducer

# These APIs are used before the login, or are refused for every client.
WITHOUT_AUTHORIZATION = {
    *("ApiVersions", "SaslHandshake", "SaslAuthenticate"),
    *(f"{verb}DelegationToken" for verb in ("Create", "Renew", "Expire", "Describe")),
    *(f"StreamsGroup{name}" for name in ("Heartbeat", "Describe", "TopologyDescriptionUpdate")),
}
# Their responses may leave out resources instead of having an error.
FILTERED = {
    "Metadata",
    "DescribeTopicPartitions",
    "DescribeCluster",
    "DescribeLogDirs",
    "ListGroups",
    "ListTransactions",
}


@pytest.fixture
def secured(start_broker):
    return start_broker(overrides=settings(free_port(), free_port(), ["alice"]))


@pytest.fixture
def admin(secured):
    return secured.connect()


@pytest.fixture
def alice(secured):
    with log_in(secured.app.listeners.endpoints[1].port, "alice") as client:
        yield client


def test_every_api_has_a_sample_request_or_needs_no_authorization():
    assert samples(dict.fromkeys(TOPICS)).keys() | WITHOUT_AUTHORIZATION == API_KEYS.keys()


def test_every_version_of_every_api_denies_a_client_without_rights(admin, alice):
    for api, requests in samples(fill(admin)).items():
        _, lowest, highest = APIS.get(API_KEYS[api], ("only in a cluster", 0, -1))
        for sample in requests:
            for version in range(max(lowest, sample.get("since", 0)), highest + 1):
                denied, allowed = (ask(client, api, version, **sample) for client in (alice, admin))
                assert not error_codes(allowed) & DENIED, (api, version)
                assert error_codes(denied) <= DENIED | {0}, (api, version)
                assert verdict(denied) != verdict(allowed), (api, version)
                if not error_codes(denied) & DENIED:
                    assert api in FILTERED
                    assert not any(name in repr(denied) for name in (*TOPICS, "readers", "copier")), (api, version)


def test_only_the_allowed_topic_of_a_produce_is_written(admin, alice):
    fill(admin)
    create_acls(admin, [acl("alice", "Write Topic orders")])
    for _ in range(3):
        assert error_codes(alice.ask(produce_request({(name, 0): batch(b"v") for name in TOPICS}), 9)) == {0, 29}
    assert (admin.values("orders"), admin.values("secret")) == ([b"v"] * 3, [])
    delete_acls(admin)
    assert alice.produce("orders", batch(b"late")).error_code == 29
    alice.send(produce_request({("orders", 0): batch(b"late")}, acks=0), 9, answered=False)
    assert alice.is_closed_by_the_broker()
    assert admin.values("orders") == [b"v"] * 3


def test_fetch_session_of_another_client_gives_no_records(admin, alice):
    admin.create_topic("secret")
    admin.produce("secret", batch(b"v"))
    session_id = admin.ask(fetch_request({("secret", 0): 0}, session_epoch=0), 12).session_id
    response = alice.ask(fetch_request({}, session_id=session_id, session_epoch=1, min_bytes=1, max_wait_ms=100), 12)
    assert [(each.error_code, each.records) for each in response.responses[0].partitions] == [(29, b"")]


def test_repeated_heartbeat_is_denied_after_its_acl_was_deleted(admin, alice):
    create_acls(admin, [acl("alice", "Read Group g")])
    until_success(alice, "FindCoordinator", 3, key="g")
    joined = until_success(
        alice, "JoinGroup", 0, group_id="g", session_timeout_ms=600_000, protocol_type="p", protocols=[{"name": "n"}]
    )
    member = {"group_id": "g", "member_id": joined.member_id, "generation_id": joined.generation_id}
    assert [ask(alice, api, 0, **member).error_code for api in ("SyncGroup", "Heartbeat", "Heartbeat")] == [0, 0, 0]
    delete_acls(admin)
    assert ask(alice, "Heartbeat", 0, **member).error_code == 30


def test_repeated_commit_is_denied_after_the_acl_of_its_topic_or_group_was_deleted(admin, alice):
    def commit(*names):
        topics = [{"name": name, "partitions": [{"committed_offset": 7}]} for name in names]
        response = ask(alice, "OffsetCommit", 9, group_id="g", topics=topics)
        return [topic.partitions[0].error_code for topic in response.topics]

    fill(admin)
    create_acls(admin, [acl("alice", "Read Group g"), acl("alice", "Read Topic orders")])
    assert [commit("orders"), commit("orders"), commit("orders", "secret")] == [[0], [0], [0, 29]]
    delete_acls(admin, resource_name_filter="orders")
    assert commit("orders") == [29]
    delete_acls(admin)
    assert commit("orders") == [30]


def test_metadata_creates_only_topics_that_the_client_may_create(secured, admin, alice):
    create_acls(admin, [acl("alice", "Describe Topic *"), acl("alice", "Create Topic orders")])
    ask(alice, "Metadata", 12, topics=[{"name": name} for name in TOPICS])
    secured.wait_for(lambda app: not app.context.topics.being_created)
    assert list(secured.app.context.topics.image.topics) == ["orders"]


def test_acls_survive_a_restart(secured, admin, start_broker):
    kept = {acl("alice", "!Read Topic ord... 10.0.0.1"), acl("alice", "All Group *")}
    assert create_acls(admin, [*kept, *kept, acl("bob", "All Group *")]) == [0] * 5
    delete_acls(admin, principal_filter="User:bob")
    secured.stop()
    assert stored_acls(start_broker(overrides=settings(free_port(), free_port(), ["alice"])).connect()) == kept


def test_invalid_acls_are_refused_one_by_one(admin):
    valid = acl("alice", "Read Topic orders")
    invalid = [acl("alice", text) for text in ("Any Topic t", "Read Any t", "Alter Cluster mine", "Read Topic ...")]
    assert create_acls(admin, [*invalid, valid._replace(principal="alice"), valid]) == [42] * 5 + [0]
    assert stored_acls(admin) == {valid}


def test_denials_are_logged_in_kafkas_words_and_within_limits(alice, caplog):
    caplog.set_level(logging.INFO, LOGGER_NAME)
    alice.produce("orders", batch(b"v"))
    ask(alice, "DescribeGroups", 5, groups=[f"line\n{number}" for number in range(1000)])
    first, *others = [record.getMessage() for record in caplog.records if record.name == LOGGER_NAME]
    assert first == (
        "Principal = User:alice is Denied Operation = Write from host = 127.0.0.1 on resource = Topic:LITERAL:orders"
        " for request = Produce with resourceRefCount = 1"
    )
    assert 0 < len("\n".join(others).splitlines()) == len(others) <= SUBJECTS_PER_CLIENT


def test_delegation_tokens_are_disabled_for_a_user_with_a_login(admin, alice):
    assert [ask(client, "CreateDelegationToken", 2).error_code for client in (admin, alice)] == [64, 61]


def test_ipv6_addresses_are_written_as_java_writes_them():
    assert java_address("2001:db8::1") == "2001:db8:0:0:0:0:0:1"


def test_denied_requests_change_nothing(secured, admin, alice):
    fill(admin)
    admin.produce("orders", batch(b"v"))

    def state(app):
        logs = {
            key: (each.log.log_start_offset, each.log.log_end_offset)
            for key, each in app.context.replicas.partitions.items()
        }
        return app.context.topics.image.offset, logs

    before = secured.call(state)
    assert create_acls(alice, [acl("alice", "All Topic *")]) == [31]
    orders = [
        {"name": "orders", "count": 2, "assignments": None, "partitions": [{"offset": 1}], "partition_indexes": [0]}
    ]
    resources = [{"resource_type": 2, "resource_name": "orders", "configs": [{"name": "retention.ms", "value": "1"}]}]
    for api, fields in {
        "AlterUserScramCredentials": {"upsertions": [{"name": "new", "mechanism": 1, "iterations": 4096}]},
        "AlterConfigs": {"resources": resources},
        "IncrementalAlterConfigs": {"resources": resources},
        "CreateTopics": {"topics": [{"name": "new", "num_partitions": 1, "replication_factor": 1}]},
        "CreatePartitions": {"topics": orders},
        "DeleteTopics": {"topic_names": ["orders"]},
        "DeleteRecords": {"topics": orders},
        "DeleteGroups": {"groups_names": ["readers"]},
        "OffsetCommit": {"group_id": "readers", "topics": orders},
        "OffsetDelete": {"group_id": "readers", "topics": orders},
        "InitProducerId": {"transactional_id": "copier", "transaction_timeout_ms": 1000},
        "WriteTxnMarkers": {"markers": [{"topics": orders}]},
    }.items():
        assert error_codes(ask(alice, api, 0, **fields)) & DENIED, api
    assert secured.call(state) == before


def test_waiting_fetch_gets_no_records_after_its_acl_was_deleted(secured, admin, alice):
    admin.create_topic("orders")
    create_acls(admin, [acl("alice", "Read Topic orders")])
    alice.send(fetch_request({("orders", 0): 0}, min_bytes=1, max_wait_ms=60_000), 12)
    secured.wait_for(lambda app: len(app.context.effects.fetches) == 1)
    delete_acls(admin)
    admin.produce("orders", batch(b"v"))
    assert [(each.error_code, each.records) for each in alice.receive().responses[0].partitions] == [(29, b"")]


def test_remembered_grant_holds_only_for_its_user_and_topic_and_ends_with_its_acl(admin, alice):
    for topic in ("orders", "other"):
        admin.create_topic(topic)
        assert admin.produce(topic, batch(b"v")).error_code == 0
    create_acls(admin, [acl("alice", "Write Topic orders")])
    assert [alice.produce(topic, batch(b"v")).error_code for topic in ("orders", "other") * 2] == [0, 29] * 2
    assert alice.fetch("orders", 0).error_code == 29
    delete_acls(admin)
    assert alice.produce("orders", batch(b"v")).error_code == 29


def test_open_transaction_takes_no_batch_of_a_client_without_its_id(admin, alice):
    admin.create_topic("orders")
    create_acls(admin, [acl("alice", "Write Topic orders")])
    producer = TransactionalProducer(admin)
    producer.add(0)
    assert [producer.produce(0), producer.produce(0)] == [0, 0]
    producer.client = alice
    assert producer.produce(0) == 53


def test_member_of_the_consumer_protocol_sees_only_topics_that_it_may_describe(admin, alice):
    def join(client, member_id, **fields):
        fields |= {"member_id": member_id, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
        return ask(client, "ConsumerGroupHeartbeat", 1, group_id="new", **fields)

    def described():
        return ask(alice, "ConsumerGroupDescribe", 1, group_ids=["new"]).groups[0]

    ids = fill(admin)
    create_acls(admin, [acl("alice", "Read Group new"), acl("alice", "Describe Topic orders")])
    assert join(alice, "a", subscribed_topic_names=["orders", "secret"]).error_code == 29
    assigned = join(alice, "a", subscribed_topic_regex=".*").assignment.topic_partitions
    assert [each.topic_id for each in assigned] == [ids["orders"]]
    assert described().error_code == 0
    wait_until(
        lambda: join(admin, "b", subscribed_topic_names=["secret"]).assignment.topic_partitions,
        timeout=30,
        what="b is assigned",
    )
    assert (described().error_code, described().members) == (29, [])
