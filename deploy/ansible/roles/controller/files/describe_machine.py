"""Prints as JSON what a machine has of a controller. The argument is the data directory of the inventory."""

import json
import re
import sys
from pathlib import Path


def read_property(path: Path, key: str) -> str:
    found = re.search(rf"^{re.escape(key)}=(.+)", path.read_text(), re.MULTILINE) if path.exists() else None
    return found[1] if found else ""


configuration = Path("/etc/kafka-controller/server.properties")
directory = Path(read_property(configuration, "log.dirs") or sys.argv[1])
description = {
    "directory": str(directory),
    "voters": read_property(configuration, "controller.quorum.voters"),
    "cluster_id": read_property(directory / "meta.properties", "cluster.id"),
    "node_id": read_property(directory / "meta.properties", "node.id"),
    "has_metadata": any(each.stat().st_size for each in directory.glob("__cluster_metadata-0/*.log")),
    "has_zookeeper": Path("/etc/zookeeper/zoo.cfg").exists(),
}
print(json.dumps(description))
