"""Reads the status of a cluster.

It asks the brokers before it reads the ISRs. In the other order, a broker could restart in between, and the status
would combine its old place in the ISRs with the response of its new process.
"""

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey, short_timeout
from kstore.cli.inspection.health import Status, topics_out_of_sync, with_problems, with_quorum
from kstore.cli.inspection.monitor import surveyed_status
from kstore.cli.inspection.moves import read_moves, with_moves
from kstore.cli.inspection.problems import Problems, read_problems
from kstore.cli.inspection.quorum import read_quorum
from kstore.cli.terminal.errors import CommandError


def read_status(pool: Pool) -> Status:
    """Raises CommandError if no broker responds."""
    brokers = Survey(pool, [])
    with short_timeout(pool):
        try:
            problems = read_problems(brokers).with_differences(brokers)
        except CommandError as error:
            problems = Problems([], dict.fromkeys(brokers.brokers, str(error)), has_failed_check=True)
    # Behind a port forward, only the bootstrap address responds.
    silent = set() if problems.is_unreachable else set(brokers.silent)
    survey = Survey(pool)
    partitions = list(survey.partitions.values())
    if topics_out_of_sync(partitions) and not (problems.has_broker_out_of_touch or problems.is_unreachable):
        with short_timeout(pool):
            earlier, survey = read_moves(brokers), Survey(pool)
            partitions = with_moves(list(survey.partitions.values()), earlier | read_moves(brokers))
    survey.silent |= brokers.silent
    status = surveyed_status(survey, partitions, problems)
    return with_problems(with_quorum(status, read_quorum(pool)), problems, silent)
