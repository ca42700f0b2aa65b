"""The metadata of the controllers shows losses that the directories do not (rule complete-data)."""

from types import SimpleNamespace

import pytest

from kstore.cluster.image import BrokerImage, ClusterImage, PartitionImage, TopicImage
from kstore.cluster.registrations import Registration
from kstore.errors import ConfigError
from kstore.model import TopicPartition
from kstore.server.backends.kraft.losses import may_have_lost_disk
from kstore.server.backends.kraft.replicas import check_strays
from kstore.server.metadata.lost_logs import lost_logs

KEY, TOPIC_ID = TopicPartition("orders", 0), bytes(range(16))


def image(*, eligible):
    state = PartitionImage((1, 2), (2,), 2, 0, 0, eligible_leader_replicas=eligible)
    return ClusterImage(topics={"orders": TopicImage("orders", TOPIC_ID, {0: state})})


@pytest.mark.parametrize(
    ("registered_dirs", "is_shutting_down", "was_closed", "is_lost"),
    [
        ({b"a", b"b"}, False, False, False),
        ({b"a", b"b"}, True, True, False),
        ({b"a", b"b"}, True, False, True),
        ({b"a"}, False, True, True),
        ({b"a", b"b", b"c"}, False, True, True),
    ],
)
def test_previous_registration_shows_a_failed_disk(registered_dirs, is_shutting_down, was_closed, is_lost):
    previous = Registration(BrokerImage(1, ()), True, is_shutting_down, frozenset(registered_dirs))
    logs = SimpleNamespace(directory_ids={"/a": b"a", "/b": b"b"})
    assert may_have_lost_disk(previous, logs, was_closed=was_closed) == is_lost


@pytest.mark.parametrize(
    ("eligible", "vanished", "may_join_isr", "lost"),
    [((), set(), False, []), ((1,), set(), False, [KEY]), ((), {KEY}, False, [KEY]), ((), set(), True, [KEY])],
)
def test_missing_log_is_lost_unless_the_broker_never_had_it(eligible, vanished, may_join_isr, lost):
    logs = SimpleNamespace(node_id=1, logs={}, offline={}, vanished=vanished)
    assert lost_logs(logs, image(eligible=eligible).topics.values(), may_join_isr=may_join_isr) == lost


def test_log_that_may_be_elected_is_not_set_aside():
    check_strays([(KEY, TOPIC_ID)], image(eligible=()), 1)
    check_strays([(KEY, bytes(16))], image(eligible=(1,)), 1)
    with pytest.raises(ConfigError, match="orders-0 became a replica"):
        check_strays([(KEY, TOPIC_ID)], image(eligible=(1,)), 1)
