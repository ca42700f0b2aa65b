"""Which logs a broker under KRaft controllers sets aside at startup."""

import pytest

from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.errors import ConfigError
from kstore.model import NO_LEADER, TopicPartition
from kstore.server.backends.kraft.replicas import check_strays, stray_check_at_start

KEY = TopicPartition("orders", 0)
ID, EARLIER_ID = b"n" * 16, b"e" * 16
ALONE = PartitionImage(replicas=(1,), isr=(1,), leader=NO_LEADER, leader_epoch=0, partition_epoch=0)
MOVING = ALONE._replace(replicas=(2, 1), adding_replicas=(2,), removing_replicas=(1,))


def image_with(state: PartitionImage) -> ClusterImage:
    return ClusterImage(topics={KEY.topic: TopicImage(KEY.topic, ID, {KEY.partition: state})})


@pytest.mark.parametrize(
    ("state", "is_kept"),
    [
        pytest.param(ALONE, True, id="only replica"),
        pytest.param(MOVING, True, id="added replica is being copied"),
        pytest.param(MOVING._replace(isr=(1, 2)), False, id="added replica is in sync"),
        pytest.param(MOVING._replace(eligible_leader_replicas=(2,)), False, id="added replica is eligible"),
        pytest.param(MOVING._replace(last_known_elr=(2,)), False, id="added replica was eligible"),
        pytest.param(ALONE._replace(replicas=(1, 2)), False, id="two original replicas"),
    ],
)
def test_log_without_topic_id_is_kept_only_if_it_is_the_only_copy(state: PartitionImage, is_kept: bool) -> None:
    is_stray = stray_check_at_start(image_with(state), 1)
    assert is_stray(KEY, None) != is_kept
    assert not is_stray(KEY, ID)
    assert is_stray(KEY, EARLIER_ID)


def test_added_replica_does_not_continue_a_log_without_topic_id() -> None:
    assert stray_check_at_start(image_with(MOVING), 2)(KEY, None)


def test_logs_of_removed_replicas_and_deleted_topics_are_strays() -> None:
    assert stray_check_at_start(image_with(ALONE), 2)(KEY, ID)
    assert stray_check_at_start(ClusterImage(), 1)(KEY, ID)


def test_startup_fails_if_newer_metadata_shows_that_a_stray_is_the_only_copy() -> None:
    check_strays([(KEY, None)], image_with(MOVING), 2)
    with pytest.raises(ConfigError, match="orders-0 became a replica"):
        check_strays([(KEY, None)], image_with(MOVING), 1)
