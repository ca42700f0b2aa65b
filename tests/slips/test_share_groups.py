"""A share group has finished all records of a topic, which is then replaced while its leader is away."""

from contextlib import closing

import pytest

from tests.fix_broker import Client
from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.server.access.requests import ask
from tests.server.shares.share_clients import ACCEPT, Queue
from tests.slips.cases import ALL, cases
from tests.slips.site import ALONE
from tests.slips.test_topics import replace_topic_while_away
from tests.zk.zk_brokers import partition_of


@pytest.fixture
def quorum(tmp_path):
    """A shared controller would keep the internal topics on the brokers of an earlier test."""
    with Quorum(KAFKA_4, tmp_path / "controllers") as started:
        yield started


def take_and_accept(site):
    """Returns the ranges that a new member has got."""
    [leader] = [each for each in site.brokers if each.id == partition_of(site.running, site.topic).leader]
    with Client(leader.port) as client:
        [topic] = ask(client, "Metadata", 12, topics=[{"name": site.topic}]).topics
    with closing(Queue(leader.port, site.topic, topic_id=topic.topic_id)) as queue:
        member = queue.member()
        ranges = member.take()
        assert member.leave(*((first, last, ACCEPT) for first, last, _ in ranges)) == "NONE"
    return ranges


@cases(ALL, ["its log", "a log without an id"], short=[(ALONE, "a log without an id")])
def test_new_topic_inherits_no_share_state(site, name):
    site.create_topic()
    site.write(5)
    assert take_and_accept(site) == [(0, 4, 1)]
    replace_topic_while_away(site, name, new_records=7)
    assert take_and_accept(site) == [(0, 6, 1)]
