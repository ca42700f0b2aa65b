"""Takes from Python the names that it lacks on macOS, and hides /proc and /sys from kstore. `check.py` installs it."""

import _socket
import errno
import os
import sys
import time

MISSING = {
    os: "O_DIRECT O_NOATIME fdatasync getxattr listxattr memfd_create posix_fadvise posix_fallocate setxattr",
    _socket: "MSG_MORE MSG_NOSIGNAL SOCK_CLOEXEC SOCK_NONBLOCK TCP_KEEPIDLE",
    errno: "EUCLEAN",
    time: "pthread_getcpuclockid",
}
for module, names in MISSING.items():
    for name in names.split():
        vars(module).pop(name, None)

PACKAGE = os.path.join(os.path.dirname(__file__), "kstore", "")


def hide_files(event: str, arguments: tuple[object, ...]) -> None:
    if event in ("open", "os.listdir") and str(arguments[0]).startswith(("/proc/", "/sys/")):  # noqa: SIM102
        if sys._getframe(1).f_code.co_filename.startswith(PACKAGE):
            raise FileNotFoundError(errno.ENOENT, "macOS has no such file", arguments[0])


sys.addaudithook(hide_files)
