import uuid

import pytest

from tests.cli.run import Kstore
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer


@pytest.fixture
def kstore(capfd: pytest.CaptureFixture[str]) -> Kstore:
    return Kstore(capfd)


@pytest.fixture(
    params=[
        "kstore_server",
        pytest.param("kafka_39", marks=[pytest.mark.kafka, pytest.mark.slow]),
        pytest.param("kafka_4", marks=[pytest.mark.kafka, pytest.mark.slow]),
    ]
)
def bootstrap(request: pytest.FixtureRequest) -> str:
    """Runs the tests with kstore and with Kafka, because the command must work the same with both."""
    server: KstoreServer | KafkaBroker = request.getfixturevalue(request.param)
    return server.bootstrap


@pytest.fixture
def topic() -> str:
    return f"cli-{uuid.uuid4().hex[:12]}"
