import pytest

from tests.testing.helpers import RawClient


@pytest.fixture(params=[True, pytest.param(False, marks=pytest.mark.extended)], ids=["child", "threads"])
def process(request):
    """The fixtures' own tests run in both modes."""
    return request.param


@pytest.fixture
def kstore_options(process):
    return {"process": process}


@pytest.fixture(params=["broker", "cluster"])
def brokers(request, process):
    return request.getfixturevalue(f"kstore_{request.param}")


@pytest.fixture
def raw(kstore_broker):
    with RawClient(kstore_broker.bootstrap_servers) as client:
        yield client
