"""`zookeeper.ssl.*` and `zookeeper.set.acl` with Kafka's names. Settings that kazoo lacks are refused.

Files are PEM: `keystore` has the key and its certificates, `truststore` the trusted certificates. Kafka reads the same
files (type PEM). TLS 1.2 and 1.3 are available, as in Python's ssl module.

A key that is not set takes the value of ZooKeeper's system property in KAFKA_OPTS (KIP-515; ZkConfigs.java).

Name and password come from the section Client of the JAAS file that KAFKA_OPTS names. `-Dzookeeper.sasl.clientconfig`
names another section, `-Dzookeeper.sasl.client=false` none (JaasUtils.java).
"""

from collections.abc import Callable, Mapping
from contextlib import suppress

from kstore.cluster.zk.connection.connection_diagnosis import check_files
from kstore.cluster.zk.security import NO_SECURITY, Login, Security, Tls
from kstore.common.config_def import KeyValue
from kstore.errors import ConfigError
from kstore.server.config.config_keys import broker_key

PREFIX = "zookeeper.ssl."
ENABLE, TRUSTSTORE = f"{PREFIX}client.enable", f"{PREFIX}truststore.location"
IDENTIFICATION = f"{PREFIX}endpoint.identification.algorithm"
SECURE = "zookeeper.client.secure"
# Kafka's key -> ZooKeeper's system property.
SYSTEM_PROPERTIES = {
    ENABLE: SECURE,
    IDENTIFICATION: f"{PREFIX}hostnameVerification",
    f"{PREFIX}cipher.suites": f"{PREFIX}ciphersuites",
    f"{PREFIX}crl.enable": f"{PREFIX}crl",
    f"{PREFIX}enabled.protocols": f"{PREFIX}enabledProtocols",
    f"{PREFIX}keystore.location": f"{PREFIX}keyStore.location",
    f"{PREFIX}keystore.password": f"{PREFIX}keyStore.password",
    f"{PREFIX}keystore.type": f"{PREFIX}keyStore.type",
    f"{PREFIX}ocsp.enable": f"{PREFIX}ocsp",
    f"{PREFIX}protocol": f"{PREFIX}protocol",
    TRUSTSTORE: f"{PREFIX}trustStore.location",
    f"{PREFIX}truststore.password": f"{PREFIX}trustStore.password",
    f"{PREFIX}truststore.type": f"{PREFIX}trustStore.type",
}
OFFERED = {"TLSv1.2", "TLSv1.3"}
# The JAAS login modules from which ZooKeeper takes name and password.
LOGIN_MODULES = ("DigestLoginModule", "PlainLoginModule", "ScramLoginModule")

type Fault = Callable[[str, str], None]


class _Settings:
    """The `zookeeper.*` keys. A key that is not set takes the value of its system property."""

    def __init__(self, given: Mapping[str, str], properties: Mapping[str, str], tell: Fault) -> None:
        self.given = given
        self.properties = properties
        self.has_faults = False
        self._tell = tell

    def is_from_property(self, name: str) -> bool:
        return name not in self.given and SYSTEM_PROPERTIES.get(name) in self.properties

    def value(self, name: str) -> KeyValue:
        """Raises ConfigError for an invalid system property."""
        key = broker_key(name)
        assert key is not None
        if not self.is_from_property(name):
            return key.parse(self.given.get(name, key.default))
        text = self.properties[SYSTEM_PROPERTIES[name]]
        if (name == IDENTIFICATION or key.default == "false") and text.lower() not in ("true", "false"):
            raise ConfigError(f"KAFKA_OPTS: -D{SYSTEM_PROPERTIES[name]}: {text!r} is neither true nor false")
        if name == IDENTIFICATION:
            return "HTTPS" if text.lower() == "true" else ""
        return key.parse(text)

    def fault(self, name: str, description: str) -> None:
        self.has_faults = True
        source = f"from -D{SYSTEM_PROPERTIES[name]} in KAFKA_OPTS: " if self.is_from_property(name) else ""
        self._tell(name, source + description)


def zookeeper_security(
    given: Mapping[str, str], environment: Mapping[str, str], fault: Fault, warn: Callable[[str], None]
) -> Security:
    """The security settings for `zookeeper.connect`. Calls `fault(key, description)` for each unsupported one."""
    try:
        login = login_from(environment)
        settings = _Settings(given, _system_properties(environment), fault)
        tls = _tls_if_enabled(settings, warn)
    except ConfigError as error:
        fault("zookeeper.connect", str(error))
        return NO_SECURITY
    set_acl = bool(settings.value("zookeeper.set.acl"))
    if set_acl and login is None and (tls is None or tls.keystore is None):
        fault(
            "zookeeper.set.acl",
            "znodes with ACLs need an owner: give a JAAS file with a Client section in KAFKA_OPTS, or"
            " zookeeper.ssl.keystore.location",
        )
    return Security(tls, login, set_acl)


def login_from(environment: Mapping[str, str]) -> Login | None:
    """The login for ZooKeeper.

    None if no JAAS file is named, or it has no section for ZooKeeper. Raises ConfigError.
    """
    if not (properties := _system_properties(environment)):
        return None
    from kstore.security.jaas import LOGIN_FILE, login_of, read_section

    if properties.get("zookeeper.sasl.client", "true").lower() == "false":
        return None
    section = properties.get("zookeeper.sasl.clientconfig", "Client")
    modules = read_section(properties, section)
    if modules is None:
        return None
    source = f"{properties[LOGIN_FILE]}: {section}"
    if modules and not modules[0].name.endswith(LOGIN_MODULES):
        raise ConfigError(f"{source} logs in with {modules[0].name}; kstore supports only DigestLoginModule")
    login = login_of(modules, source)
    return Login(login.username, login.password)


def _system_properties(environment: Mapping[str, str]) -> dict[str, str]:
    if "KAFKA_OPTS" not in environment:
        return {}
    from kstore.security.jaas import system_properties

    return system_properties(environment)


def _tls_if_enabled(settings: _Settings, warn: Callable[[str], None]) -> Tls | None:
    """Raises ConfigError."""
    properties = [name for name in settings.properties if name.startswith(PREFIX) or name == SECURE]
    if not settings.value(ENABLE):
        unused = [name for name, text in settings.given.items() if name.startswith(PREFIX) and name != ENABLE and text]
        unused += [f"-D{name}" for name in properties if name != SECURE or settings.properties[name].lower() == "true"]
        text = f"the connection to ZooKeeper has no TLS without {ENABLE}=true; no effect: {', '.join(unused)}"
        if ENABLE not in settings.given and any(name.endswith(".location") for name in unused):
            settings.fault(ENABLE, f"is not set, so {text}. Set it, or leave those out")
        elif unused:
            warn(text)
        return None
    for name in properties:
        if name not in SYSTEM_PROPERTIES.values():
            raise ConfigError(f"KAFKA_OPTS: kstore does not support -D{name}; leave it out")
    if settings.is_from_property(f"{PREFIX}protocol"):
        warn(f"-D{PREFIX}protocol has no effect: kstore offers TLSv1.2 and TLSv1.3")
    if settings.value(TRUSTSTORE) == "":
        settings.fault(TRUSTSTORE, "is empty; name a file, or leave the key out to trust all public authorities")
    tls = _tls(settings)
    if tls.truststore and not settings.has_faults:
        _check_authorities(tls.truststore, warn)
    return tls


def _check_authorities(path: str, warn: Callable[[str], None]) -> None:
    from kstore.security import key_stores

    # OpenSSL has accepted the file, and it knows more kinds of PEM blocks.
    with suppress(ConfigError):
        store = key_stores.read_trust_store({key_stores.TRUSTSTORE: path})
        for warning in store._replace(source=TRUSTSTORE).warnings if store else ():
            warn(warning)


def _default_trust(properties: Mapping[str, str]) -> str | None:
    """The certificates of `-Djavax.net.ssl.trustStore`. Raises ConfigError."""
    if not properties:
        return None
    from kstore.security.key_stores import read_trust_store, with_java_trust_store

    store = read_trust_store(with_java_trust_store({}, properties))
    return None if store is None else store.pem


def _tls(settings: _Settings) -> Tls:
    value, fault = settings.value, settings.fault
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
            fault(PREFIX + key, "kstore does not check whether a certificate was revoked; leave it out")
    protocols = value(f"{PREFIX}enabled.protocols")
    if protocols and set(protocols) != OFFERED:
        fault(f"{PREFIX}enabled.protocols", "kstore always offers both TLSv1.2 and TLSv1.3; leave it out")
    if value(f"{PREFIX}cipher.suites"):
        fault(f"{PREFIX}cipher.suites", "kstore offers the cipher suites of Python's ssl module; leave it out")
    algorithm = str(value(IDENTIFICATION) or "")
    if algorithm.upper() not in ("", "HTTPS"):
        fault(IDENTIFICATION, f"{algorithm!r} is neither HTTPS nor empty")
    tls = Tls(files["keystore"], value(f"{PREFIX}keystore.password"), files["truststore"], algorithm.upper() == "HTTPS")
    if tls.truststore is None:
        tls = tls._replace(default_trust=_default_trust(settings.properties))
    if not settings.has_faults and (wrong := check_files(tls)):
        fault(ENABLE, wrong)
    return tls
