from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest

from tests.judge.home import KAFKA_4
from tests.judge.kraft import Quorum
from tests.kraft.kraft_brokers import StartQuorum


@pytest.fixture
def start_quorum(tmp_path: Path) -> Iterator[StartQuorum]:
    """`start_quorum(version, **options of Quorum)` starts controllers, which are killed after the test."""
    numbers = count()
    with ExitStack() as stack:
        yield lambda version=KAFKA_4, **options: stack.enter_context(
            Quorum(version, tmp_path / f"controllers-{next(numbers)}", **options)
        )
