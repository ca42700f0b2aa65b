"""Rows for logins, ACLs, quotas and users. Operators and consoles regularly read all of the last three."""

from benchmarks.apis.login import PLAIN, SCRAM, log_in
from benchmarks.apis.rows.row import Absent, Rows, rare, regular
from benchmarks.apis.rows.state import acl_of, first_topics, set_passwords, set_quotas, some, user_names
from benchmarks.apis.scene import Scene, Step
from benchmarks.apis.wire import Wire
from kstore.protocol.api_keys import Api
from tests.server.access.scene import acl_filter

ROWS = Rows()
LOGIN_APIS = (Api.SASL_HANDSHAKE, Api.SASL_AUTHENTICATE)
ONE_USER = Absent("a login names one user; the load reconnect-storm has many at once")
EXACT_NAME = 0


@ROWS.add(*LOGIN_APIS, small=regular("a new connection with PLAIN"), wide=ONE_USER)
def login_plain(scene: Scene, is_wide: bool) -> Step:
    return lambda: connect_once(scene, PLAIN)


@ROWS.add(*LOGIN_APIS, small=regular("a new connection with SCRAM-SHA-512"), wide=ONE_USER)
def login_scram(scene: Scene, is_wide: bool) -> Step:
    return lambda: connect_once(scene, SCRAM)


def connect_once(scene: Scene, mechanism: str) -> None:
    """Ends with a reset, because thousands of closed connections would use up the client's ports."""
    with Wire(scene.doors.login_port, scene.journal) as wire:
        log_in(wire, mechanism)
        wire.reset()


@ROWS.add(Api.DESCRIBE_ACLS, small=regular("one topic"), wide=regular("all 500 ACLs"))
def describe_acls(scene: Scene, is_wide: bool) -> Step:
    name = None if is_wide else next(iter(scene.many_topics()))
    return scene.repeat(scene.frame(Api.DESCRIBE_ACLS, **acl_filter(resource_name_filter=name)))


@ROWS.add(Api.CREATE_ACLS, Api.DELETE_ACLS, small=rare("create and delete an ACL"), wide=rare("the same for 100"))
def change_acls(scene: Scene, is_wide: bool) -> Step:
    topics = first_topics(scene, 100, is_wide)
    rules = [acl_of("guest", f"Read Topic {name}") for name in topics]
    filters = [acl_filter(resource_name_filter=name, principal_filter="User:guest") for name in topics]
    return scene.sequence(scene.frame(Api.CREATE_ACLS, creations=rules), scene.frame(Api.DELETE_ACLS, filters=filters))


@ROWS.add(Api.DESCRIBE_CLIENT_QUOTAS, small=regular("one user"), wide=regular("all 100 users"))
def describe_quotas(scene: Scene, is_wide: bool) -> Step:
    one = {"entity_type": "user", "match_type": EXACT_NAME, "match": user_names(scene)[0]}
    return scene.repeat(scene.frame(Api.DESCRIBE_CLIENT_QUOTAS, components=[] if is_wide else [one]))


@ROWS.add(Api.ALTER_CLIENT_QUOTAS, small=rare("one user"), wide=rare("100 users"))
def alter_quotas(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(*(set_quotas(scene, some(user_names(scene), is_wide), rate) for rate in (2e6, 1e6)))


@ROWS.add(Api.DESCRIBE_USER_SCRAM_CREDENTIALS, small=regular("one user"), wide=regular("all 100 users"))
def describe_users(scene: Scene, is_wide: bool) -> Step:
    users = None if is_wide else [{"name": user_names(scene)[0]}]
    return scene.repeat(scene.frame(Api.DESCRIBE_USER_SCRAM_CREDENTIALS, users=users))


@ROWS.add(Api.ALTER_USER_SCRAM_CREDENTIALS, small=rare("one user"), wide=rare("100 users"))
def alter_users(scene: Scene, is_wide: bool) -> Step:
    users = some(user_names(scene), is_wide)
    return scene.repeat(*(set_passwords(scene, users, salt) for salt in (b"other", b"salt")))
