from contextlib import ExitStack, closing

import pytest

from tests.server.shares.share_clients import Queue


@pytest.fixture
def new_queue():
    """Takes the arguments of Queue, and closes its connections after the test."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(closing(Queue(*arguments, **options)))
