"""How a broker authenticates to ZooKeeper, and the ACLs of the znodes that it creates. Only values, without kazoo.

With `set_acl`, only the creator may change a znode. All clients may read it unless it contains secrets. The root znode
of the old consumers is open to all (ZkData.defaultAcls).
"""

from typing import NamedTuple

# Configurations of users and brokers contain passwords, and delegation tokens are secrets themselves
# (ZkData.SensitiveRootPaths).
SENSITIVE = ("/config/users", "/config/brokers", "/delegation_token")
OPEN_TO_ALL = "/consumers"


class Tls(NamedTuple):
    """PEM files. `keystore` has the private key and its certificates, `truststore` the trusted ones.

    `default_trust` is the JVM's default trust store as PEM text. Without both, the system's authorities are trusted.
    """

    keystore: str | None = None
    password: str | None = None
    truststore: str | None = None
    check_hostname: bool = True
    default_trust: str | None = None

    def __repr__(self) -> str:
        return f"Tls(keystore={self.keystore!r}, truststore={self.truststore!r})"


class Login(NamedTuple):
    """SASL with DIGEST-MD5 (ZooKeeper's DigestLoginModule)."""

    username: str
    password: str

    def __repr__(self) -> str:
        return f"Login(username={self.username!r})"


class Security(NamedTuple):
    tls: Tls | None = None
    login: Login | None = None
    set_acl: bool = False


NO_SECURITY = Security()


def is_open_to_all(path: str) -> bool:
    return path == OPEN_TO_ALL


def is_sensitive(path: str) -> bool:
    return path.startswith(SENSITIVE)
