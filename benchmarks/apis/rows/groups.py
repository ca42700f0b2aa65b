"""Rows for offsets, classic groups, and groups of the consumer protocol."""

from benchmarks.apis.rows.members import ClassicGroup, Group, Member, stable_members
from benchmarks.apis.rows.row import Absent, Rows, rare, regular
from benchmarks.apis.rows.state import MEMBERS_OF_LARGE_GROUP, consumer_group, first_topics, some, whole_topics
from benchmarks.apis.scene import Scene, Step
from benchmarks.apis.wire import together
from kstore.protocol.api_keys import Api

ROWS = Rows()


@ROWS.add(Api.LIST_GROUPS, small=regular("the few of one type"), wide=regular("all groups, over 100"))
def list_groups(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.LIST_GROUPS, types_filter=[] if is_wide else ["consumer"]))


@ROWS.add(Api.DESCRIBE_GROUPS, small=regular("one group of 3 members"), wide=regular("100 such groups"))
def describe_groups(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.frame(Api.DESCRIBE_GROUPS, groups=some(scene.group_names(), is_wide)))


@ROWS.add(Api.OFFSET_FETCH, small=regular("one partition"), wide=regular("5,000 partitions, 100 with an offset"))
def offset_fetch(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.fetch_offsets(scene.group_names()[:1], first_topics(scene, 500, is_wide)))


@ROWS.add(Api.OFFSET_FETCH, small=regular("all 100 offsets of a group"), wide=regular("the same of 100 groups"))
def offset_fetch_all(scene: Scene, is_wide: bool) -> Step:
    return scene.repeat(scene.fetch_offsets(some(scene.group_names(), is_wide), None))


@ROWS.add(Api.OFFSET_COMMIT, small=regular("one offset"), wide=regular("100 offsets"))
def offset_commit(scene: Scene, is_wide: bool) -> Step:
    """The commits of several groups take turns, because a broker seldom gets the same one twice in a row."""
    topics = first_topics(scene, 10, is_wide)
    return scene.repeat(*(scene.commit(scene.new_name("committer"), topics) for _ in range(scene.scaled(20))))


@ROWS.add(Api.OFFSET_DELETE, small=rare("commit and delete an offset"), wide=rare("the same for 100 offsets"))
def offset_delete(scene: Scene, is_wide: bool) -> Step:
    group, topics = scene.new_name("committer"), first_topics(scene, 10, is_wide)
    deletion = scene.frame(Api.OFFSET_DELETE, group_id=group, topics=scene.partitions(topics))
    return scene.sequence(scene.commit(group, topics), deletion)


@ROWS.add(Api.DELETE_GROUPS, small=rare("commit 10 offsets, delete the group"), wide=rare("the same for 100 groups"))
def delete_groups(scene: Scene, is_wide: bool) -> Step:
    groups = some([scene.new_name("committer") for _ in scene.group_names()], is_wide)
    commits = [scene.commit(group, whole_topics(scene, 1, is_wide=False)) for group in groups]
    return scene.sequence(*commits, scene.frame(Api.DELETE_GROUPS, groups_names=groups))


@ROWS.add(Api.HEARTBEAT, small=regular("a stable group"), wide=Absent("a heartbeat names one member"))
def heartbeat(scene: Scene, is_wide: bool) -> Step:
    group = ClassicGroup(scene, scene.new_name("classic"), whole_topics(scene, 1, is_wide), scene.connect())
    return scene.repeat(group.heartbeat())


@ROWS.add(
    Api.JOIN_GROUP,
    Api.SYNC_GROUP,
    Api.LEAVE_GROUP,
    small=regular("a second member joins, syncs and leaves"),
    wide=regular("100 members do so, with 100 topics"),
)
def rebalance(scene: Scene, is_wide: bool) -> Step:
    group = ClassicGroup(scene, scene.new_name("classic"), whole_topics(scene, 100, is_wide), scene.connect())
    wires = [scene.connect() for _ in range(scene.scaled(MEMBERS_OF_LARGE_GROUP) if is_wide else 1)]
    return lambda: together(wires, [group.leave(member_id) for member_id in group.add(wires)])


@ROWS.add(Api.CONSUMER_GROUP_DESCRIBE, small=regular("one member"), wide=regular("100 members, 1,000 partitions"))
def consumer_describe(scene: Scene, is_wide: bool) -> Step:
    return describe(scene, consumer_group(scene, is_wide))


@ROWS.add(
    Api.CONSUMER_GROUP_HEARTBEAT,
    small=regular("nothing has changed"),
    wide=rare("all fields after an error, 1,000 partitions"),
)
def consumer_heartbeat(scene: Scene, is_wide: bool) -> Step:
    (member,) = stable_members(scene, consumer_group(scene, is_wide)._replace(name=scene.new_name("consumer")), 1)
    return scene.repeat(member.full_heartbeat() if is_wide else member.heartbeat())


@ROWS.add(
    Api.CONSUMER_GROUP_HEARTBEAT,
    small=regular("a second member joins and leaves"),
    wide=regular("the same in a group of 100 members, with 100 topics"),
)
def consumer_join(scene: Scene, is_wide: bool) -> Step:
    return join_and_leave(scene, consumer_group(scene, is_wide))


def describe(scene: Scene, group: Group) -> Step:
    return scene.repeat(scene.frame(group.protocol.describe, group_ids=[group.name]))


def join_and_leave(scene: Scene, group: Group) -> Step:
    member = Member(scene, group)
    return scene.sequence(member.full_heartbeat(), member.leave())
