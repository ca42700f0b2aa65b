"""Prints as JSON what a machine has of kstore. The arguments are the log directories of the inventory."""

import json
import platform
import re
import subprocess
import sys
from pathlib import Path


def read_property(path: Path, key: str) -> list[str]:
    values = re.findall(rf"^{re.escape(key)}=(.+)".encode(), path.read_bytes(), re.MULTILINE) if path.exists() else []
    return [item for value in values for item in unescape(value).split(",")]


def unescape(value: bytes) -> str:
    """A properties file has Latin-1, and escapes for units of UTF-16."""
    return value.decode("unicode_escape").encode("utf-16", "surrogatepass").decode("utf-16")


current = Path("/opt/kstore/current")
release = current.readlink().name if current.is_symlink() else ""
releases = [marker.parent for marker in Path("/opt/kstore/releases").glob("kstore-*-*-*/installed")]
wanted = [Path(each) for each in sys.argv[1:]]
configuration = Path("/etc/kstore/server.properties")
configured = [Path(each) for each in read_property(configuration, "log.dirs")]
used = [each for each in wanted if each in configured] or wanted
description = {
    "architecture": platform.machine(),
    "system_tag": f"cp3{sys.version_info.minor}",
    "release": release,
    "version": release.split("-")[1] if release else "",
    "releases": [each.name for each in releases],
    "releases_with_python": [each.name for each in releases if (each / "python").exists()],
    "ids_on_disk": [
        int(found)
        for each in wanted
        for key in ("broker.id", "node.id")
        for found in read_property(each / "meta.properties", key)
    ],
    "has_kraft": bool(read_property(configuration, "process.roles")) if configuration.exists() else None,
    "has_empty_disk": not all((each / "meta.properties").exists() for each in used),
    "is_active": subprocess.run(["systemctl", "is-active", "--quiet", "kstore"]).returncode == 0,
    "dropped_dirs": [str(each) for each in configured if each not in wanted and any(each.glob("*/*.log"))],
}
print(json.dumps(description))
