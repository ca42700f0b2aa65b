"""Repeated heartbeats get the same responses as the first one, until the group changes."""

import pytest

from kstore.clock import ManualClock
from kstore.model import GROUPS_TOPIC
from kstore.server.groups import known_heartbeats
from tests.server.handlers.raw_member import Member

NONE, NOT_COORDINATOR, ILLEGAL_GENERATION, UNKNOWN_MEMBER, REBALANCE, FENCED_INSTANCE = 0, 16, 22, 25, 27, 82


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def broker(start_broker, clock):
    return start_broker(overrides={"offsets.topic.num.partitions": "1"}, clock=clock)


@pytest.fixture
def client(broker):
    return broker.connect()


def joined(client, group_id="g", *, version=9, instance_id=None):
    """A member whose next heartbeats are recognized."""
    member = Member(client, group_id, version=version, instance_id=instance_id)
    member.find()
    member.settle()
    assert [member.heartbeat(), member.heartbeat()] == [NONE, NONE]
    return member


def known(broker):
    return broker.call(lambda app: len(app.context.groups.known_heartbeats))


@pytest.mark.parametrize("version", range(10))
def test_recognized_heartbeats_keep_the_session(broker, client, clock, version):
    member = joined(client, version=version)
    assert known(broker) == 1
    for _ in range(5):
        clock.advance(seconds=8)  # the session time-out is 10 s
        broker.call(lambda app: app.context.groups.runner_at(0).tick())
        assert member.heartbeat() == NONE
    clock.advance(seconds=11)
    broker.call(lambda app: app.context.groups.runner_at(0).tick())
    assert member.heartbeat() == UNKNOWN_MEMBER


def test_member_has_to_join_a_rebalance(broker, client):
    member, other = joined(client), Member(broker.connect(), "g")
    other.client.send(other.join_request(), 3)  # this version needs no member id
    broker.wait_for(lambda app: app.context.groups.ask("g", lambda shard, _: shard.describe_group("g")).members[1:])
    assert member.heartbeat() == REBALANCE


def test_old_generation_is_refused(client):
    member = joined(client)
    generation = member.generation
    member.join(("range", b"other topics"))
    member.generation = generation
    assert member.heartbeat() == ILLEGAL_GENERATION


def test_replaced_static_member_is_fenced(client):
    member = joined(client, instance_id="i")
    assert Member(client, "g", instance_id="i").join().error_code == NONE
    assert member.heartbeat() == FENCED_INSTANCE


def test_member_of_a_deleted_group_is_unknown(client):
    member = joined(client)
    assert member.leave() == NONE
    assert member.heartbeat() == UNKNOWN_MEMBER


def test_former_coordinator_refuses_its_members(broker, client):
    member = joined(client)
    broker.call(lambda app: app.context.groups.on_resigned(0))
    assert member.heartbeat() == NOT_COORDINATOR
    assert known(broker) == 0


def test_ended_sessions_are_forgotten(broker, client, clock):
    assert joined(client).leave() == NONE
    clock.advance(seconds=61)
    joined(client, "other group")
    assert known(broker) == 1


def test_number_of_known_heartbeats_is_limited(broker, client, monkeypatch):
    monkeypatch.setattr(known_heartbeats, "MAX_KNOWN", 2)
    members = [joined(client, f"g{number}") for number in range(4)]
    assert known(broker) == 2
    assert [member.heartbeat() for member in members] == [NONE] * 4
    assert broker.call(lambda app: app.context.replicas.get(GROUPS_TOPIC, 0).log.log_end_offset) > 0
