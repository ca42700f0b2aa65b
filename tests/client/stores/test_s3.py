"""The S3 client with a real server."""

import json
import re
import subprocess
import sys

import pytest

import kstore
from kstore.client.stores.initializing import initialize
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import StoreError
from tests.fix_minio import KEY, REGION, SECRET, Minio, use_environment
from tests.fix_tiered import TieredBroker, WatchedStore

pytestmark = [pytest.mark.minio, pytest.mark.extended]

CALLS = {
    "read": ("a/b", 1),
    "read_range": ("a/b", 0, 1),
    "write": ("a/b", b"1"),
    "swap": ("a/b", b"1", None),
    "copy": ("a/b", "a/c"),
    "delete": (["a/b"],),
    "list_folders": ("a",),
    "delete_folder": ("a",),
}


def refusal(store, method):
    with pytest.raises(StoreError, match=store.address) as raised:
        getattr(store, method)(*CALLS[method])
    assert not re.search("made-up|\n", str(raised.value))
    return str(raised.value)


@pytest.mark.parametrize("method", CALLS)
def test_missing_bucket_is_not_taken_for_a_missing_key(minio, method):
    assert "the bucket does not exist" in refusal(open_store("s3://missing/kstore"), method)


@pytest.mark.parametrize("variable", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"])
def test_wrong_credential_is_named_but_not_shown(minio, monkeypatch, variable):
    monkeypatch.setenv(variable, "made-up-wrong")
    store = open_store(minio.new_bucket())
    for method in CALLS:
        assert f"check {variable}" in refusal(store, method)


@pytest.mark.parametrize("variable", ["AWS_ACCESS_KEY_ID", "AWS_SESSION_TOKEN"])
def test_credential_with_a_line_break_is_refused(minio, monkeypatch, variable):
    monkeypatch.setenv(variable, "made-up\n")
    with pytest.raises(StoreError, match=variable):
        open_store(minio.new_bucket()).read("a/b", 1)


def test_unknown_authority_is_refused_with_the_remedy(minio, monkeypatch, other_pki):
    monkeypatch.setenv("SSL_CERT_FILE", str(other_pki.trust))
    assert re.search("certificate.*SSL_CERT_FILE", refusal(open_store(minio.new_bucket()), "read"))


def test_endpoint_with_the_wrong_scheme_is_named(minio):
    endpoint = minio.endpoint.replace("https", "http")
    assert endpoint in refusal(open_store(minio.new_bucket(), endpoint=endpoint), "read")


@pytest.mark.program("curl")
@pytest.mark.parametrize("missing", ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket"])
def test_initializing_names_a_missing_permission(minio, monkeypatch, missing):
    actions = {"s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket"} - {missing}
    statement = {"Effect": "Allow", "Action": sorted(actions), "Resource": ["arn:aws:s3:::*"]}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    command = ["curl", "-fsS", "--cacert", minio.pki.trust, "--aws-sigv4", f"aws:amz:{REGION}:sts", f"-u{KEY}:{SECRET}"]
    command += ["-d", "Action=AssumeRole&Version=2011-06-15", "--data-urlencode", f"Policy={policy}", minio.endpoint]
    monkeypatch.delenv("LD_PRELOAD", raising=False)  # curl hangs at its start under the sanitizer.
    role = dict(re.findall(r"<(\w+)>([^<]+)<", subprocess.check_output(command, text=True, timeout=60)))
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", role["AccessKeyId"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", role["SecretAccessKey"])
    monkeypatch.setenv("AWS_SESSION_TOKEN", role["SessionToken"])
    with pytest.raises(StoreError, match=f"the credentials need .*{missing}"):
        initialize(open_store(minio.new_bucket()), "cluster")


def test_client_continues_after_an_outage(tmp_path, monkeypatch):
    with Minio(tmp_path) as server:
        use_environment(monkeypatch, server.environment)
        store = open_store(server.new_bucket())
        store.write("a/b", bytes(1 << 20))
        server.stop()
        assert re.search(f"{server.endpoint}.*refused", refusal(store, "read"))
        server.start()
        assert store.read("a/b", 1 << 20).content == bytes(1 << 20)


FORKING = """
import os, sys, kstore
from kstore.client.stores.opening import open_store
store = open_store(sys.argv[1])
store.write("a", b"1")
if not os.fork():
    for call in (lambda: store.read("a", 1), lambda: open_store(sys.argv[1])):
        try:
            call()
        except kstore.ForkedError:
            print("refused")
    sys.exit()
print(os.wait()[1], store.read("a", 1).content)
"""


def test_forked_child_is_refused_and_the_parent_continues(minio):
    output = subprocess.check_output([sys.executable, "-c", FORKING, minio.new_bucket()], text=True, timeout=60)
    assert output == "refused\nrefused\n0 b'1'\n"


def test_broker_and_library_accept_an_endpoint_and_a_region(minio, start_broker, tmp_path):
    address = minio.new_bucket()
    tiered = TieredBroker(start_broker, WatchedStore(tmp_path / "unused"), tmp_path / "data")
    tiered.overrides = minio.broker_settings(address)
    assert tiered.create().fill(23).settle().local_start == 20
    with kstore.LogStore.open(address, readonly=True, endpoint=minio.endpoint, region=REGION) as archive:
        assert [record.offset for record in archive.log("t")] == list(range(20))
