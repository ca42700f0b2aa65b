import pytest

from kstore.coordinator.share_state.state import UNSET
from kstore.server.shares.loading import LogEnds, Term, cut_offset

TERM = Term(since_epoch=5, epoch=7, is_standalone=False, may_follow_kafka=False)
ENDS = LogEnds(of_writer=10, before_term=20, now=30)
CUTS = {
    "the log has all records of the writer": (TERM, 3, 10, ENDS, None),
    "the log has lost records of the writer": (TERM, 3, 11, ENDS, 10),
    "the log has lost more than it has got since": (TERM, 3, 40, ENDS, 10),
    "the log does not know the epoch": (TERM, 3, 30, ENDS._replace(of_writer=-1), None),
    "the same, and the state is ahead": (TERM, 3, 31, ENDS._replace(of_writer=-1), 20),
    "this epoch has written the state": (TERM, 7, 30, ENDS, None),
    "the log is from a backup": (TERM, 7, 31, ENDS, 20),
    "a reset within the log": (TERM, UNSET, 30, ENDS, None),
    "a reset to a future offset": (TERM, UNSET, 31, ENDS, 30),
    "the metadata is from a backup": (TERM._replace(is_standalone=True), 8, 5, ENDS, 30),
    "a later leader fences this one": (TERM, 8, 25, ENDS, None),
}


@pytest.mark.parametrize("case", CUTS)
def test_state_is_cut_where_the_log_has_other_records(case):
    *arguments, expected = CUTS[case]
    assert cut_offset(*arguments) == expected


def test_kafka_may_have_written_in_the_whole_term_of_the_stored_epoch():
    beside_kafka = TERM._replace(may_follow_kafka=True)
    assert (TERM.last_writing_epoch(2), *map(beside_kafka.last_writing_epoch, (2, 5))) == (2, 4, 7)
