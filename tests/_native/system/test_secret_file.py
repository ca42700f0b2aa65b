import os
from pathlib import Path

import pytest

from kstore._native.system import calls


@pytest.mark.linux
@pytest.mark.parametrize("lacks_function", [False, True])
def test_secret_is_in_memory_and_not_inherited(monkeypatch, lacks_function):
    if lacks_function:
        monkeypatch.delattr(os, "memfd_create", raising=False)
    with calls.secret_file(b"secret") as name:
        path = Path(name)
        assert path.read_bytes() == b"secret"
        assert path.readlink().name.startswith("memfd:")
        assert not os.get_inheritable(int(path.name))
