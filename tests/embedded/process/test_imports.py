"""`open` imports only the modules that its options need, and later calls import none."""

from pathlib import Path

import pytest

import kstore
from tests.embedded.programs import run_program

pytestmark = pytest.mark.extended

# kstore needs `logging`, which itself imports `dataclasses` and `inspect` in Python 3.14.
SCRIPT = """
import logging, sys
before = set(sys.modules)
import kstore
with kstore.Log.open(sys.argv[1], shared=sys.argv[2] == "True") as log:
    log.append("value")
print(*set(sys.modules) - before)
"""

NEVER_NEEDED = [
    *("asyncio", "ctypes", "dataclasses", "hashlib", "inspect", "pathlib", "random", "shutil", "socket", "tempfile"),
    *("argparse", "crc32c", "lz4", "snappy", "zstandard"),
    *("kstore.cluster", "kstore.protocol", "kstore.server", "kstore.operations.backups", "kstore.embedded.store"),
    *("kstore.embedded.queues.queue", "kstore.embedded.queues.finished", "kstore.embedded.reading.views.scan"),
]
ONLY_FOR_SHARED_LOGS = [
    *("kstore.embedded.readonly", "kstore.embedded.shared"),
    *("kstore.log.checks", "kstore.log.cleaner.cleaner", "kstore.log.cleaner.holds", "kstore.log.queues"),
]


@pytest.mark.parametrize("shared", [False, True])
def test_script_that_appends_loads_no_needless_module(tmp_path: Path, shared: bool) -> None:
    needless = tuple(f"{name}." for name in NEVER_NEEDED + ([] if shared else ONLY_FOR_SHARED_LOGS))
    for _ in ("a new log", "an existing one"):
        loaded = run_program(SCRIPT, tmp_path, shared).stdout.split()
        assert "kstore.embedded.log" in loaded
        assert [name for name in loaded if f"{name}.".startswith(needless)] == []


# It prints each module that any thread imports after `watch`, until the process has ended.
WATCHED = """
import atexit, os, sys, kstore
path, clock = sys.argv[1], kstore.ManualClock()
options = {"segment_bytes": 2000, "segment_ms": 1000, "file_delete_delay_ms": 0}

def watch(write=os.write):
    sys.addaudithook(lambda event, names: event == "import" and write(1, f"{names[0]}\\n".encode()))

def fill(log):
    for number in range(50):
        log.append(b"old " * 25, key=str(number % 5), headers={"name": "value"})
    log.extend([kstore.Message("value", "key")] * 3)
    with log.batch() as batch:
        batch.append("value", key="key")
    log.flush()

def read(log):
    assert log[-1].value == list(log)[-1].value == next(log.follow(log.end_offset - 1)).value == b"value"
    assert list(log.read(isolation="read_committed")) and list(log.read_batches())
    assert log.offset_for_timestamp(0) == next(iter(log)).offset and log[-1].datetime
    assert log.table()[b"key"] == b"value"

def grow_old(log):
    for _ in range(3):
        log.tend()
        clock.advance(days=2)

class ClosedAtShutdown:
    def __init__(self, log):
        self.log = log
    def __del__(self):
        self.log.append("last", key="key")
        self.log.tend()
        self.log.close()
"""

OPTIONS = [
    {},
    {"flush_messages": 1, "retention_ms": 1000, "segment_jitter_ms": 10},
    {"cleanup_policy": "compact"},
    {"delete_finished": "reader"},
    *({"cleanup_policy": "compact", "compression": codec} for codec in ("gzip", "snappy", "lz4", "zstd")),
    {"compression_type": "zstd"},
]


def imports_of(program: str, path: Path) -> list[str]:
    done = run_program(WATCHED + program, path)
    assert done.returncode == 0
    return done.stdout.split()


def has_old_bytes(path: Path) -> bool:
    return any(b"old " in file.read_bytes() for file in path.glob("*/*.log"))


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("options", OPTIONS, ids=lambda options: "-".join(map(str, options.values())))
def test_open_log_imports_nothing(tmp_path: Path, options: dict[str, object], shared: bool) -> None:
    program = f"""
options |= {options}
log = kstore.Log.open(path, clock=clock, shared={shared}, **options)
watch()
fill(log)
read(log)
if "cleanup_policy" in options:
    log.compact()
    assert len(list(log)) == 6
if "delete_finished" in options or "cleanup_policy" in options or {shared}:
    log.delete_before(51)
grow_old(log)
assert ("retention_ms" in options) == (log.start_offset == log.end_offset)
atexit.register(lambda: (log.append("last", key="key"), log.close()))
"""
    assert imports_of(program, tmp_path) == []
    assert (tmp_path / ".kafka_cleanshutdown").exists()


@pytest.mark.parametrize("options", ["", "shared=True", "cleanup_policy='compact'", "delete_finished='reader'"])
def test_log_is_tended_and_closed_when_python_can_import_nothing(tmp_path: Path, options: str) -> None:
    program = f"user = ClosedAtShutdown(kstore.Log.open(path, {options}))"
    assert imports_of(program, tmp_path) == []
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_cursor_and_json_import_nothing(tmp_path: Path) -> None:
    program = """
with kstore.Log.open(path) as log:
    watch()
    log.append("[1]")
    cursor = log.cursor("reader")
    assert [record.json() for record in cursor] == [[1]]
    cursor.commit()
"""
    assert imports_of(program, tmp_path) == []


def test_log_in_memory_imports_nothing(tmp_path: Path) -> None:
    assert imports_of("log = kstore.Log.open(':memory:'); watch(); fill(log); read(log); log.close()", tmp_path) == []


def test_readonly_log_imports_nothing(tmp_path: Path) -> None:
    imports_of("with kstore.Log.open(path, **options) as log: fill(log)", tmp_path)
    assert imports_of("log = kstore.Log.open(path, readonly=True); watch(); read(log); log.close()", tmp_path) == []


def test_store_imports_nothing_for_a_compaction(tmp_path: Path) -> None:
    program = """
with kstore.LogStore.open(path, clock=clock) as store:
    store.create("table", cleanup_policy="compact", **options)
    log = store.log("table", compression="lz4")
    watch()
    fill(log), read(log), grow_old(log), log.compact()
"""
    assert imports_of(program, tmp_path) == []


DELETE = """
log = kstore.Log.open(path, clock=clock, segment_ms=1000)
fill(log)
{before}
assert log.delete_before(50) == 50
"""
TRIM = """
watch()
log.delete_before(51)
grow_old(log)
log.close()
"""


def test_tend_after_a_deletion_imports_all_that_the_trim_needs(tmp_path: Path) -> None:
    assert imports_of(DELETE.format(before="") + "log.tend()" + TRIM, tmp_path) == []
    assert not has_old_bytes(tmp_path)


def test_background_thread_trims_after_a_deletion(tmp_path: Path) -> None:
    wait = """
from contextlib import suppress
from pathlib import Path
from kstore.testing.waiting import wait_for
def is_trimmed():
    clock.advance(days=2)
    return not any(b"old " in each for each in contents())
def contents():
    for file in Path(log.path).glob("*.log"):
        with suppress(FileNotFoundError):
            yield file.read_bytes()
wait_for("the trim", is_trimmed)
log.close()
"""
    imports_of(DELETE.format(before="") + wait, tmp_path)
    assert not has_old_bytes(tmp_path)


@pytest.mark.parametrize(
    "call",
    [
        "signal.signal(signal.SIGTERM, lambda number, frame: end()); signal.raise_signal(signal.SIGTERM)",
        "signal.signal(signal.SIGTERM, lambda *_: end()); signal.raise_signal(signal.SIGTERM)",
        "atexit.register(end)",
    ],
    ids=["handler", "handler with any arguments", "exit"],
)
def test_deletion_imports_nothing_in_a_signal_handler_or_at_the_exit(tmp_path: Path, call: str) -> None:
    program = f"""
import signal
log = kstore.Log.open(path, clock=clock, segment_ms=1000, background=False)
fill(log)
def end():
    log.delete_before(50), grow_old(log), log.close()
watch()
{call}
"""
    assert imports_of(program, tmp_path) == []
    assert (tmp_path / ".kafka_cleanshutdown").exists()


def test_deletion_that_cannot_import_is_trimmed_after_the_next_open(tmp_path: Path) -> None:
    imports_of(DELETE.format(before="sys.meta_path.clear()") + "grow_old(log); log.close()", tmp_path)
    assert has_old_bytes(tmp_path)
    assert imports_of("log = kstore.Log.open(path, clock=clock, segment_ms=1000)" + TRIM, tmp_path) == []
    assert not has_old_bytes(tmp_path)


def test_removal_of_a_deleted_partition_imports_nothing(tmp_path: Path) -> None:
    kstore.Log.open(tmp_path).close()
    (deleted := tmp_path / f"other-0.{'0' * 32}-delete").mkdir()
    assert imports_of("log = kstore.Log.open(path, clock=clock); watch(); grow_old(log); log.close()", tmp_path) == []
    assert not deleted.exists()


@pytest.mark.parametrize("call", ["enable", "disable"])
def test_import_leaves_the_garbage_collector_as_it_was(call: str) -> None:
    done = run_program(f"import gc, kstore; gc.{call}(); kstore.Log; print(gc.isenabled())")
    assert done.stdout == f"{call == 'enable'}\n"


# One thread stops in the middle of an import until the main thread has begun to fork.
FORK = """
import gc, logging, os, signal, sys, threading, kstore
path, importing, forking = sys.argv[1], threading.Event(), threading.Event()
{before}
def call():
    {call}

class Pause:
    def find_spec(self, name, *_):
        if name == "{module}" and not importing.is_set():
            importing.set()
            forking.wait()

sys.meta_path.insert(0, Pause())
(thread := threading.Thread(target=call)).start()
assert importing.wait(20)
os.register_at_fork(before=forking.set)
if not (pid := os.fork()):
    signal.alarm(20)
    __import__("{module}")
    kstore.Log.open(path + "/child", shared=True).close()
    os._exit(not gc.isenabled())
thread.join()
print(os.waitpid(pid, 0)[1], gc.isenabled())
"""
OPEN = "log = kstore.Log.open(path + '/parent', background=False); log.extend(['a', 'b'])"


@pytest.mark.parametrize(
    ("before", "call", "module"),
    [
        ("", "kstore.Log", "kstore.log.dirs.dir_lock"),
        (OPEN, "kstore.Log.open(path + '/other', shared=True).close()", "kstore.embedded.shared.membership"),
        (OPEN, "kstore.Log.open(path + '/parent', readonly=True)", "kstore.embedded.readonly.segment"),
        (OPEN, "log.queue('jobs')", "kstore.embedded.queues.dispenser"),
        (OPEN, "log.delete_finished('jobs')", "kstore.embedded.queues.stored_queue"),
        (OPEN, "log.delete_before(1), log.tend()", "kstore.log.cleaner.schedule"),
        (OPEN, "kstore.Log.open(path + '/other', compression='zstd').close()", "zstandard"),
    ],
    ids=["name", "shared", "readonly", "queue", "delete_finished", "cleaner", "codec"],
)
def test_fork_waits_for_the_import_of_another_thread(tmp_path: Path, before: str, call: str, module: str) -> None:
    assert run_program(FORK.format(before=before, call=call, module=module), tmp_path).stdout == "0 True\n"


def test_first_use_of_a_name_leaves_young_objects_young() -> None:
    program = """
import gc, kstore
gc.set_threshold(10**9)
young = []
kstore.ClosedError, kstore.Log
print(any(each is young for each in gc.get_objects(0)))
"""
    assert run_program(program).stdout == "True\n"
