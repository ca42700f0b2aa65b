"""`kstore log queues` and `kstore log backup`, on a directory in use."""

from datetime import timedelta

from kstore import Log
from tests.cli.run import Kstore


def test_queues_are_counted_and_backed_up(tmp_path, capfd):
    kstore, source, target = Kstore(capfd), tmp_path / "jobs", tmp_path / "backup"

    def counts(path):
        [row] = kstore("log", "queues", path, "--json").rows
        return [row[name] for name in ("queue", "waiting", "running", "delayed", "failed")]

    with Log.open(source, shared=True) as log, log.queue("mailer") as queue:
        log.extend(["job"] * 5)
        log.append("later", not_before=timedelta(days=1))
        queue.take().reject("no such user")
        with queue.take():
            assert counts(source) == ["mailer", 3, 1, 1, 1]
            assert "1 partition" in kstore("log", "backup", source, target).out
    assert counts(target) == ["mailer", 4, 0, 1, 1]
    assert "no such user" in kstore("log", "queues", target, "--failed").out
    assert "OLDEST" in kstore("log", "queues", target / "log-0").out
    assert kstore("log", "verify", target).status == 0
    assert kstore("log", "backup", source, target, "--json").rows[0]["partitions"] == 1
    refused = kstore("log", "backup", target, source)
    assert (refused.status, "is no backup" in refused.err) == (1, True)
