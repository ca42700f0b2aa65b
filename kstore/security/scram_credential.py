"""The values that a broker stores instead of a SCRAM user's password (RFC 5802; ScramCredential.java).

Every broker imports this module. hashlib is imported on first use, because it initializes OpenSSL, which takes memory.
"""

import os
from typing import NamedTuple, Self

# Mechanism -> the name of its hash in hashlib.
HASHES = {"SCRAM-SHA-256": "sha256", "SCRAM-SHA-512": "sha512"}
MIN_ITERATIONS = 4096
MAX_ITERATIONS = 16384
SALT_BYTES = 32


def salt_password(mechanism: str, password: str, salt: bytes, iterations: int) -> bytes:
    """Computes SCRAM's salted password with PBKDF2. As in Kafka, the password is not normalized."""
    import hashlib

    return hashlib.pbkdf2_hmac(HASHES[mechanism], password.encode(), salt, iterations)


class ScramCredential(NamedTuple):
    salt: bytes
    stored_key: bytes
    server_key: bytes
    iterations: int

    @classmethod
    def from_password(cls, mechanism: str, password: str, iterations: int = MIN_ITERATIONS) -> Self:
        salt = os.urandom(SALT_BYTES)
        salted_password = salt_password(mechanism, password, salt, iterations)
        return cls.from_salted_password(mechanism, salted_password, salt, iterations)

    @classmethod
    def from_salted_password(cls, mechanism: str, salted_password: bytes, salt: bytes, iterations: int) -> Self:
        import hashlib
        import hmac

        digest = HASHES[mechanism]
        stored_key = hashlib.new(digest, hmac.digest(salted_password, b"Client Key", digest)).digest()
        return cls(salt, stored_key, hmac.digest(salted_password, b"Server Key", digest), iterations)

    def __repr__(self) -> str:
        return f"ScramCredential(iterations={self.iterations})"
