import pytest

from kstore.errors import ConfigError
from kstore.server.config.authorizer_config import STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZER
from kstore.server.config.server_config import ServerConfig


def config(*overrides):
    return ServerConfig.from_arguments("data", 0, [f"authorizer.class.name={STANDARD_AUTHORIZER}", *overrides])


def test_super_users_are_separated_by_semicolons():
    found = config("super.users=User:CN=a,O=b; User:c;")
    assert found.authorizer.super_users == {"User:CN=a,O=b", "User:c"}
    assert found.notes == []


@pytest.mark.parametrize(
    ("override", "message"),
    [
        (f"authorizer.class.name={ZOOKEEPER_AUTHORIZER}", f"without zookeeper.connect; write {STANDARD_AUTHORIZER}"),
        ("zookeeper.connect=127.0.0.1:2181", f"with zookeeper.connect; write {ZOOKEEPER_AUTHORIZER}"),
        ("authorizer.class.name=org.example.Mine", "cannot load the Java class org.example.Mine"),
        ("super.users=admin", "'admin' is not of the form User:name"),
        ("allow.everyone.if.no.acl.found=yes", "'yes' is neither true nor false"),
        ("authorizer.zookeeper.url=other:2181", "authorizer.zookeeper.url"),
    ],
)
def test_mistake_stops_the_start(override, message):
    with pytest.raises(ConfigError, match=message):
        config(override)
