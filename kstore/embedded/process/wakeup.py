"""An event that a signal handler may set or interrupt at any time. `threading.Event` can hang then."""

from kstore._native.monitor import Monitor


class Wakeup(Monitor):
    is_set = False

    def set(self) -> None:
        self.is_set = True
        self.notify_all()

    def wait(self, timeout_s: float | None = None) -> bool:
        """False after `timeout_s`."""
        return self.wait_until(lambda: self.is_set, timeout_s)
