import pytest

from kstore.log.journal import journal
from tests.durable.crashed import crash


@pytest.fixture(autouse=True)
def small_journal(monkeypatch):
    monkeypatch.setattr(journal, "MAX_FILE_BYTES", journal.MIN_FILE_BYTES)


@pytest.fixture
def crashed(tmp_path):
    return crash(tmp_path / "running", tmp_path / "crashed")
