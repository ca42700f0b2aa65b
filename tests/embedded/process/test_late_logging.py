"""kstore's messages do not need the lock of `logging`, which a handler may hold while it waits for the log."""

import logging

import pytest

from tests.embedded.programs import run_program

RECONFIGURED = """
import contextlib, logging.config, resource, sys, kstore
class NoLock(contextlib.nullcontext):
    def acquire(self): ...
    def release(self): ...
class Handler(logging.Handler):
    def createLock(self):
        self.lock = NoLock()
    def emit(self, record):
        with contextlib.suppress(kstore.KstoreError):
            batch.append(self.format(record))
    def flush(self):
        try:
            batch.flush()
        except kstore.KstoreError as error:
            print(error)
path, kind = sys.argv[1:]
log = kstore.Broker(path).log("t") if kind == "broker" else kstore.Log.open(path, shared=kind == "shared")
batch = log.batch(linger_ms=60_000)
logging.root.addHandler(Handler())
logging.warning("x" * 100_000)
resource.setrlimit(resource.RLIMIT_FSIZE, (50_000, -1))
logging.config.dictConfig({"version": 1})
"""


@pytest.mark.parametrize("kind", ["log", "shared", "broker"])
def test_write_may_fail_while_dict_config_flushes_a_handler(tmp_path, kind):
    assert "could not be written" in run_program(RECONFIGURED, tmp_path, kind).stdout


def test_loggers_still_follow_the_configuration(writer, caplog, monkeypatch):
    logger = logging.getLogger("kstore.embedded.host")
    caplog.set_level(logging.INFO, "kstore")
    assert (logger.isEnabledFor(logging.DEBUG), logger.isEnabledFor(logging.INFO)) == (False, True)
    monkeypatch.setattr(logger.manager, "disable", logging.INFO)
    assert (logger.isEnabledFor(logging.INFO), logger.isEnabledFor(logging.WARNING)) == (False, True)
    monkeypatch.setattr(logger, "disabled", True)
    assert not logger.isEnabledFor(logging.WARNING)
