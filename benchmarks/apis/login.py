"""The requests of a SASL login, without the socket.

kstore's own client does not fit, because it derives the SCRAM key for each login and so needs more CPU than the broker.
"""

import base64
import functools
import hashlib
import hmac
import os
from collections.abc import Generator
from contextlib import suppress
from typing import Any

from benchmarks.apis.wire import Frame, Wire, build_frame, frame_of
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.sasl_authenticate import SaslAuthenticateRequest
from kstore.security.scram_credential import HASHES, salt_password
from tests.judge.secured_listeners import PASSWORD, USER

PLAIN, SCRAM = "PLAIN", "SCRAM-SHA-512"
DIGEST = HASHES[SCRAM]
VERSIONS = build_frame(Api.API_VERSIONS, 3, client_software_name="bench", client_software_version="1")
HANDSHAKES = {mechanism: build_frame(Api.SASL_HANDSHAKE, 1, mechanism=mechanism) for mechanism in (PLAIN, SCRAM)}


def login_requests(mechanism: str) -> Generator[Frame, Any]:
    """Yields each request of a new connection, and receives its decoded response."""
    yield VERSIONS
    yield HANDSHAKES[mechanism]
    if mechanism == PLAIN:
        yield authenticate(f"\0{USER}\0{PASSWORD}".encode())
        return
    first = f"n={USER},r={os.urandom(12).hex()}".encode()
    response = yield authenticate(b"n,," + first)
    yield authenticate(scram_proof(first, bytes(response.auth_bytes)))


def authenticate(token: bytes) -> Frame:
    return frame_of(SaslAuthenticateRequest(auth_bytes=token), 2)


def scram_proof(first: bytes, challenge: bytes) -> bytes:
    """The client's final message (RFC 5802)."""
    nonce, salt, iterations = challenge.split(b",")
    key = client_key(base64.b64decode(salt.removeprefix(b"s=")), int(iterations.removeprefix(b"i=")))
    final = b"c=biws," + nonce
    signature = hmac.digest(hashlib.new(DIGEST, key).digest(), b",".join([first, challenge, final]), DIGEST)
    return final + b",p=" + base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))


@functools.cache
def client_key(salt: bytes, iterations: int) -> bytes:
    return hmac.digest(salt_password(SCRAM, PASSWORD, salt, iterations), b"Client Key", DIGEST)


def log_in(wire: Wire, mechanism: str) -> None:
    requests, response = login_requests(mechanism), None
    with suppress(StopIteration):
        while True:
            response = wire.query(requests.send(response))
