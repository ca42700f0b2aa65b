"""A host of `listeners` is bound at each of its addresses, with one port, as far as the machine has them."""

import errno
import os
import socket
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from kstore.server.network.binding import LOCALHOST, listening_sockets

Bind = Callable[..., list[tuple[str, int]]]

needs_ipv6 = pytest.mark.skipif(not socket.has_dualstack_ipv6(), reason="the kernel has no IPv6")


@pytest.fixture
def bind() -> Iterator[Bind]:
    """Binds, and gives (address, port) of each socket."""
    bound: list[socket.socket] = []

    def begin(host: str, port: int = 0, **options: Any) -> list[tuple[str, int]]:
        made = listening_sockets(host, port, **options)
        bound.extend(made)
        return [each.getsockname()[:2] for each in made]

    yield begin
    for each in bound:
        each.close()


def resolve_to(monkeypatch: pytest.MonkeyPatch, *addresses: str) -> None:
    """Makes the resolver return these addresses for every name. Without addresses, every name is unknown."""

    def found(host: str, port: object, **options: object) -> list[Any]:
        if not addresses:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [
            (socket.AF_INET6, socket.SOCK_STREAM, 6, "", (each, 0, 0, 0))
            if ":" in each
            else (socket.AF_INET, socket.SOCK_STREAM, 6, "", (each, 0))
            for each in addresses
        ]

    monkeypatch.setattr(socket, "getaddrinfo", found)


def without_ipv6(monkeypatch: pytest.MonkeyPatch) -> None:
    """A kernel that was started with ipv6.disable=1."""
    real = socket.socket

    class Ipv4Only(real):  # type: ignore[misc, valid-type]
        def __init__(self, family: int = socket.AF_INET, *arguments: Any, **options: Any) -> None:
            if family == socket.AF_INET6:
                raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")
            super().__init__(family, *arguments, **options)

    monkeypatch.setattr(socket, "socket", Ipv4Only)


@needs_ipv6
@pytest.mark.parametrize("host", ["", "0.0.0.0", "::"])
def test_wildcard_serves_both_families(bind: Bind, host: str) -> None:
    ((address, _),) = bind(host)
    assert address == "::"


@needs_ipv6
def test_wildcards_that_share_a_port_serve_one_family_each(bind: Bind) -> None:
    ((address, port),) = bind("0.0.0.0", other_hosts=["::"])
    assert address == "0.0.0.0"
    assert bind("::", port, other_hosts=["0.0.0.0"]) == [("::", port)]


@needs_ipv6
@pytest.mark.parametrize("found", [(), ("127.0.0.1",), ("::1",), ("::1", "127.0.0.1")])
def test_localhost_is_both_loopbacks_however_it_resolves(
    bind: Bind, monkeypatch: pytest.MonkeyPatch, found: tuple[str, ...]
) -> None:
    resolve_to(monkeypatch, *found)
    first, second = bind(LOCALHOST)
    assert (first[0], second[0]) == ("127.0.0.1", "::1")
    assert first[1] == second[1]


def test_every_address_of_a_name_is_used_but_for_those_of_other_machines(
    bind: Bind, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolve_to(monkeypatch, "127.0.0.2", "192.0.2.1", "127.0.0.3")
    assert [address for address, _ in bind("broker.example")] == ["127.0.0.2", "127.0.0.3"]


def test_name_without_an_address_of_this_machine_is_refused(bind: Bind, monkeypatch: pytest.MonkeyPatch) -> None:
    resolve_to(monkeypatch, "192.0.2.1")
    with pytest.raises(OSError, match=os.strerror(errno.EADDRNOTAVAIL)):
        bind("broker.example")
    resolve_to(monkeypatch)
    with pytest.raises(OSError, match="not known"):
        bind("broker.example")


@pytest.mark.parametrize(("host", "address"), [("", "0.0.0.0"), ("::", "0.0.0.0"), (LOCALHOST, "127.0.0.1")])
def test_machine_without_ipv6_serves_ipv4(bind: Bind, monkeypatch: pytest.MonkeyPatch, host: str, address: str) -> None:
    without_ipv6(monkeypatch)
    assert [found for found, _ in bind(host)] == [address]


@needs_ipv6
def test_free_port_is_free_at_every_address(bind: Bind, monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("::1", 0), family=socket.AF_INET6) as taken:
        port = taken.getsockname()[1]
        # The first free port of IPv4 is the one that is taken in IPv6.
        real = socket.socket.bind
        ports = [port]

        def choose(self: socket.socket, address: Any) -> None:
            real(self, (address[0], ports.pop()) if ports and address == ("127.0.0.1", 0) else address)

        class Chosen(socket.socket):
            bind = choose  # type: ignore[assignment]

        monkeypatch.setattr(socket, "socket", Chosen)
        (_, first), (_, second) = bind(LOCALHOST)
        assert ports == []
        assert first == second != port


@needs_ipv6
@pytest.mark.parametrize(
    ("taken", "host", "served"),
    [
        ("::1", LOCALHOST, "127.0.0.1"),
        ("::1", "0.0.0.0", "0.0.0.0"),
        ("127.0.0.1", "::", "::"),
    ],
)
def test_family_whose_port_another_process_has_is_left_out_with_a_warning(
    bind: Bind, caplog: pytest.LogCaptureFixture, taken: str, host: str, served: str
) -> None:
    family = socket.AF_INET6 if ":" in taken else socket.AF_INET
    with socket.create_server((taken, 0), family=family) as other:
        port = other.getsockname()[1]
        assert bind(host, port) == [(served, port)]
        assert f"port {port} is in use" in caplog.text
        assert f"only {served} is served" in caplog.text
        with pytest.raises(OSError, match=os.strerror(errno.EADDRINUSE)):
            bind(taken, port)


@needs_ipv6
@pytest.mark.parametrize("other", ["::1", "::"])
def test_localhost_leaves_its_ipv6_address_to_a_listener_that_names_it(bind: Bind, other: str) -> None:
    ((address, port),) = bind(LOCALHOST, other_hosts=[other])
    assert address == "127.0.0.1"
    assert bind(other, port, other_hosts=[LOCALHOST]) == [(other, port)]
