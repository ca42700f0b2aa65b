import pytest

from tests.durable.crashed import crash


@pytest.fixture
def crashed(tmp_path):
    return crash(tmp_path / "running", tmp_path / "crashed")
