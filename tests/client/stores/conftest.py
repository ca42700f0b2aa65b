import pytest

from tests.fix_minio import use_environment


@pytest.fixture(
    params=[
        "directory",
        pytest.param("minio", marks=[pytest.mark.minio, pytest.mark.extended]),
        pytest.param("minio-versioned", marks=[pytest.mark.minio, pytest.mark.extended]),
        pytest.param("seaweedfs", marks=[pytest.mark.seaweedfs, pytest.mark.extended]),
    ]
)
def address(request, tmp_path, monkeypatch):
    """An empty store of each kind."""
    kind, _, versioned = request.param.partition("-")
    if kind == "directory":
        (tmp_path / "store").mkdir()
        return (tmp_path / "store").as_uri()
    server = request.getfixturevalue(f"{kind}_server")
    use_environment(monkeypatch, server.environment)
    return server.new_bucket(is_versioned=bool(versioned))
