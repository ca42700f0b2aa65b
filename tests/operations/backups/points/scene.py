import kstore
from kstore.operations.backups.points import running
from kstore.operations.backups.points.directories import Directories
from kstore.operations.backups.points.health import check_newest
from kstore.operations.backups.points.history import History

HOUR_MS = 3_600_000


class Scene:
    """A source, its backup in a directory, and the clock of the backup."""

    def __init__(self, tmp_path, monkeypatch):
        self.source, self.bucket, self._root = tmp_path / "source", tmp_path / "bucket", tmp_path
        self.address, self.clock, self._restores = f"file://{self.bucket}", kstore.ManualClock(), 0
        monkeypatch.setattr(running, "SystemClock", lambda: self.clock)

    def back_up(self, source=None, *, after_ms=1000, **options):
        """Returns the time of the point."""
        self.clock.advance(after_ms)
        self.result = kstore.backup(source or self.source, self.address, **options)
        return self.clock.now_ms()

    def restore(self, at=None, **options):
        self._restores += 1
        self.restored = kstore.restore(
            self.address, path := self._root / f"restored-{self._restores}", at=at, **options
        )
        assert [each for each in kstore.verify(path) if each.is_damage] == []
        return path

    def records(self, at=None, topic="log", **options):
        with kstore.LogStore.open(self.restore(at, **options), readonly=True) as store:
            return list(store.log(topic)) if topic in store else None

    def objects(self, folder):
        return sorted(each for each in (self.bucket / folder).iterdir() if not each.name.startswith("."))

    def contains(self, text):
        return any(text in each.read_bytes() for each in self.objects("data"))

    @property
    def history(self):
        return History(self.address, endpoint=None, region=None)

    def new_run(self):
        (history := self.history).prepare()
        return running.Run(Directories([str(self.source)]), history, None, None)

    def check(self, sequence=None):
        """Does what a monitor does."""
        history = self.history
        return check_newest(history, *history.read_state(sequence or history.sequences()[-1]))
