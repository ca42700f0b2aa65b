from kstore.model import TopicPartition
from kstore.replica.effects import FollowingEnded, LeadershipBegan, LeadershipEnded, LeadershipRenewed

KEY = TopicPartition("orders", 0)


def test_effects_are_equal_only_with_the_same_type_and_fields():
    assert LeadershipBegan(KEY, 1) == LeadershipBegan(KEY, 1)
    assert LeadershipBegan(KEY, 1) != LeadershipBegan(KEY, 2)
    assert LeadershipBegan(KEY, 1) != LeadershipRenewed(KEY, 1)
    assert LeadershipEnded(KEY) != FollowingEnded(KEY)


def test_effect_shows_its_fields():
    assert repr(LeadershipBegan(KEY, 1)) == f"LeadershipBegan(topic_partition={KEY!r}, leader_epoch=1)"
