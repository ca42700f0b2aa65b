"""`zookeeper.connect` is parsed like by ZooKeeper's own client, and errors name the invalid entry."""

import pytest
from kazoo.hosts import collect_hosts

from kstore.cluster.zk.connection.connection_diagnosis import addresses, chroot_warning, normalize
from kstore.errors import InvalidConfigError


@pytest.mark.parametrize(
    ("connect", "members", "chroot"),
    [
        ("a:1,[::1]:2, c,[::2]/chroot/x", [("a", 1), ("::1", 2), ("c", 2181), ("::2", 2181)], "/chroot/x"),
        ("a:2181,", [("a", 2181)], None),
        (" ,a:,,b_c.d-e:9 , /k", [("a", 2181), ("b_c.d-e", 9)], "/k"),
    ],
)
def test_empty_entries_are_skipped(connect: str, members: list[tuple[str, int]], chroot: str | None) -> None:
    assert addresses(connect) == members
    assert collect_hosts(normalize(connect)) == (members, chroot)


@pytest.mark.parametrize(
    ("connect", "message"),
    [
        (",", "has no ZooKeeper server"),
        ("/kafka", "has no ZooKeeper server"),
        ("a:x", "'a:x' is not HOST:PORT"),
        ("a:99999", "'a:99999' is not HOST:PORT"),
        ("a:1;b:1", "'a:1;b:1' is not HOST:PORT"),
        ("a b:1", "'a b:1' is not HOST:PORT"),
        ("a..b:1", "'a..b:1' is not HOST:PORT"),
        ("http://a:1", "is a URL; write HOST:PORT,HOST:PORT/CHROOT"),
    ],
)
def test_error_names_the_invalid_entry(connect: str, message: str) -> None:
    with pytest.raises(InvalidConfigError, match=message):
        addresses(connect)


def test_servers_behind_the_chroot_give_a_warning() -> None:
    connect = "a:1/kafka,b:1/kafka"
    assert collect_hosts(normalize(connect)) == ([("a", 1)], "/kafka,b:1/kafka")
    assert "the chroot is '/kafka,b:1/kafka'; to list more servers, write" in (chroot_warning(connect) or "")
    assert chroot_warning("a:1,b:1/kafka") is None
