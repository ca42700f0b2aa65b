"""Checks that the cluster will expose no user or ACL, and that the broker may send requests to itself."""

import os
import ssl
from dataclasses import replace
from functools import partial

from kstore._native.system_clock import SystemClock
from kstore.cli.joining.obstacles import Obstacles
from kstore.cluster.access.acl import CLUSTER_NAME, Action, Operation, ResourceType
from kstore.cluster.access.records import StoredUsers, stored_acls, stored_credentials
from kstore.cluster.access.rules import AccessRules, group_by_pattern
from kstore.cluster.image import BROKER_RESOURCE, ClusterImage
from kstore.security.certificate import parse_certificate
from kstore.security.jaas import read_section, system_properties
from kstore.security.key_stores import TRUSTSTORE, read_key_store
from kstore.security.principal_mapping import RULES, PrincipalMapping
from kstore.security.sasl import PLAIN
from kstore.server.authentication.secured_listener import ListenerSource, SecuredListener
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.config.listener_security import CLIENT_AUTH, INTER_BROKER_MECHANISM, JAAS, enabled_mechanisms
from kstore.server.config.mistakes.super_users import ANONYMOUS
from kstore.server.config.server_config import ServerConfig
from kstore.server.config.stored_passwords import is_encrypted

TRUST_REMEDY = (
    f"Brokers check each other's certificates, so {TRUSTSTORE} must have the authority that has signed them, such as"
    " certs/ca.pem"
)


def check_access(config: ServerConfig, image: ClusterImage, obstacles: Obstacles, *, sets_acl: bool) -> None:
    acls = [acl for _, acl in stored_acls(image)]
    keys = [key for (kind, _), values in image.configs.items() if kind == BROKER_RESOURCE for key in values]
    has_secrets = acls or StoredUsers().of(image) or any(is_encrypted(key, config) for key in keys)
    if has_secrets and not sets_acl:
        obstacles.add(
            "zookeeper.set.acl: the broker has users, ACLs or passwords, which every client of ZooKeeper could read and"
            " change. Set zookeeper.set.acl=true, with a JAAS file in KAFKA_OPTS or a zookeeper.ssl.keystore.location"
            ' (docs/cluster/setup.md, "Protect the connection to ZooKeeper")'
        )
    name, principal = config.inter_broker_listener, None
    with obstacles.noting():
        principal = _check_listeners(config, image, obstacles)
    if config.authorizer is None or principal is None:
        return
    rules = AccessRules(**config.authorizer._asdict())
    for pattern, own in group_by_pattern(acls).items():
        rules.replace(pattern, own)
    host = next(each.host for each in config.advertised_listeners if each.listener == name)
    if not rules.allows(principal, host, Action(Operation.CLUSTER_ACTION, ResourceType.CLUSTER), CLUSTER_NAME):
        key, remedy = "super.users", "add it to this key"
        if principal == ANONYMOUS:
            key, remedy = "inter.broker.listener.name", "name a listener with a login"
        obstacles.add(
            f"{key}: the brokers would connect to each other on {name} as {principal}, who may not act as a broker:"
            f" {remedy} (docs/security/setup.md)"
        )


def _check_listeners(config: ServerConfig, image: ClusterImage, obstacles: Obstacles) -> str | None:
    """Returns the principal of the brokers, if it is known. Raises ConfigError.

    A listener stops loading at its first fault, so its TLS and its SASL are loaded separately.
    """
    properties = system_properties(os.environ)
    read, count = partial(read_section, properties), len(obstacles.texts)
    principal: str | None = ANONYMOUS
    for name, protocol in config.protocols.items():
        source = ListenerSource.of(config, name, properties)
        own: str | None = ANONYMOUS
        if protocol.endswith("SSL"):
            tls, own = replace(source, protocol="SSL"), None
            with obstacles.noting():
                own = _principal_of_certificate(SecuredListener(replace(tls, is_for_brokers=False), read))
                with obstacles.noting(TRUST_REMEDY):
                    SecuredListener(tls, read)
        if protocol.startswith("SASL"):
            sasl, own = replace(source, protocol="SASL_PLAINTEXT"), None
            with obstacles.noting():
                SecuredListener(replace(sasl, is_for_brokers=False), read)
                with obstacles.noting(_login_remedy(sasl)):
                    own = _principal_of_login(SecuredListener(sasl, read), image, obstacles)
        if name == config.inter_broker_listener:
            principal = own
    if len(obstacles.texts) == count:
        SecuredListeners(config, SystemClock(), os.environ)  # It has further checks.
    return principal


def _login_remedy(source: ListenerSource) -> str:
    enabled, chosen = enabled_mechanisms(source.settings), source.settings.get(INTER_BROKER_MECHANISM)
    mechanism = chosen if chosen in enabled else enabled[0]
    first = "" if chosen in enabled else f"Set {INTER_BROKER_MECHANISM}={mechanism}. "
    return (
        f'{first}The brokers need username="NAME" password="PASSWORD" in {_login_key(source.name, mechanism)}. That'
        f" user must exist, and with an authorizer be in super.users. {_user_remedy(mechanism)}"
    )


def _login_key(listener: str, mechanism: str) -> str:
    return f"listener.name.{listener.lower()}.{mechanism.lower()}.{JAAS}"


def _user_remedy(mechanism: str) -> str:
    if mechanism == PLAIN:
        return 'To add the user, write user_NAME="PASSWORD" there too'
    return f"To add the user, run `kstore users add NAME --mechanism {mechanism}` before the join"


def _principal_of_login(listener: SecuredListener, image: ClusterImage, obstacles: Obstacles) -> str | None:
    if listener.client is None or listener.client.login is None:
        return None
    mechanism, user = listener.client.mechanism, listener.client.login.username
    credentials = stored_credentials(image, user)
    if not listener.has_user(user, mechanism, lambda _, kind: credentials.get(kind)):
        obstacles.add(
            f"{_login_key(listener.name, mechanism)}: the brokers would log in as {user}, but {mechanism} has no such"
            f" user. {_user_remedy(mechanism)}"
        )
    return f"User:{user}"


def _principal_of_certificate(listener: SecuredListener) -> str:
    settings = listener.source.settings
    if settings.get(CLIENT_AUTH, "none").lower() == "none" or (keys := read_key_store(settings)) is None:
        return ANONYMOUS
    first = keys.chain_pem.partition(ssl.PEM_FOOTER)[0].strip() + f"\n{ssl.PEM_FOOTER}"
    subject = parse_certificate(ssl.PEM_cert_to_DER_cert(first)).subject
    return f"User:{PrincipalMapping(settings.get(RULES, '')).user_name(subject)}"
