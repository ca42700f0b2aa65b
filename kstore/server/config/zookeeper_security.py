"""`zookeeper.ssl.*` and `zookeeper.set.acl` with Kafka's names. What kazoo does not support is refused.

Files are PEM: `keystore` has the key and its certificates, `truststore` the trusted certificates. Kafka reads the same
files (type PEM). TLS 1.2 and 1.3 are available, as in Python's ssl module.

Name and password come from the section Client of the JAAS file that KAFKA_OPTS names. `-Dzookeeper.sasl.clientconfig`
names another section, `-Dzookeeper.sasl.client=false` none (JaasUtils.java).
"""

from collections.abc import Callable, Mapping

from kstore.cluster.zk.connection_diagnosis import check_files
from kstore.cluster.zk.security import NO_SECURITY, Login, Security, Tls
from kstore.config_def import KeyValue
from kstore.errors import ConfigError

PREFIX = "zookeeper.ssl."
OFFERED = {"TLSv1.2", "TLSv1.3"}
# The JAAS login modules from which ZooKeeper takes name and password.
LOGIN_MODULES = ("DigestLoginModule", "PlainLoginModule", "ScramLoginModule")

Fault = Callable[[str, str], None]


def zookeeper_security(value: Callable[[str], KeyValue], environment: Mapping[str, str], fault: Fault) -> Security:
    """The security settings for `zookeeper.connect`. Calls `fault(key, description)` for each unsupported one."""
    tls = _tls(value, fault) if value("zookeeper.ssl.client.enable") else None
    try:
        login = login_from(environment)
    except ConfigError as error:
        fault("zookeeper.connect", str(error))
        return NO_SECURITY
    set_acl = bool(value("zookeeper.set.acl"))
    if set_acl and login is None and (tls is None or tls.keystore is None):
        fault(
            "zookeeper.set.acl",
            "znodes can belong only to somebody: give a JAAS file with a Client section in KAFKA_OPTS, or"
            " zookeeper.ssl.keystore.location",
        )
    return Security(tls, login, set_acl)


def login_from(environment: Mapping[str, str]) -> Login | None:
    """The login for ZooKeeper.

    None if no JAAS file is named, or it has no section for ZooKeeper. Raises ConfigError.
    """
    if "KAFKA_OPTS" not in environment:
        return None
    from kstore.security.jaas import LOGIN_FILE, login_of, read_section, system_properties

    properties = system_properties(environment)
    if properties.get("zookeeper.sasl.client", "true").lower() == "false":
        return None
    section = properties.get("zookeeper.sasl.clientconfig", "Client")
    modules = read_section(properties, section)
    if modules is None:
        return None
    source = f"{properties[LOGIN_FILE]}: {section}"
    if modules and not modules[0].name.endswith(LOGIN_MODULES):
        raise ConfigError(f"{source} is a login by {modules[0].name}; kstore has DigestLoginModule only")
    login = login_of(modules, source)
    return Login(login.username, login.password)


def _tls(value: Callable[[str], KeyValue], tell: Fault) -> Tls:
    faults = 0

    def fault(key: str, what: str) -> None:
        nonlocal faults
        faults += 1
        tell(key, what)

    files = {}
    for name in ("keystore", "truststore"):
        location, kind = value(f"{PREFIX}{name}.location"), value(f"{PREFIX}{name}.type")
        if location and not (str(kind).upper() == "PEM" if kind else str(location).endswith(".pem")):
            said = f"is of type {kind}" if kind else f"{location} does not end in .pem"
            fault(f"{PREFIX}{name}.location", f"{said}; kstore reads PEM files, and so does Kafka with type PEM")
        files[name] = location or None
    if value(f"{PREFIX}truststore.password"):
        fault(f"{PREFIX}truststore.password", "certificates in a PEM file have no password; leave it out")
    for key in ("crl.enable", "ocsp.enable"):
        if value(PREFIX + key):
            fault(PREFIX + key, "kstore does not ask whether a certificate was revoked; leave it out")
    protocols = value(f"{PREFIX}enabled.protocols")
    if protocols and set(protocols) != OFFERED:
        fault(f"{PREFIX}enabled.protocols", "kstore offers TLSv1.2 and TLSv1.3, neither alone; leave it out")
    if value(f"{PREFIX}cipher.suites"):
        fault(f"{PREFIX}cipher.suites", "kstore offers those that Python's ssl module does; leave it out")
    algorithm = str(value(f"{PREFIX}endpoint.identification.algorithm") or "")
    if algorithm.upper() not in ("", "HTTPS"):
        fault(f"{PREFIX}endpoint.identification.algorithm", f"{algorithm!r} is neither HTTPS nor empty")
    tls = Tls(files["keystore"], value(f"{PREFIX}keystore.password"), files["truststore"], algorithm.upper() == "HTTPS")
    if not faults and (wrong := check_files(tls)):
        fault(f"{PREFIX}client.enable", wrong)
    return tls
