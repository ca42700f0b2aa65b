"""The token endpoint of the fixtures' issuer. The examples of docs/testing/pytest.md use it with librdkafka."""

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

import jwt
import pytest

from kstore.testing import EphemeralCluster, TokenIssuer
from tests.judge.oauth import verdict

FORM = "grant_type=client_credentials&client_id=app&client_secret=secret"


def post(issuer: TokenIssuer, form: str) -> tuple[int, Any]:
    with closing(HTTPConnection(issuer.url.removeprefix("http://"))) as connection:
        connection.request("POST", "/token", form)
        response = connection.getresponse()
        return response.status, json.load(response)


def test_granted_token_passes_at_each_broker_of_a_cluster(kstore_issuer: TokenIssuer, process: bool) -> None:
    kstore_issuer.lifetime_s, kstore_issuer.claims = 600, {"team": "a"}
    _, granted = post(kstore_issuer, f"{FORM}&scope=read")
    claims = jwt.decode(granted["access_token"], options={"verify_signature": False})
    assert (claims["sub"], claims["scope"], claims["team"], granted["expires_in"]) == ("app", "read", "a", 600)
    with EphemeralCluster(2, config=kstore_issuer.broker_config(), process=process) as cluster:
        ports = [int(address.rpartition(":")[2]) for address in cluster.brokers.values()]
        assert [verdict(port, granted["access_token"]) for port in ports] == ["accepted"] * 2


@pytest.mark.parametrize(
    ("form", "status", "error"),
    [(f"{FORM}x", 401, "invalid_client"), ("grant_type=password", 400, "unsupported_grant_type")],
)
def test_bad_grant_is_refused(kstore_issuer: TokenIssuer, form: str, status: int, error: str) -> None:
    assert post(kstore_issuer, form) == (status, {"error": error})
