"""`~` in the paths of the library."""

from pathlib import Path

import pytest

from kstore import Broker, Log, LogStore


@pytest.fixture(autouse=True)
def _home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path)


def test_tilde_is_the_home_directory() -> None:
    Path("~/x").mkdir(parents=True)
    with Log.open("~/x") as log, LogStore.open(Path("~/store")), Broker("~/broker"):
        log.append(b"a")
    with Log.open("~/x", readonly=True) as log:
        cursor = log.cursor(path="~/cursor")
        assert [each.value for each in cursor.read()] == [b"a"]
        cursor.commit()
    assert {each.name for each in Path("home").iterdir()} >= {"x", "store", "broker", "cursor"}
    assert list(Path("~").rglob("*")) == [Path("~/x")]


@pytest.mark.parametrize("readonly", [False, True])
def test_log_in_a_directory_named_tilde_stays_in_use(readonly: bool) -> None:
    with Log.open("./~/x") as log:
        log.append(b"old")
    with pytest.warns(UserWarning, match="~/x contains data"), Log.open("~/x", readonly=readonly) as log:
        assert [each.value for each in log.read()] == [b"old"]
    assert not Path("home").exists()
