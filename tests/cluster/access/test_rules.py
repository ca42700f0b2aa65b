import pytest

from kstore.cluster.access.rules import MAX_CACHED_DECISIONS, AccessRules, group_by_pattern
from kstore.server.access.actions import DESCRIBE_TOPIC, READ_TOPIC, WRITE_TOPIC
from tests.server.access.scene import acl

ALICE = ("User:alice", "10.0.0.1")


def rules_of(*texts, user="alice", **options):
    rules = AccessRules(**options)
    for pattern, acls in group_by_pattern(acl(user, text) for text in texts).items():
        rules.replace(pattern, acls)
    return rules


@pytest.mark.parametrize(
    "text", ["Read Topic orders", "All Topic *", "Read Topic orders...", "Read Topic o... 10.0.0.1"]
)
@pytest.mark.parametrize("user", ["alice", "*"])
def test_matching_acl_allows_or_denies(text, user):
    assert rules_of(text, user=user).allows(*ALICE, READ_TOPIC, "orders")
    assert not rules_of("All Topic orders", f"!{text}", user=user).allows(*ALICE, READ_TOPIC, "orders")


@pytest.mark.parametrize(
    "text",
    [
        "Write Topic orders",
        "Read Group orders",
        "Read Topic ord",
        "Read Topic orders2...",
        "Read Topic *...",
        "Read Topic * 10.0.0.2",
    ],
)
def test_other_acl_does_not_allow(text):
    assert not rules_of(text).allows(*ALICE, READ_TOPIC, "orders")


def test_read_includes_describe_only_when_it_allows():
    assert rules_of("Read Topic *", "!Read Topic orders").allows(*ALICE, DESCRIBE_TOPIC, "orders")


def test_super_user_is_never_denied():
    assert rules_of("!All Topic *", super_users=["User:alice"]).allows(*ALICE, READ_TOPIC, "orders")


def test_any_acl_closes_a_resource_that_was_open():
    rules = rules_of("Describe Topic ord...", user="bob", is_open_without_acls=True)
    assert [rules.allows(*ALICE, READ_TOPIC, name) for name in ("orders", "events")] == [False, True]


@pytest.mark.parametrize(("denied", "expected"), [("*", False), ("o...", False), ("orders...", True), ("ord", True)])
def test_some_topic_is_allowed_unless_a_denial_covers_the_whole_pattern(denied, expected):
    assert rules_of("Write Topic ord...", f"!Write Topic {denied}").allows_some(*ALICE, WRITE_TOPIC) is expected


def test_cache_is_bounded():
    rules = rules_of()
    rules.allows(*ALICE, WRITE_TOPIC, "orders")
    for number in range(MAX_CACHED_DECISIONS + 10):
        rules.allows(*ALICE, READ_TOPIC, str(number))
    assert len(rules._decisions[READ_TOPIC]) < MAX_CACHED_DECISIONS
    assert len(rules._decisions[WRITE_TOPIC]) == 1


@pytest.mark.parametrize(
    ("network", "inside", "outside"),
    [
        ("10.0.0.0/24", "10.0.0.255", "10.0.1.0"),
        ("10.0.0.9/8", "10.0.0.0", "11.0.0.9"),
        ("010.000.0.01/32", "10.0.0.1", "8.0.0.1"),
        ("0.0.0.0/0", "200.1.2.3", "0:0:0:0:0:0:0:1"),
        ("FD00:00a::/32", "fd00:a:0:0:0:0:0:1", "fd00:b:0:0:0:0:0:1"),
        ("[fe80::1%2]/+10", "fe80:0:0:0:0:0:0:7", "10.0.0.1"),
    ],
)
def test_range_of_addresses_allows_and_denies(network, inside, outside):
    allowing, denying = rules_of(f"Read Topic * {network}"), rules_of("All Topic *", f"!Read Topic * {network}")
    for rules, expected in ((allowing, [True, False]), (denying, [False, True])):
        assert [rules.allows("User:alice", host, READ_TOPIC, "orders") for host in (inside, outside)] == expected
        assert [rules.allows_some("User:alice", host, READ_TOPIC) for host in (inside, outside)] == expected
