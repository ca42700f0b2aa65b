"""The fixtures of `docs/fixtures.md`. pytest loads this module at every start, so it imports the broker on demand."""

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING, Any

import pytest

from kstore import testing

if TYPE_CHECKING:
    from kstore.testing.ephemeral import Ephemeral, EphemeralBroker, EphemeralCluster


class PlainImports:
    """Finds kstore's modules before pytest does.

    pytest rewrites the assertions of all modules in a package with a plugin, which would take seconds in each new
    environment.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path) if name.startswith("kstore.") else None


sys.meta_path.insert(0, PlainImports())

# The brokers of the running test.
_in_use: "list[Ephemeral]" = []


def pytest_configure(config: "pytest.Config") -> None:
    config.addinivalue_line(
        "markers", "kstore(config=None, as_version=None, size=3): options of kstore_broker and kstore_cluster"
    )


@pytest.hookimpl(trylast=True)
def pytest_runtest_call() -> None:
    """Runs only after a test has passed. In a fixture's teardown the result would be an error, and no failure."""
    __tracebackhide__ = True
    for brokers in _in_use:
        brokers.faults.verify()


@pytest.fixture
def _kstore_in_use() -> "Iterator[list[Ephemeral]]":
    yield _in_use
    _in_use.clear()


@pytest.fixture(scope="session")
def kstore_session_broker() -> "Iterator[EphemeralBroker]":
    """The broker behind `kstore_broker`, for fixtures with a wider scope that need its address."""
    with testing.EphemeralBroker() as broker:
        yield broker


@pytest.fixture
def kstore_broker(request: "pytest.FixtureRequest", _kstore_in_use: "list[Ephemeral]") -> "Iterator[EphemeralBroker]":
    """A Kafka-compatible broker without topics. With the marker `kstore` the test gets one of its own."""
    options = _options(request)
    options.pop("size", None)  # for kstore_cluster
    if options:
        yield request.getfixturevalue("new_kstore_broker")(**options)
        return
    broker = request.getfixturevalue("kstore_session_broker")
    broker.reset()
    _kstore_in_use.append(broker)
    yield broker
    broker.faults.clear()
    broker.reset_address()


@pytest.fixture
def new_kstore_broker(_kstore_in_use: "list[Ephemeral]") -> "Iterator[Callable[..., EphemeralBroker]]":
    """A function that opens a broker for this test: new_kstore_broker(config=None, as_version=None)."""
    with contextlib.ExitStack() as opened:

        def new(**options: Any) -> "EphemeralBroker":
            broker = opened.enter_context(contextlib.closing(testing.EphemeralBroker(**options)))
            _kstore_in_use.append(broker)
            return broker

        yield new


@pytest.fixture
def kstore_cluster(request: "pytest.FixtureRequest", _kstore_in_use: "list[Ephemeral]") -> "Iterator[EphemeralCluster]":
    """Three new brokers that replicate every topic."""
    with contextlib.closing(testing.EphemeralCluster(**_options(request))) as cluster:
        _kstore_in_use.append(cluster)
        yield cluster


def _options(request: "pytest.FixtureRequest") -> dict[str, Any]:
    """The arguments of all `kstore` markers. Those of the test override those of its class and module."""
    options: dict[str, Any] = {}
    for marker in request.node.iter_markers("kstore"):
        if marker.args:
            raise TypeError(f"the marker kstore takes only keyword arguments, not {marker.args}")
        options = {**marker.kwargs, **options}
    return options
