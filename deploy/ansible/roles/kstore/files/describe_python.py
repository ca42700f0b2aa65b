"""Prints as JSON the tag of the Python that runs it, such as cp314, and why the service cannot use that Python."""

import json
import os
import sys
import sysconfig

OLDEST = (3, 14)
# ProtectHome and PrivateTmp of the unit hide these.
HIDDEN = ("/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/")


def find_fault() -> str:
    if sys.version_info < OLDEST:
        return f"is Python {sys.version.split()[0]}, but {OLDEST[0]}.{OLDEST[1]} or newer is needed"
    if sys.implementation.name != "cpython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "is not a CPython with the GIL"
    for directory in HIDDEN:
        if os.path.realpath(sys.executable).startswith(directory):
            return f"is installed below {directory}, which the service cannot read"
    return ""


if __name__ == "__main__":
    print(json.dumps({"tag": f"cp3{sys.version_info.minor}", "fault": find_fault()}))
