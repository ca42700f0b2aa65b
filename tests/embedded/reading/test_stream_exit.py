"""A program exits while another thread still reads a scan."""

import subprocess
import sys

PROGRAM = """
import atexit, sys, threading

def report():
    thread.join()
    print(errors, len(log.scan().to_reader().read_all()))
    log.close()

atexit.register(report)
import kstore
from kstore.embedded.reading.views import arrow, stream_exit

def read():
    has_begun.set()
    try:
        for _ in stream:
            pass
    except kstore.ClosedError as error:
        errors.append(str(error))

log = kstore.Log.open(sys.argv[1])
log.append("value")
stream, has_begun, errors = stream_exit.EndingStream(iter(int, 1)), threading.Event(), []
thread = threading.Thread(target=read, daemon=True)
thread.start()
has_begun.wait()
"""


def test_exit_ends_the_open_streams_and_allows_later_scans(tmp_path):
    done = subprocess.run([sys.executable, "-c", PROGRAM, tmp_path], capture_output=True, text=True, check=True)
    assert done.stdout == "['the scan has ended, because the program is exiting'] 1\n"
