from contextlib import ExitStack, closing

import pytest

from kstore.server.config.server_config import ServerConfig
from tests.fix_broker import LIKE_KAFKA, Broker
from tests.server.shares.share_clients import Queue


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """It delivers released records again at once, as Kafka does. `test_safe_defaults.py` has the default behaviour."""
    overrides = [f"{key}={value}" for key, value in LIKE_KAFKA.items()]
    shared = Broker(ServerConfig.from_arguments(str(tmp_path_factory.mktemp("broker")), 0, overrides))
    shared.start()
    yield shared
    shared.stop()


@pytest.fixture
def new_queue():
    """Takes the arguments of Queue, and closes its connections after the test."""
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(closing(Queue(*arguments, **options)))
