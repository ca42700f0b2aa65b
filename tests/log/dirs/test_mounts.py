"""No log begins below the mount point of a disk that is not mounted."""

from pathlib import Path

import pytest

import kstore
from kstore.errors import ConfigError
from kstore.log.dirs import mounts
from kstore.log.file_table import FAILED_FILE
from kstore.server.check import check_start
from kstore.server.config.server_config import ServerConfig
from tests.server.backends.standalone.test_metadata_dir import start

REFUSAL = "the disk at .*my disk is not mounted"


def line(path: Path, kind: str = "ext4") -> str:
    escaped = str(path).replace(" ", r"\040")
    return f"UUID=1\t{escaped}  {kind} defaults,nofail 0 2\n"


@pytest.fixture
def disk(tmp_path, monkeypatch):
    """The mount point of a disk that fstab lists, and that is not mounted."""
    (point := tmp_path / "my disk").mkdir()
    (tmp_path / "fstab").write_text(f"# a comment\n\nbroken\nUUID=0 / xfs defaults\n/swap none swap sw\n{line(point)}")
    (tmp_path / "mounts").write_text(line(Path("/")))
    monkeypatch.setattr(mounts, "CONFIGURED", str(tmp_path / "fstab"))
    monkeypatch.setattr(mounts, "MOUNTED", str(tmp_path / "mounts"))
    monkeypatch.setattr(mounts, "MOUNT_SOURCES", str(tmp_path / "mountinfo"))
    return point


OPENERS = {
    "log": kstore.Log.open,
    "shared log": lambda path: kstore.Log.open(path, shared=True),
    "store": kstore.LogStore.open,
    "broker": lambda path: kstore.Broker(path, port=0).start(),
    "check": lambda path: check_start(ServerConfig.from_arguments(str(path), 0, []), None, {}),
}


@pytest.mark.parametrize("below", ["", "kstore/data"])
@pytest.mark.parametrize("opener", OPENERS)
def test_each_attempt_to_begin_on_an_unmounted_disk_is_refused(disk, opener, below):
    for _ in range(2):
        with pytest.raises(ConfigError, match=REFUSAL):
            OPENERS[opener](disk / below)
    assert {each.name for each in disk.iterdir()} <= {FAILED_FILE}


def test_other_directories_of_a_broker_stay_online(disk, tmp_path):
    logs, _ = start(ServerConfig.from_arguments(f"{tmp_path}/my disk 2,{disk}/data", 0, []))
    assert [each.path for each in logs.live_dirs] == [str(tmp_path / "my disk 2")]
    assert not any(disk.iterdir())


def test_metadata_directory_is_checked_too(disk, tmp_path):
    config = ServerConfig.from_arguments(str(tmp_path / "data"), 0, [f"metadata.log.dir={disk}/metadata"])
    for begin in (lambda: check_start(config, None, {}), lambda: start(config)):
        with pytest.raises(OSError, match=REFUSAL):
            begin()


def test_link_to_an_unmounted_disk_is_refused(disk, tmp_path):
    (tmp_path / "link").symlink_to(disk)
    with pytest.raises(OSError, match=REFUSAL):
        mounts.refuse_unmounted(str(tmp_path / "link" / "data"))


def test_mount_point_that_is_a_link_is_checked(disk, tmp_path):
    (link := tmp_path / "link").symlink_to(disk)
    Path(mounts.CONFIGURED).write_text(line(link))
    with pytest.raises(OSError, match="link is not mounted"):
        mounts.refuse_unmounted(str(link / "data"))
    Path(mounts.MOUNTED).write_text(line(disk))
    mounts.refuse_unmounted(str(link / "data"))


def mount(source: Path, point: Path) -> None:
    Path(mounts.MOUNTED).write_text(line(point))
    paths = " ".join(str(each).replace(" ", r"\040") for each in (source, point))
    Path(mounts.MOUNT_SOURCES).write_text(f"36 35 98:0 {paths} rw - ext4 /dev/vdb rw\n")


@pytest.mark.parametrize("subvolume", ["", "/@"])
def test_bind_mount_of_a_sandbox_does_not_count_as_the_disk(disk, subvolume):
    mount(Path(f"{subvolume}{disk}/data"), disk / "data")
    with pytest.raises(OSError, match=REFUSAL):
        mounts.refuse_unmounted(str(disk / "data"))


@pytest.mark.parametrize("source", ["/", "/volumes/data"])
def test_disk_that_is_mounted_below_an_absent_one_is_used(disk, source):
    mount(Path(source), disk / "data")
    with kstore.Log.open(disk / "data" / "jobs") as log:
        assert log.append("first") == 0
    with pytest.raises(OSError, match=REFUSAL):
        mounts.refuse_unmounted(str(disk / "other"))


def test_backup_and_restore_are_refused(disk, tmp_path):
    with kstore.Log.open(tmp_path / "events") as log:
        log.append("first")
    kstore.backup(tmp_path / "events", address := f"file://{tmp_path}/points")
    with pytest.raises(OSError, match=REFUSAL):
        kstore.backup(tmp_path / "events", disk / "copy")
    with pytest.raises(OSError, match=REFUSAL):
        kstore.restore(address, disk / "events")
    assert not any(disk.iterdir())


@pytest.mark.parametrize(
    "change",
    [
        lambda disk: Path(mounts.MOUNTED).write_text(line(disk)),
        lambda disk: Path(mounts.MOUNTED).unlink(),
        lambda disk: Path(mounts.CONFIGURED).write_text(f" #{line(disk)}"),
        lambda disk: Path(mounts.CONFIGURED).write_text(line(disk, "tmpfs")),
        lambda disk: Path(mounts.CONFIGURED).unlink(),
    ],
    ids=["mounted", "no /proc", "commented out", "tmpfs", "no fstab"],
)
def test_log_is_created_unless_a_disk_is_known_to_be_missing(disk, change):
    change(disk)
    with kstore.Log.open(disk / "events") as log:
        assert log.append("first") == 0


def test_log_that_already_lies_below_the_mount_point_keeps_opening(disk, tmp_path):
    with kstore.Log.open(tmp_path / "events") as log:
        log.append("first")
    with kstore.Log.open((tmp_path / "events").rename(disk / "events")) as log:
        assert log.append("second") == 1
