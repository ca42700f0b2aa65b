import pytest

from tests.testing.helpers import RawClient


@pytest.fixture
def kstore_broker(request, new_kstore_broker):
    """A new one for each test, because a client that waits for the garbage collector could take the next fault."""
    marker = request.node.get_closest_marker("kstore")
    return new_kstore_broker(**marker.kwargs if marker else {})


@pytest.fixture(params=["broker", "cluster"])
def brokers(request):
    return request.getfixturevalue(f"kstore_{request.param}")


@pytest.fixture
def raw(kstore_broker):
    with RawClient(kstore_broker.bootstrap_servers) as client:
        yield client
