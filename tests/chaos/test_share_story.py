import pytest

from tests.chaos.faults import Kill, happening, leader_of
from tests.chaos.share_story import ACCEPT, RELEASE, WITH_ZOOKEEPER, Delivery, ShareStory, share_anomalies


def test_checker_finds_skipped_and_returned_records():
    def kinds(*deliveries, dead=()):
        return [each.partition(":")[0] for each in share_anomalies([b"v"], deliveries, dead)]

    accepted = Delivery(b"v", 1, ACCEPT, asked_s=1, confirmed_s=2)
    assert kinds(accepted) == kinds(dead=[b"v"]) == kinds(accepted, accepted._replace(confirmed_s=9)) == []
    assert kinds() == kinds(accepted._replace(answer=RELEASE)) == ["skipped"]
    assert kinds(accepted, accepted._replace(asked_s=3, confirmed_s=4)) == ["returned"]


@pytest.mark.kafka
@pytest.mark.slow
def test_share_group_finishes_each_record_although_a_leader_dies(start_cluster):
    cluster = start_cluster(overrides=WITH_ZOOKEEPER)
    with ShareStory(cluster, "jobs") as story, happening(Kill(leader_of("jobs")), cluster):
        story.wait_for_progress(800, timeout=90)
    assert story.counts["letters"] > 0
