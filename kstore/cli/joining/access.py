"""Checks that the cluster will expose no user or ACL, and that the broker may send requests to itself."""

import os
import ssl

from kstore._native.system_clock import SystemClock
from kstore.cluster.access.acl import CLUSTER_NAME, Action, Operation, ResourceType
from kstore.cluster.access.records import StoredUsers, stored_acls, stored_credentials
from kstore.cluster.access.rules import AccessRules, group_by_pattern
from kstore.cluster.image import BROKER_RESOURCE, ClusterImage
from kstore.errors import ConfigError
from kstore.security.certificate import parse_certificate
from kstore.security.key_stores import read_key_store
from kstore.security.principal_mapping import RULES, PrincipalMapping
from kstore.server.authentication.secured_listener import SecuredListener
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.config.listener_security import CLIENT_AUTH
from kstore.server.config.mistakes.super_users import ANONYMOUS
from kstore.server.config.server_config import ServerConfig
from kstore.server.config.stored_passwords import is_encrypted


def check_access(config: ServerConfig, image: ClusterImage) -> None:
    """Raises ConfigError."""
    acls = [acl for _, acl in stored_acls(image)]
    keys = [key for (kind, _), values in image.configs.items() if kind == BROKER_RESOURCE for key in values]
    has_secrets = acls or StoredUsers().of(image) or any(is_encrypted(key, config) for key in keys)
    if has_secrets and not config.zookeeper_security.set_acl:
        raise ConfigError(
            "the broker has users, ACLs or passwords, which every client of ZooKeeper could then read and change. Set"
            " zookeeper.set.acl=true, with TLS or a login for ZooKeeper (docs/cluster/setup.md)"
        )
    name, secured = config.inter_broker_listener, SecuredListeners(config, SystemClock(), os.environ)
    principal = _principal_on(secured.by_name[name], image) if name in secured.by_name else ANONYMOUS
    if config.authorizer is None:
        return
    rules = AccessRules(**config.authorizer._asdict())
    for pattern, own in group_by_pattern(acls).items():
        rules.replace(pattern, own)
    host = next(each.host for each in config.advertised_listeners if each.listener == name)
    if not rules.allows(principal, host, Action(Operation.CLUSTER_ACTION, ResourceType.CLUSTER), CLUSTER_NAME):
        remedy = "give the brokers a listener with a login" if principal == ANONYMOUS else "add it to super.users"
        raise ConfigError(
            f"the brokers would connect to each other on {name} as {principal}, who may not act as a broker: {remedy}"
            " (docs/security/setup.md)"
        )


def _principal_on(listener: SecuredListener, image: ClusterImage) -> str:
    assert listener.client is not None
    _, mechanism, login = listener.client
    if login is not None:
        credentials = stored_credentials(image, login.username)
        if not listener.has_user(login.username, mechanism, lambda _, kind: credentials.get(kind)):
            raise ConfigError(
                f"the brokers would log in on {listener.name} as {login.username}, but {mechanism} has no such user:"
                " add it while the broker is still standalone"
            )
        return f"User:{login.username}"
    settings = listener.source.settings
    if settings.get(CLIENT_AUTH, "none").lower() == "none" or (keys := read_key_store(settings)) is None:
        return ANONYMOUS
    first = keys.chain_pem.partition(ssl.PEM_FOOTER)[0].strip() + f"\n{ssl.PEM_FOOTER}"
    subject = parse_certificate(ssl.PEM_cert_to_DER_cert(first)).subject
    return f"User:{PrincipalMapping(settings.get(RULES, '')).user_name(subject)}"
