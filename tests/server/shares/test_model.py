import os

import pytest

from tests.marks import first_cases
from tests.server.shares.model import Model


@pytest.mark.parametrize("seed", first_cases(15, range(3000 if os.environ.get("KSTORE_LONG") else 40)))
def test_share_group_keeps_its_promises(tmp_path, seed):
    model = Model(tmp_path, seed)
    assert model.run() == set()
    assert model.done
