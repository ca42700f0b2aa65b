"""`kstore-server` on a machine with another boot id and a wrong clock: rebooted.py BOOT_ID CLOCK_ERROR_MS ARGUMENT...

A mount namespace could show another boot id too, but it would keep the file systems of other tests alive.
"""

import runpy
import sys
from functools import partial

from kstore._native.system_clock import SystemClock
from kstore.server import app


class WrongClock:
    def __init__(self, error_ms):
        self._clock, self._error_ms = SystemClock(), error_ms

    def now_ms(self):
        return self._clock.now_ms() + self._error_ms

    def monotonic_ms(self):
        return self._clock.monotonic_ms()


if __name__ == "__main__":
    boot_id, error_ms = sys.argv.pop(1), int(sys.argv.pop(1))
    app.App = partial(app.App, boot_id=boot_id, clock=WrongClock(error_ms) if error_ms else None)
    runpy.run_module("kstore.server.main", run_name="__main__")
