"""A scan with threads neither loses nor repeats records, and does not hang, if something happens in the middle."""

import signal
import subprocess
import sys
import threading
from contextlib import suppress
from itertools import islice
from pathlib import Path

import pyarrow as pa
import pytest

import kstore
from kstore.embedded.reading.views import arrow
from tests.embedded.logs import in_a_child, open_log, wait_for

COUNT = 400
EACH_LOG = pytest.mark.parametrize("readonly", [False, True])


@pytest.fixture(autouse=True)
def _many_jobs_in_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arrow, "BATCH_BYTES", 1000)
    monkeypatch.setattr(arrow, "PARALLEL_BATCH_BYTES", 0)
    monkeypatch.setattr(arrow.calls, "available_cores", lambda: 3)
    monkeypatch.setattr(pa, "cpu_count", lambda: 3)


def filled_log(path: Path, **options: object) -> kstore.Log:
    log = open_log(path, segment_bytes=3000, **options)
    for number in range(COUNT):
        log.append("value", key=str(number % 3))
    return log


class Reading:
    """A scan whose first batches have been read."""

    def __init__(self, log: kstore.Log, readonly: bool) -> None:
        self.log = kstore.Log.open(log.path, readonly=True) if readonly else log
        self._stream = self.log.scan().to_reader()
        self.found: list[int] = []
        self.read(3)

    def read(self, batches: int | None = None) -> list[int]:
        for batch in islice(self._stream, batches):
            self.found += batch["offset"].to_pylist()
        return self.found

    def check_fails(self, error: type[BaseException]) -> None:
        with pytest.raises(error):
            self.read()
        assert self.found == list(range(len(self.found)))
        wait_for(lambda: not any(thread.name == "kstore-scan" for thread in threading.enumerate()))


@EACH_LOG
def test_closing_the_log_fails_the_scan(tmp_path: Path, readonly: bool) -> None:
    with filled_log(tmp_path) as log:
        reading = Reading(log, readonly)
        reading.log.close()
        reading.check_fails(kstore.ClosedError)


@EACH_LOG
@pytest.mark.parametrize("start_offset", [200, COUNT])
def test_deleting_unread_records_fails_the_scan(tmp_path: Path, readonly: bool, start_offset: int) -> None:
    with filled_log(tmp_path) as log:
        reading = Reading(log, readonly)
        log.delete_before(start_offset)
        reading.check_fails(kstore.OffsetOutOfRangeError)


@EACH_LOG
def test_compaction_keeps_the_last_record_of_each_key(tmp_path: Path, readonly: bool) -> None:
    with filled_log(tmp_path, cleanup_policy="compact") as log:
        reading = Reading(log, readonly)
        for number in range(100):
            log.append("later", key=str(number % 3))
        log.compact()
        found = reading.read()
    assert found == sorted(set(found))
    assert found[-3:] == list(range(COUNT - 3, COUNT))


@EACH_LOG
def test_forked_child_gets_all_records_or_an_error(tmp_path: Path, readonly: bool) -> None:
    def read_on() -> dict[str, bool]:
        signal.alarm(20)
        with suppress(kstore.KstoreError):
            return {"is_right": reading.read() == list(range(COUNT))}
        return {"is_right": not readonly}

    with filled_log(tmp_path) as log:
        for _ in range(3):
            reading = Reading(log, readonly)
            assert in_a_child(read_on) == {"is_right": True}
            assert reading.read() == list(range(COUNT))


def test_program_survives_ctrl_c_and_exits_during_a_scan(tmp_path: Path) -> None:
    filled_log(tmp_path).close()
    program = """if True:
        import atexit, signal, sys
        atexit.register(lambda: print(rows + sum(map(len, stream))))
        import kstore, pyarrow
        from kstore.embedded.reading.views import arrow
        arrow.BATCH_BYTES, arrow.PARALLEL_BATCH_BYTES = 1000, 0
        arrow.calls.available_cores = pyarrow.cpu_count = lambda: 3
        log = kstore.Log.open(sys.argv[1])
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        log.scan().to_reader().read_all()
        for number in range(1, 20):
            try:
                signal.setitimer(signal.ITIMER_REAL, number / 3000)
                for _ in range(20):
                    assert log.scan().to_reader().read_all().num_rows == 400
                signal.setitimer(signal.ITIMER_REAL, 0)
            except KeyboardInterrupt:
                pass
        abandoned, stream = log.scan().to_reader(), kstore.Log.open(sys.argv[1], readonly=True).scan().to_reader()
        rows = sum(len(next(abandoned)) and len(next(stream)) for _ in range(3))
    """
    result = subprocess.run([sys.executable, "-c", program, tmp_path], capture_output=True, text=True, timeout=30)
    assert (result.returncode, result.stdout) == (0, f"{COUNT}\n"), result.stderr
