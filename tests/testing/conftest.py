import pytest

from tests.testing.helpers import RawClient


@pytest.fixture(params=["broker", "cluster"])
def brokers(request):
    return request.getfixturevalue(f"kstore_{request.param}")


@pytest.fixture
def raw(kstore_broker):
    with RawClient(kstore_broker.bootstrap_servers) as client:
        yield client
