import sys

import pytest

from kstore.client.stores.opening import open_store
from kstore.client.stores.store import StoreError
from kstore.server.config.remote_store import read_remote_store
from tests.fix_minio import client_environment, use_environment
from tests.judge.java import free_port


@pytest.fixture(autouse=True)
def environment(monkeypatch):
    use_environment(monkeypatch, client_environment(f"http://127.0.0.1:{free_port()}"))


@pytest.mark.parametrize(
    ("address", "options", "message"),
    [
        ("/plain/path", {}, "'/plain/path' is not the address"),
        ("file://relative", {}, "file:///path"),
        ("s3://key:made-up@bucket/prefix", {}, "hidden.@bucket"),
        ("s3://bucket/prefix?secret=made-up", {}, "is not the address"),
        ("s3://bucket/a//b", {}, "s3://bucket/a//b"),
        ("s3://bucket", {"endpoint": "127.0.0.1:9"}, "is not like https"),
        ("s3://bucket", {"endpoint": "http://127.0.0.1:99999"}, "is not like https"),
        ("s3://bucket", {"endpoint": "http://127.0.0.256:9"}, "is not like https"),
        ("s3://bucket", {"endpoint": "http://[::1::]:9"}, "is not like https"),
        ("s3://bucket", {"endpoint": "http://key:made-up@127.0.0.1"}, "hidden"),
        ("s3://bucket", {"region": "us east"}, "'us east'"),
    ],
)
def test_unusable_address_is_refused_without_its_secrets(address, options, message):
    with pytest.raises(StoreError, match=message) as raised:
        open_store(address, **options)
    assert "made-up" not in str(raised.value)
    warnings = []
    read_remote_store({f"rsm.config.{key}": text for key, text in {"url": address, **options}.items()}, warnings.append)
    assert str(raised.value) in warnings[0]


def test_only_s3_needs_obstore(monkeypatch, tmp_path):
    monkeypatch.setitem(sys.modules, "obstore", None)
    monkeypatch.delitem(sys.modules, "kstore.client.stores.s3", raising=False)
    monkeypatch.delattr("kstore.client.stores.s3", raising=False)
    assert open_store(tmp_path.as_uri()).list_folders("") == []
    with pytest.raises(StoreError, match="needs the package obstore"):
        open_store("s3://bucket")
