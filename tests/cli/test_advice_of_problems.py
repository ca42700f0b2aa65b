"""The commands that the status advises can be pasted into a shell."""

import re
import shlex

from kstore.cli.inspection import problems
from kstore.protocol.messages.describe_cluster import DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind


def test_each_kind_of_problem_has_advice():
    assert set(ProblemKind) <= problems.WORDINGS.keys()


def test_advised_command_quotes_its_path():
    problem = DescribeClusterResponse.BrokerProblem(kind=ProblemKind.LOST_RECORDS, log_dir="/ann's disk/data")
    command = re.search("`(.*?)`", problems._row(problem, 1)["advice"])[1]
    assert shlex.split(command)[:4] == ["kstore", "log", "repair", "/ann's disk/data"]
