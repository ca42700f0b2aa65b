"""The fixtures of `docs/testing`. pytest loads this module at every start, so it imports the broker on demand."""

import contextlib
import sys
from collections.abc import Callable, Iterator, Sequence
from importlib.abc import Loader
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import TYPE_CHECKING, Any

import pytest

import kstore
import kstore.testing.child
from kstore import testing
from kstore.common.late_imports import load

if TYPE_CHECKING:
    from kstore.testing.ephemeral import Ephemeral, EphemeralBroker, EphemeralCluster
    from kstore.testing.web.token_issuer import TokenIssuer


class PlainImports:
    """Finds kstore's modules before pytest does, and loads none of them twice.

    pytest rewrites the assertions of all modules in a package with a plugin, which would take seconds in each new
    environment. `patch.dict(sys.modules)` and pyfakefs remove the modules that were imported while they were active.
    A second copy would have other classes than the brokers that are still open.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if not name.startswith("kstore."):
            return None
        package, _, own_name = name.rpartition(".")
        known = vars(sys.modules[package]).get(own_name) if package in sys.modules and target is None else None
        if isinstance(known, ModuleType) and known.__name__ == name:
            return ModuleSpec(name, KnownModule(known))
        return PathFinder.find_spec(name, path)


class KnownModule(Loader):
    def __init__(self, module: ModuleType) -> None:
        self._module, self._spec = module, module.__spec__

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return self._module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._spec


# A module that is imported under pyfakefs keeps its fake `os` for all later tests. So these are imported before.
MODULES = (
    "ephemeral",
    "nodes",
    "snapshot",
    "secured",
    "child.logs",
    "comparison.difference",
    "record_files",
    "web.token_issuer",
)

DEFAULTS: dict[str, Any] = {"process": True}

# The open brokers of all fixtures, and among them the one of the session.
_open: list[Ephemeral] = []
_shared: list[EphemeralBroker] = []


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    finder = PlainImports()
    sys.meta_path.insert(0, finder)
    early_config.add_cleanup(lambda: sys.meta_path.remove(finder) if finder in sys.meta_path else None)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers",
        "kstore(config=None, as_version=None, tiered=False, secure=False, process=True, size=3):"
        " options for kstore_broker and kstore_cluster",
    )


def pytest_collection_finish(session: pytest.Session) -> None:
    used = {name for item in session.items for name in getattr(item, "fixturenames", ())}
    if "pyfakefs" in sys.modules and any("kstore" in name for name in used):
        for name in MODULES:
            with contextlib.suppress(ImportError):  # Its extra is not installed, so no test can use it.
                load(f"kstore.testing.{name}")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_setup() -> Iterator[None]:
    for broker in _shared:
        broker._start_again()
    with _failing_if_the_child_dies():
        yield


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_call")
def pytest_fail_if_the_child_dies() -> Iterator[None]:
    with _failing_if_the_child_dies():
        yield


def _failing_if_the_child_dies() -> contextlib.AbstractContextManager[None]:
    """Interrupts the test, whose clients would otherwise wait for their own timeouts."""
    children = [each._remote.child for each in _open if each._remote is not None]
    return children[0].interrupting(_fail) if children else contextlib.nullcontext()


def _fail(reason: str) -> None:
    __tracebackhide__ = True
    pytest.fail(reason)


@pytest.hookimpl(trylast=True)
def pytest_runtest_call() -> None:
    """Runs only after a test has passed. In a fixture's teardown the result would be an error, and no failure."""
    __tracebackhide__ = True
    for brokers in _open:
        brokers._verify_faults()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown() -> None:
    """Runs before the teardown of fixtures, so that their clients can close."""
    for broker in _shared:
        # An error would keep pytest from tearing the fixtures down. The next test tries again, and reports it.
        with contextlib.suppress(kstore.KstoreError):
            broker._start_again()
            broker._heal_if_disturbed()


@pytest.fixture(scope="session")
def kstore_options() -> dict[str, Any]:
    """The options for all brokers and clusters. Override it in conftest.py to return the marker's arguments."""
    return {}


@pytest.fixture(scope="session")
def kstore_session_broker(kstore_options: dict[str, Any]) -> Iterator[EphemeralBroker]:
    """The broker behind `kstore_broker`, for fixtures with a wider scope that need its address."""
    broker = testing.EphemeralBroker(**DEFAULTS | _for_one_broker(kstore_options))
    with _in_use(broker), _listed(broker, _shared):
        yield broker


@pytest.fixture
def kstore_broker(request: pytest.FixtureRequest) -> Iterator[EphemeralBroker]:
    """A Kafka-compatible broker without topics. A test with the marker `kstore` gets its own broker."""
    if options := _for_one_broker(_marked_options(request)):
        yield request.getfixturevalue("new_kstore_broker")(**options)
        return
    shared: EphemeralBroker = request.getfixturevalue("kstore_session_broker")
    try:
        shared.reset()
    except kstore.ClosedError:
        if not shared._start_again():  # the child may have died at the very end of the last test
            raise
    # The hooks do not know the broker yet if the user has overridden that fixture.
    with contextlib.nullcontext() if shared in _shared else _listed(shared, _open, _shared):
        yield shared


@pytest.fixture
def new_kstore_broker(kstore_options: dict[str, Any]) -> Iterator[Callable[..., EphemeralBroker]]:
    """A function that opens a broker for this test. It takes the arguments of EphemeralBroker."""
    with contextlib.ExitStack() as opened:

        def new(**options: Any) -> EphemeralBroker:
            options = DEFAULTS | _for_one_broker(kstore_options) | options
            opened.enter_context(_in_use(broker := testing.EphemeralBroker(**options)))
            return broker

        yield new


@pytest.fixture
def kstore_cluster(request: pytest.FixtureRequest, kstore_options: dict[str, Any]) -> Iterator[EphemeralCluster]:
    """Three new brokers that replicate every topic."""
    with _in_use(cluster := testing.EphemeralCluster(**DEFAULTS | kstore_options | _marked_options(request))):
        yield cluster


@pytest.fixture
def kstore_issuer() -> Iterator[TokenIssuer]:
    """A local OAuth provider. Use it as new_kstore_broker(config=kstore_issuer.broker_config())."""
    with testing.TokenIssuer() as issuer:
        yield issuer


@contextlib.contextmanager
def _in_use(brokers: Ephemeral) -> Iterator[None]:
    with contextlib.closing(brokers), _listed(brokers, _open):
        yield


@contextlib.contextmanager
def _listed(brokers: Ephemeral, *lists: list[Any]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for each in lists:
            each.append(brokers)
            stack.callback(each.remove, brokers)
        yield


def _for_one_broker(options: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in options.items() if name != "size"}


def _marked_options(request: pytest.FixtureRequest) -> dict[str, Any]:
    """The arguments of all `kstore` markers. Those of the test override those of its class and module."""
    options: dict[str, Any] = {}
    for marker in request.node.iter_markers("kstore"):
        if marker.args:
            raise TypeError(f"the marker kstore takes only keyword arguments, not {marker.args}")
        options = {**marker.kwargs, **options}
    return options
