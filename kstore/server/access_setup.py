"""Loads the ACLs and users of a broker, before it accepts its first connection."""

import logging

from kstore.cluster.access.acl import CLUSTER_NAME, ResourceType
from kstore.cluster.access.rules import AccessRules
from kstore.errors import SessionLostError
from kstore.server.access.authorizer import Authorizer
from kstore.server.access.metadata_stores import MetadataAcls, MetadataUsers
from kstore.server.context import Context

log = logging.getLogger(__name__)


async def load_access(context: Context) -> None:
    """Sets `context.authorizer` and `context.users`. Raises SessionLostError, CorruptMetadataError."""
    rules = None
    if config := context.config.authorizer:
        rules = AccessRules(super_users=config.super_users, is_open_without_acls=config.is_open_without_acls)
    if context.cluster is None:
        context.authorizer = Authorizer(None if rules is None else MetadataAcls(context.topics, rules))
        context.users = MetadataUsers(context.topics)
    else:
        await _load_from_zookeeper(context, rules)
    if rules is not None and rules.is_open(ResourceType.CLUSTER, CLUSTER_NAME):
        log.warning("the cluster has no ACL: with allow.everyone.if.no.acl.found, every client may administer it")


async def _load_from_zookeeper(context: Context, rules: AccessRules | None) -> None:
    # Imported only in a cluster.
    from kstore.server.access.zookeeper_stores import ZooKeeperAcls, ZooKeeperUsers

    cluster = context.require_cluster()
    acls = None
    if rules is not None:
        acls = ZooKeeperAcls(cluster.session, rules, context.clock, context.start_task)
        await cluster.session.with_retries(acls.start)
        cluster.on_connected.append(acls.update_soon)
    context.authorizer = Authorizer(acls)
    users = context.users = ZooKeeperUsers(cluster.session, context.clock, context.start_task)
    if any(protocol.startswith("SASL") for protocol in context.config.protocols.values()):
        await cluster.session.with_retries(users.update)
        cluster.on_connected.append(users.update_soon)
    if context.config.zookeeper_security.set_acl:
        context.start_task(_warn_of_open_znodes(context))


async def _warn_of_open_znodes(context: Context) -> None:
    """Runs beside the start, because it reads some znodes for each topic, user and ACL."""
    from kstore.cluster.zk.open_znodes import find_open_znode

    session = context.require_cluster().session
    try:
        path = await find_open_znode(session)
    except SessionLostError as error:
        if not session.is_closed:
            log.warning("the ACLs of the znodes were not checked: %s", error)
        return
    if path is not None:
        log.warning(
            "zookeeper.set.acl protects only new znodes, and %r is open to every client of ZooKeeper. When all brokers"
            " have that key, run: kstore cluster close-zookeeper --server-config FILE",
            path,
        )
