import pytest

import kstore
from kstore.operations.backups.points import directories, lease
from tests.embedded.logs import open_log
from tests.operations.backups.points.scene import Scene


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.setattr(directories, "DOUBT_S", 0)
    monkeypatch.setattr(lease, "WATCH_S", 0)
    return Scene(tmp_path, monkeypatch)


@pytest.fixture
def log(scene):
    with open_log(scene.source, segment_bytes=4000, file_delete_delay_ms=0) as log:
        yield log


@pytest.fixture
def store(scene):
    with kstore.LogStore.open(scene.source, durable=False, background=False) as store:
        store.create("kept")
        store.create("other", partitions=2)
        yield store
