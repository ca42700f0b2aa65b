import pytest

from tests.cli.backups.scene import Scene
from tests.cli.exports.conftest import site_at, stack, start  # noqa: F401


@pytest.fixture
def scene(kstore, site_at, stack, tmp_path):  # noqa: F811
    return Scene(kstore, site_at, stack, tmp_path)
