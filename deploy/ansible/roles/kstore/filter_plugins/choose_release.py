"""The filter `kstore_choose_release`: the bundle and the Python with which a machine runs a version of kstore.

A release is a directory in /opt/kstore/releases. It never changes its Python, because a broker may be running from it.
So its name is that of its bundle, followed by a checksum of `kstore_python` if the inventory has that variable.
"""

import zlib
from collections.abc import Callable
from typing import Any, NamedTuple

SYSTEM_PYTHON = "/usr/bin/python3"
# Only kstore 0.9 and older has bundles for these. A cluster keeps them until it is upgraded.
OLD_TAGS = ("cp311", "cp312", "cp313")


class Release(NamedTuple):
    name: str
    bundle: str
    python: str  # empty for the one that the bundle brings


def choose_release(
    machine: dict[str, Any], version: str, bundles: list[str], bundles_with_python: list[str], given: dict[str, str]
) -> dict[str, str]:
    """Returns the fields of the first possible Release, or nothing.

    `machine` is from describe_machine.py. `given` has the path and the tag of `kstore_python`, or is empty.
    """

    def bundle_for(tag: str) -> str:
        return f"kstore-{version}-{tag}-{machine['architecture']}"

    choices = []
    if given:
        bundle = bundle_for(given["tag"])
        choices.append(Release(f"{bundle}-{zlib.crc32(given['path'].encode()):08x}", bundle, given["path"]))
    else:
        # The running release is first, so that a bundle for a later Python restarts no broker.
        names = {*machine["releases_with_python"], *bundles_with_python}
        ordered = sorted(names, key=lambda name: (name == machine["release"], name), reverse=True)
        choices += [Release(name, name, "") for name in ordered if name == bundle_for(name.split("-")[2])]
    if not given or machine["system_tag"] in OLD_TAGS:
        bundle = bundle_for(machine["system_tag"])
        choices.append(Release(bundle, bundle, SYSTEM_PYTHON))
    for choice in choices:
        if choice.bundle in bundles or choice.name in machine["releases"]:
            return choice._asdict()
    return {}


class FilterModule:
    def filters(self) -> dict[str, Callable[..., object]]:
        return {"kstore_choose_release": choose_release}
