"""Import rules: a layer imports only lower layers, and the files of a package import only earlier ones.

The layers are listed in `kstore/__init__.py`, the order of a package's files in its own `__init__.py`, in a docstring
that says "in dependency order: a, b, c." Imports are found with `ast`, in Cython by their first words. Imports inside
functions, under TYPE_CHECKING and in stubs count too. `INVERSIONS` names the only exceptions.
"""

import ast
import re
from functools import cache
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

KSTORE = Path(__file__).resolve().parents[1] / "kstore"
SOURCES = sorted(file for suffix in ("py", "pyi", "pyx", "pxd") for file in KSTORE.rglob(f"*.{suffix}"))
IN_LAYERS = [source for source in SOURCES if source != KSTORE / "__init__.py"]
CYTHON_IMPORT = re.compile(r"^\s*(?:from\s+([\w.]+)\s+c?import\s+\(?([\w, ]*)|c?import\s+([\w.]+))", re.M)

# Only layers from 5 on may use these, because lower layers never wait (kstore/cluster/zk wraps kazoo's threads).
TOP_ONLY = {"asyncio", "selectors", "socket", "uvloop"}

# These stubs name types of a higher layer or of a later file, which the compiled module never imports. The comment
# above a group of stubs gives the reason.
INVERSIONS = {
    # The log's native half belongs to the storage core, but works on the objects of its Python half in `kstore/log`.
    "_native.log.append_rules": ["log.partition.append"],
    "_native.log.flush": ["log.partition", "log.segment", "log.storage"],
    "_native.log.journal": ["log.journal", "log.partition", "log.storage"],
    "_native.log.log": ["_native.log.flush", "log.partition", "log.segment"],
    "_native.log.replay": ["log.producers", "log.segment", "log.storage"],
    "_native.storage.plan": ["log.cleaner.cleaning.sources"],
    # The server gives a tiered partition its archive. A partition itself uses only the base class, ArchiveCore.
    "replica.partition_core": ["server.remote.archive"],
    # The stub declares fields and methods that the Python half of the class provides, in that half's types.
    "client.connection_core": ["client.connection"],
    "embedded.batch_core": ["embedded.batch"],
    "embedded.shared.appender_core": ["embedded.shared.appender"],
    "replica.leader_core": ["replica.effects", "replica.isr"],
    "server.coordinators.coordinator_core": ["server.coordinators.coordinator"],
    "server.coordinators.shard_runner_core": ["server.coordinators.shard_runner"],
    "server.handlers.fetch_core": ["server.handlers.fetch"],
    "server.handlers.produce_core": ["server.handlers.produce"],
    # The caller passes the description of its records.
    "coordinator.group.tables": ["coordinator.group.consumer.records"],
    # A socket is given the poller that serves it, and the stream that encrypts it.
    "server.connections.connection": ["server.connections.poller", "server.connections.tls_stream"],
    "server.connections.peer_socket": ["server.connections.poller"],
}


@cache
def module_name(source: Path) -> str:
    parts = source.relative_to(KSTORE.parent).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


@cache
def modules() -> frozenset[str]:
    return frozenset(module_name(source) for source in SOURCES)


@cache
def imported_names(source: Path) -> set[str]:
    """Full names of the modules that a file imports."""
    text = source.read_text()
    names = set()
    if source.suffix in (".pyx", ".pxd"):
        for origin, what, whole in CYTHON_IMPORT.findall(text):
            names.add(whole or origin)
            names |= {f"{origin}.{name.strip()}" for name in what.split(",") if origin and name.strip()}
        return names
    package = module_name(source).split(".")
    if source.name != "__init__.py":
        package.pop()
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) - node.level + 1] if node.level else []
            origin = ".".join([*base, *([node.module] if node.module else [])])
            names |= {origin, *(f"{origin}.{alias.name}" for alias in node.names)}
    return names


@cache
def all_imports_of(source: Path) -> frozenset[str]:
    """The modules of kstore that a file imports; a package is left out where one of its modules is meant."""
    names = imported_names(source) & modules()
    return frozenset(name for name in names if not any(other.startswith(f"{name}.") for other in names)) - {
        module_name(source),
        "kstore",
    }


def is_within(module: str, outer: str) -> bool:
    return f"{module}.".startswith(f"kstore.{outer}.")


@cache
def imports_of(source: Path) -> frozenset[str]:
    """The imports that the rules apply to."""
    allowed = INVERSIONS.get(module_name(source).removeprefix("kstore."), []) if source.suffix == ".pyi" else []
    return frozenset(name for name in all_imports_of(source) if not any(is_within(name, each) for each in allowed))


@cache
def layers() -> dict[str, int]:
    """First-level name -> layer, from the docstring of kstore."""
    docstring = ast.get_docstring(ast.parse((KSTORE / "__init__.py").read_text())) or ""
    found = {}
    for number, names in re.findall(r"^(\d+)\. +((?:\w+, )*\w+)(?: |$)", re.sub(r",\n +", ", ", docstring), re.M):
        found |= {name: int(number) for name in names.split(", ")}
    return found


def listed_order(package: Path) -> list[str]:
    """The files of a package in the order of its docstring; empty when it gives none."""
    docstring = ast.get_docstring(ast.parse((package / "__init__.py").read_text())) or ""
    listed = re.search(r"in\s+dependency\s+order:\s+([-\w,\s]+)\.", docstring, re.IGNORECASE)
    return re.split(r",\s+", listed[1].replace("\n", " ").strip()) if listed else []


PACKAGES = sorted(source.parent for source in KSTORE.rglob("__init__.py"))
# These have one module for each API, and no list.
BY_API = [KSTORE / "protocol" / "messages", KSTORE / "server" / "handlers"]
# The top-level package lists layers instead.
ORDERED_PACKAGES = [package for package in PACKAGES if package not in (KSTORE, *BY_API)]


def test_each_package_and_shared_module_has_a_layer() -> None:
    first_level = {name.split(".")[1] for name in modules() if name != "kstore"}
    assert first_level <= set(layers()), "name it in the docstring of kstore/__init__.py"


@pytest.mark.parametrize("stub", INVERSIONS)
def test_each_named_inversion_still_exists(stub: str) -> None:
    imported = all_imports_of(KSTORE / f"{stub.replace('.', '/')}.pyi")
    assert [each for each in INVERSIONS[stub] if not any(is_within(name, each) for name in imported)] == []


def test_layer_imports_only_lower_layers() -> None:
    for source in IN_LAYERS:
        own = module_name(source).split(".")[1]
        for name in imports_of(source):
            other = name.split(".")[1]
            allowed = other == own or layers()[other] < layers()[own] or layers()[other] == layers()[own] == 0
            assert allowed, f"{module_name(source)} (layer {layers()[own]}) imports {name} (layer {layers()[other]})"


@pytest.mark.parametrize("package", PACKAGES, ids=lambda package: module_name(package / "__init__.py"))
def test_files_import_only_earlier_files_of_their_package(package: Path) -> None:
    order = listed_order(package)
    prefix = module_name(package / "__init__.py") + "."
    for source in SOURCES:
        if not module_name(source).startswith(prefix):
            continue
        own = module_name(source).removeprefix(prefix).split(".")[0]
        for name in imports_of(source):
            other = name.removeprefix(prefix).split(".")[0]
            if name.startswith(prefix) and own != other and own in order and other in order:
                assert order.index(other) < order.index(own), f"{own} imports {other}, which is listed later"


@pytest.mark.parametrize("package", ORDERED_PACKAGES, ids=lambda package: module_name(package / "__init__.py"))
def test_package_order_lists_all_files(package: Path) -> None:
    order = listed_order(package)
    files = {source.stem for source in package.iterdir() if source.suffix in (".py", ".pyx")} - {"__init__"}
    packages = {inner.name for inner in PACKAGES if inner.parent == package}
    assert order, "end the docstring of the package's __init__.py with: In dependency order: a, b, c."
    assert not (files | packages) - set(order), "list it in the docstring of the package's __init__.py"
    assert not set(order) - {source.stem for source in package.iterdir()}, "the list names a file that does not exist"


def test_imports_have_no_cycles() -> None:
    graph: dict[str, set[str]] = {}
    for source in SOURCES:
        if source.name == "__init__.py" and source.parent != KSTORE:
            continue  # a package's own file may gather what its modules offer
        graph.setdefault(module_name(source), set()).update(imports_of(source))
    try:
        list(TopologicalSorter(graph).static_order())
    except CycleError as error:
        pytest.fail(f"import cycle: {' -> '.join(error.args[1])}")


def test_lower_layers_use_no_sockets_and_no_event_loop() -> None:
    for source in IN_LAYERS:
        name = module_name(source)
        if layers()[name.split(".")[1]] < 5 and not name.startswith(("kstore.cluster.zk", "kstore.cluster.host_names")):
            assert not {imported.split(".")[0] for imported in imported_names(source)} & TOP_ONLY, name


def command_of(module: str) -> str | None:
    found = re.match(r"kstore\.cli\.(commands\.\w+|console|container)", module)
    return found[1] if found else None


def test_only_main_imports_a_command() -> None:
    found = [
        f"{own} imports {name}"
        for source in SOURCES
        for name in imports_of(source)
        if (own := module_name(source)) != "kstore.cli.main" and command_of(name) not in (None, command_of(own))
    ]
    assert found == [], "move the shared work into a package of kstore/cli that is named for it"


BACKENDS = "kstore.server.backends."
# Code about ZooKeeper outside the broker's back end: its znodes, and the check of its configuration keys.
KNOWS_ZOOKEEPER = (f"{BACKENDS}zookeeper", "kstore.server.config.")


@pytest.mark.parametrize("source", [each for each in SOURCES if KSTORE / "server" in each.parents], ids=module_name)
def test_only_the_choice_of_the_back_end_knows_a_back_end(source: Path) -> None:
    own, imported = module_name(source), imports_of(source)
    if not own.startswith(KNOWS_ZOOKEEPER):
        assert not [name for name in imported if name.startswith("kstore.cluster.zk")]
    if own != f"{BACKENDS}choice":
        packages = {name.removeprefix(BACKENDS).split(".")[0] for name in imported if name.startswith(BACKENDS)}
        assert packages <= {own.removeprefix(BACKENDS).split(".")[0], "in_cluster", "choice"}
    if not own.startswith((BACKENDS, "kstore.server.config.")):
        assert "zookeeper_connect" not in source.read_text(), "ask context.backend instead"


SYSTEM_LAYER = KSTORE / "_native" / "system"
OF_THE_IMAGE = [KSTORE / "cli/container/health.py", KSTORE / "server/config/environment/volume.py"]
C_SOURCES = [each for each in sorted(KSTORE.parent.glob("src/*.[ch]")) if not each.name.startswith("ks_system")]
PROSE = re.compile(r'""".*?"""|/\*.*?\*/|# [^\n]*', re.DOTALL)
# Names that macOS lacks, or that mean something else there.
OF_LINUX = re.compile(
    r"/(proc|sys|dev/shm)\b|<(sys/(auxv|epoll|inotify|sendfile|syscall|vfs)|linux/\w+)\.h>|posix\.stat\b|sys\.platform"
    r"|\b(EPOLL\w+|F_(OFD_\w+|[GS]ETLKW?)|MADV_\w+|MSG_(MORE|NOSIGNAL)|O_(DIRECT|NOATIME|PATH|TMPFILE)|RWF_\w+|EUCLEAN"
    r"|SOCK_(CLOEXEC|NONBLOCK)|SYS_\w+|TCP_(KEEP\w+|CORK|QUICKACK|USER_TIMEOUT)|CLOCK_(MONOTONIC|BOOTTIME)|st_[acm]tim"
    r"|l_(type|start|len)|renameat2|os\.(fsync|fdatasync|sendfile|splice|copy_file_range))\b"
    r"|\b(epoll_\w+|eventfd|inotify_\w+|\w*f(allocate|advise)|\w*xattr|getauxval|lockf|memfd_create|pipe2|preadv2"
    r"|pthread_getcpuclockid|sched_\w+|sendfile|sync_file_range|syscall|fdatasync)\("
    r"|\bos\.(posix_f\w+|\w*xattr|sched_\w+)|from os import .*\b(fsync|fdatasync|posix_f\w+)\b"
)


def test_only_the_system_layer_needs_linux() -> None:
    others = [each for each in SOURCES if SYSTEM_LAYER not in each.parents and each not in OF_THE_IMAGE] + C_SOURCES
    found = {each.name: match[0] for each in others if (match := OF_LINUX.search(PROSE.sub("", each.read_text())))}
    assert found == {}, "move it to kstore/_native/system or src/ks_system.h"


def test_both_forms_of_the_system_layer_have_the_names_in_use() -> None:
    from kstore._native.system import linux, posix

    users = (each.read_text() for each in SOURCES if "kstore._native.system" in imports_of(each))
    used = {name for text in users for name in re.findall(r"(?<![\w.])calls\.(\w+)", text)}
    assert "sync" in used
    assert used - set(vars(linux)) == used - set(vars(posix)) == set()


def test_only_the_log_touches_its_pending_syncs() -> None:
    owners = (KSTORE / "log" / "partition", KSTORE / "_native" / "log")
    private = re.compile(r"(?<!self)\._durability\b|\._unsynced\b[^=\n]* = |\.request_sync\(")
    others = [source for source in [*KSTORE.rglob("*.py"), *KSTORE.rglob("*.pyx")] if source.parent not in owners]
    assert not [source for source in others if private.search(source.read_text())], "use the log's own methods"
