"""A setting that asks for a protection is an error if the protection would take effect nowhere."""

import pytest

from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig

SASL_SSL = "listeners=SASL_SSL://:1 sasl.enabled.mechanisms=PLAIN"
SASL = "listeners=SASL_PLAINTEXT://:1 sasl.enabled.mechanisms=PLAIN"
SSL = "listeners=SSL://:1"
SECURED_CONTROLLER = "node.id=1 controller.listener.names=C listener.security.protocol.map=C:SSL,SASL_SSL:SASL_SSL"
UNDER_CONTROLLERS = (
    f"{SASL_SSL} {SECURED_CONTROLLER} inter.broker.listener.name=SASL_SSL process.roles=broker"
    " controller.quorum.voters=9@127.0.0.1:2"
)
TIERED = "remote.log.storage.system.enable=true rsm.config.url=file:///archive"


def load(others: str, line: str) -> ServerConfig:
    return ServerConfig.from_arguments("data", 0, [*others.split(), line])


@pytest.mark.parametrize("defaults", ["safe", "kafka"])
@pytest.mark.parametrize(
    ("others", "line"),
    [
        (SASL_SSL, "ssl.client.auth=required"),
        (UNDER_CONTROLLERS, "ssl.client.auth=required"),
        (f"{SSL} listener.name.ssl.ssl.client.auth=none", "ssl.client.auth=required"),
        (SSL, "listener.name.sll.ssl.client.auth=required"),
        (SSL, "listener.name.SSL.ssl.client.auth=required"),
        (SSL, "sasl.enabled.mechanisms=PLAIN"),
        (SSL, "listener.name.ssl.plain.sasl.jaas.config=secret"),
        (SSL, "connections.max.reauth.ms=1000"),
        (SASL, "ssl.keystore.location=broker.pem"),
        (SASL, "sasl.oauthbearer.expected.audience=kafka"),
        ("", "super.users=User:admin"),
        ("", "allow.everyone.if.no.acl.found=false"),
        ("", "create.topic.policy.class.name=a.Policy"),
        ("", "alter.config.policy.class.name=a.Policy"),
        ("", "principal.builder.class=a.Builder"),
        ("", "password.encoder.secret=secret"),
        ("", "listener.name.plaintext.max.connection.creation.rate=10"),
        (TIERED, "rsm.config.encryption.enabled=true"),
    ],
)
def test_protection_without_effect_is_refused(defaults: str, others: str, line: str) -> None:
    with pytest.raises(ConfigError) as raised:
        load(f"{others} kstore.defaults={defaults}", line)
    (fault,) = str(raised.value).splitlines()
    assert fault.startswith(f"--override: {line.partition('=')[0]}: ")
    assert "'secret'" not in fault


@pytest.mark.parametrize(
    ("others", "line"),
    [
        (f"{SASL_SSL} listeners=SASL_SSL://:1,SSL://:2", "ssl.client.auth=required"),
        (f"{SASL_SSL} listener.name.sasl_ssl.ssl.client.auth=required", "ssl.client.auth=required"),
        (f"{SASL_SSL} {SECURED_CONTROLLER}", "listener.name.c.ssl.client.auth=required"),
        (SASL_SSL, "ssl.client.auth=none"),
        (SASL_SSL, "sasl.jaas.config=of a client"),
        (SASL, "ssl.enabled.protocols=TLSv1.2,TLSv1.3"),
        ("", "super.users="),
        ("", "allow.everyone.if.no.acl.found=true"),
        ("", "create.topic.policy.class.name="),
        ("", "max.connection.creation.rate=2147483647"),
    ],
)
def test_setting_that_takes_effect_somewhere_or_asks_for_nothing_is_accepted(others: str, line: str) -> None:
    load(others, line)


def test_stored_value_without_effect_does_not_stop_the_start() -> None:
    changed = load(SSL, "node.id=1").with_dynamic({}, {"listener.name.old.ssl.keystore.location": "old.pem"})
    assert "has no effect" in changed.warnings[-1]
