"""New files get the owner, the group and the mode of their log (guarantee 9.10)."""

import os
import sys
from functools import partial

import pytest

import kstore
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition
from tests.cli.run import Kstore
from tests.damage.harm import flip
from tests.embedded.logs import open_log
from tests.embedded.programs import run_program
from tests.embedded.queues.jobs import drain
from tests.embedded.users import COLLEAGUE, GROUP, SERVICE, home, needs_root, rights_in, run_as  # noqa: F401

pytestmark = [needs_root, pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")]


def use(path, shared):
    """Creates each kind of file."""
    options = {"cleanup_policy": "compact,delete", "segment_bytes": 300, "delete_finished": "jobs"}
    with open_log(path, shared=shared, **options) as log, log.queue(f"new{os.getpid()}"), log.queue("jobs") as queue:
        for number in range(10):
            log.append(None if number == 5 else "value", key=str(number % 3))
        queue.take().reject("an error")
        drain(queue)
        queue.reset(log.end_offset)
        log.cursor(f"reader{os.getpid()}").reset(log.end_offset)
        log.compact()
        log.delete_before(log.start_offset + 1)
        log.tend()


def give(directory, user, group, mode):
    for path in (directory, *directory.rglob("*")):
        os.chown(path, user, group)
        path.chmod(mode | (mode & 0o444) >> 2 if path.is_dir() else mode)


@pytest.mark.parametrize("shared", [True, False])
@pytest.mark.parametrize("mode", [0o600, 0o660])
def test_root_leaves_the_log_to_its_owner(home, shared, mode):  # noqa: F811
    run_as(SERVICE, partial(use, home / "log", shared))
    give(home / "log", SERVICE, GROUP, mode)
    use(home / "log", shared)
    kstore.backup(home / "log", home / "copy")
    (home / "copy/.kstore_backup").unlink()
    kstore.LogStore.open(home / "copy").close()
    for path in (home / "log", home / "copy"):
        assert rights_in(path) == {(SERVICE, GROUP, mode), (SERVICE, GROUP, mode | (mode & 0o444) >> 2)}
    run_as(SERVICE, partial(use, home / "log", shared))


def test_log_that_root_creates_in_the_directory_of_a_user_is_that_user_s(home):  # noqa: F811
    with open_log(home / "var/log", shared=True) as log, log.queue("jobs") as queue:
        run_as(SERVICE, lambda: (log.append("job"), drain(queue), log.close()))
        assert queue.offset == 1
    assert {each[:2] for each in rights_in(home)} == {(SERVICE, SERVICE)}


@pytest.mark.parametrize("shared", [True, False])
def test_users_of_one_group_share_a_log(home, shared):  # noqa: F811
    give(home, 0, GROUP, 0o660)
    for user in 2 * (SERVICE, COLLEAGUE):
        run_as(user, partial(use, home, shared))
    assert {(group, mode & 0o060) for _, group, mode in rights_in(home)} == {(GROUP, 0o060)}


def test_log_that_root_creates_below_the_directory_of_a_group_is_open_to_the_group(home):  # noqa: F811
    give(home, 0, GROUP, 0o660)
    use(home / "log", True)
    run_as(SERVICE, partial(use, home / "log", True))


@pytest.mark.parametrize("shared", [True, False])
def test_new_log_is_closed_to_other_users_even_in_an_open_directory(tmp_path, shared):
    before = os.umask(0)
    try:
        (tmp_path / "open").mkdir(0o755)
        for name in ("new", "open"):
            use(tmp_path / name, shared)
    finally:
        os.umask(before)
    assert [path.name for path in tmp_path.rglob("*") if path.stat().st_mode & 0o007] == ["open"]


def test_strict_umask_keeps_the_group_out_of_a_new_log(home):  # noqa: F811
    give(home, 0, GROUP, 0o660)
    before = os.umask(0o077)
    try:
        use(home / "log", True)
    finally:
        os.umask(before)
    assert {mode for _, _, mode in rights_in(home / "log")} == {0o600, 0o700}


def test_root_follows_a_link_to_a_log_directory_with_the_name_of_a_partition(home):  # noqa: F811
    (home / "disk").mkdir()
    give(home, SERVICE, GROUP, 0o644)
    (home / "data-1").symlink_to("disk")
    logs = LogManager([str(home / "data-1")], LogConfig())
    logs.load_all(0)
    logs.get_or_create(TopicPartition("orders", 0), now_ms=0)
    logs.close(0)
    assert (home / "disk/.kafka_cleanshutdown").exists()


def test_commands_of_root_keep_the_owner(home, capfd):  # noqa: F811
    with open_log(home) as log, log.queue("jobs") as queue:
        for _ in range(3):
            log.append("job")
        queue.take().reject()
    give(home, SERVICE, GROUP, 0o640)
    (home / ".lock").unlink()
    flip(home / f"log-0/{0:020}.log", 140)
    assert Kstore(capfd)("log", "repair", home, "--give-up", "--execute").status == 0
    assert Kstore(capfd)("log", "reset", home, "jobs", "--to", "start", "--execute").status == 0
    assert rights_in(home) == {(SERVICE, GROUP, 0o640), (SERVICE, GROUP, 0o750)}


AUDIT = """
import os, sys
from tests.embedded.paths.test_rights import use
calls = []
sys.addaudithook(lambda event, arguments: event in ("os.chown", "os.chmod") and calls.append(type(arguments[0])))
use(sys.argv[1], True)
print({each.__name__ for each in calls})
"""


def test_root_sets_rights_only_through_descriptors(home):  # noqa: F811
    assert run_program(AUDIT, home).stdout == "{'int'}\n"


@pytest.mark.parametrize("shared", [True, False])
def test_root_writes_through_no_link(home, tmp_path, shared):  # noqa: F811
    use(first := home / "first", shared)
    names = [path.relative_to(first) for path in first.rglob("*")]
    names += [name.with_name(name.name + ending) for name in names for ending in (".tmp", ".cleaned")]
    (outside := tmp_path / "outside").mkdir()
    (outside / "file").write_bytes(b"")

    def state():
        return [(path, path.stat().st_ctime_ns) for path in (outside, *outside.iterdir())]

    before = state()
    for number, name in enumerate(names):
        link = home / str(number) / name
        link.parent.mkdir(parents=True)
        give(home / str(number), SERVICE, SERVICE, 0o644)
        link.symlink_to(outside if name.name == "log-0" else outside / ("file", "missing")[number % 2])
        try:
            use(home / str(number), shared)
        except (OSError, kstore.KstoreError) as error:
            print(name, error, file=sys.stderr)
        assert state() == before, name


def test_root_commits_through_no_link_that_is_placed_later(home, tmp_path):  # noqa: F811
    (outside := tmp_path / "outside").touch()
    with open_log(home) as log:
        cursor = log.cursor("reader")
        os.unlink(cursor.path)
        os.symlink(outside, cursor.path)
        with pytest.raises(PermissionError, match="symbolic link"):
            cursor.commit(log[log.append("value")])
    assert outside.read_bytes() == b""


# Before each change of an owner or a mode, it prints the files that the service can see and cannot use.
WATCH = """
import os, sys, kstore
from pathlib import Path
def look(event, arguments):
    if event in ("os.chown", "os.chmod"):
        found = (path for path in Path(sys.argv[1]).rglob("*") if ".tmp" not in str(path) and path.name != "log-0")
        sys.stdout.writelines(f"{path}\\n" for path in found if path.stat().st_uid == 0)
sys.addaudithook(look)
os.umask(0o077)
with kstore.Log.open(f"{sys.argv[1]}/var/jobs", shared=True, segment_bytes=100, background=False) as log:
    for _ in range(3):
        log.append("job")
    log.queue("jobs").close()
"""


def test_files_and_log_directories_of_root_have_their_owner_before_their_name(home):  # noqa: F811
    done = run_program(WATCH, home)
    assert (done.returncode, done.stdout, list(home.rglob("*.tmp"))) == (0, "", [])
    assert {user for user, _, _ in rights_in(home)} == {SERVICE}


KILL_BEFORE_UNLINK = """
import os, sys, kstore
sys.addaudithook(lambda event, arguments: event == "os.remove" and ".kstore_new." in str(arguments[0]) and os._exit(0))
kstore.Log.open(sys.argv[1], background=False).close()
"""


@pytest.mark.linux  # It needs renameat2.
def test_kill_leaves_no_second_name_of_a_new_file(home):  # noqa: F811
    assert run_program(KILL_BEFORE_UNLINK, home).returncode == 0
    assert [path for path in home.rglob("*.tmp") if path.stat().st_nlink > 1] == []
