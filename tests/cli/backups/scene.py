from itertools import count

import kstore
from kstore.operations.backups.points.history import History
from tests.cli.exports.sites import WITH_ACLS


class Scene:
    """A backup in a directory, and the brokers that are restored from it."""

    def __init__(self, command, site_at, stack, directory):
        self.command, self._site_at, self._stack, self._directory = command, site_at, stack, directory
        self.bucket, self._numbers = directory / "bucket", count()
        self.address = f"file://{self.bucket}"

    def back_up(self, site, *options, status=0):
        return site.run("cluster backup", self.address, *options, status=status)

    def restore(self, *options):
        """Returns a site for the restored broker, with the output of the restore."""
        ran = self.command(
            "log", "restore", self.address, str(path := self._directory / f"restored-{next(self._numbers)}"), *options
        )
        assert ran.status == 0, ran.err
        assert [each for each in kstore.verify(path) if each.is_damage] == []
        broker = self._stack.enter_context(kstore.Broker(path, config=WITH_ACLS))
        site = self._site_at(broker.bootstrap_servers)
        site.output, site.broker, site.path = ran.out, broker, path
        return site

    @property
    def history(self):
        return History(self.address, endpoint=None, region=None)

    @property
    def state(self):
        return self.history.read_state(self.history.sequences()[-1])[1]

    def contains(self, text):
        return any(text in each.read_bytes() for each in self.bucket.glob("data/0*"))
