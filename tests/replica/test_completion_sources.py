"""Which replicas an elected broker waits for after a power cut (rule compare-before-leading)."""

import pytest

from kstore.replica.completion_sources import CompletionSources, Peers


def peers(*, eligible=(), others=(), silent=()):
    return Peers(set(eligible), set(others), set(silent))


@pytest.mark.parametrize(("copies", "is_complete"), [(0, True), (1, True), (2, False)])
def test_lone_broker_waits_if_records_have_a_second_copy(copies, is_complete):
    assert CompletionSources(5, copies).is_complete(peers(), 10) is is_complete


def test_replica_that_is_not_eligible_is_enough_while_no_eligible_one_is_alive():
    sources = CompletionSources(5, 2)
    assert sources.next_sources(peers(others=[3])) == {3}
    sources.finished.add(3)
    assert sources.is_complete(peers(others=[3]), 10)


@pytest.mark.parametrize("silent", [(), (2,)])
def test_live_eligible_replica_is_asked_first_and_always_waited_for(silent):
    sources, alive = CompletionSources(5, 2), peers(eligible=[2], others=[3], silent=silent)
    assert sources.next_sources(alive) == {2}
    sources.finished.add(3)
    assert not sources.is_complete(alive, 10)
    sources.finished.add(2)
    assert sources.is_complete(alive, 10)


def test_silent_replacement_holds_nobody_up():
    sources = CompletionSources(5, 2, finished={2})
    assert not sources.is_complete(peers(eligible=[2], others=[3]), 10)
    assert sources.is_complete(peers(eligible=[2], others=[3], silent=[3]), 10)


def test_log_below_a_reported_high_watermark_does_not_lead_when_its_source_has_left():
    sources = CompletionSources(5, 2, finished={3}, committed_end=20)
    assert not sources.is_complete(peers(others=[3]), 19)
    assert sources.is_complete(peers(others=[3]), 20)


def test_topic_that_allows_unclean_elections_waits_for_no_silent_replica():
    assert CompletionSources(5, 0, committed_end=20).is_complete(peers(eligible=[2], silent=[2]), 10)
