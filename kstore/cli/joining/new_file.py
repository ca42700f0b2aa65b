"""The changes that the configuration of a standalone broker needs for a cluster with ZooKeeper."""

import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

import javaproperties

from kstore._native.system import calls
from kstore.cluster.image import GROUP_RESOURCE, GROUP_VERSION, SHARE_VERSION, ClusterImage
from kstore.common.text_file import decode_text
from kstore.model import SHARE_GROUPS_TOPIC
from kstore.server.config.authorizer_config import CLASS_KEY, STANDARD_AUTHORIZER, ZOOKEEPER_AUTHORIZER
from kstore.server.config.cluster.controllers import LISTENER_NAMES, PROTOCOL_MAP
from kstore.server.config.listener_security import CONTROLLER_MECHANISM
from kstore.server.config.server_config import GROUP_PROTOCOLS, ONE_BROKER_DEFAULTS

# A value of None removes its key.
type Changes = dict[str, str | None]

KRAFT_KEYS = ("process.roles", "controller.quorum.", LISTENER_NAMES, CONTROLLER_MECHANISM, "early.start.listeners")
FACTORS = (
    *(key for key, value in ONE_BROKER_DEFAULTS.items() if value == "1"),
    "default.replication.factor",
    "min.insync.replicas",
)
# A broker of a cluster refuses these, because `kstore cluster backup` takes their place.
BACKUP_KEYS = ("kstore.backup", "kstore.restore.if.empty")
ID_KEYS = ("broker.id", "node.id")
INTER_BROKER, INTER_BROKER_VERSION = "inter.broker.listener.name", "inter.broker.protocol.version"


def needed_changes(given: Mapping[str, str], image: ClusterImage, node_id: int) -> Changes:
    controllers = _names_in(given.get(LISTENER_NAMES, ""))
    unwanted = (*KRAFT_KEYS, *(f"listener.name.{name.lower()}." for name in controllers))
    changes: Changes = dict.fromkeys(key for key in given if key.startswith(unwanted))
    changes |= dict.fromkeys(key for key in FACTORS if given.get(key) == "1")
    changes |= dict.fromkeys(key for key in BACKUP_KEYS if key in given)
    changes |= _id_changes(given, node_id)
    changes |= _listener_changes(given, controllers)
    if not given.get(INTER_BROKER_VERSION, "3.9").startswith("3.9"):
        changes[INTER_BROKER_VERSION] = None
    if given.get(CLASS_KEY) == STANDARD_AUTHORIZER:
        changes[CLASS_KEY] = ZOOKEEPER_AUTHORIZER
    if not {*_used_protocols(image)} <= {each.strip() for each in given.get(GROUP_PROTOCOLS, "").split(",")}:
        changes[GROUP_PROTOCOLS] = "classic,consumer,share"
    return changes


def _id_changes(given: Mapping[str, str], node_id: int) -> Changes:
    """An id that only the disk has is lost with it, and the broker would come back under another one."""
    if any(not given.get(key, "-1").startswith("-") for key in ID_KEYS):
        return {}
    changes: Changes = {**dict.fromkeys(key for key in ID_KEYS if key in given), "broker.id": str(node_id)}
    if (most := given.get("reserved.broker.max.id", "1000")).isdecimal() and node_id > int(most):
        changes["broker.id.generation.enable"] = "false"
    return changes


def _names_in(text: str) -> list[str]:
    """The listeners in a list of names, of endpoints or of protocols."""
    return [name for each in text.split(",") if (name := each.partition(":")[0].strip().upper())]


def _listener_changes(given: Mapping[str, str], controllers: list[str]) -> Changes:
    changes: Changes = {}
    for key in ("listeners", "advertised.listeners", PROTOCOL_MAP):
        entries = [each.strip() for each in given.get(key, "").split(",") if each.strip()]
        if (kept := [each for each in entries if not {*_names_in(each)} & {*controllers}]) != entries:
            changes[key] = ",".join(kept) or None
    names = [name for name in _names_in(given.get("listeners", "")) if name not in controllers]
    if names and "PLAINTEXT" not in names and not {INTER_BROKER, "security.inter.broker.protocol"} & given.keys():
        changes[INTER_BROKER] = names[0]
    return changes


def _used_protocols(image: ClusterImage) -> Iterator[str]:
    """A standalone broker sets these features with the first group that needs them."""
    if image.features.get(GROUP_VERSION):
        yield "consumer"
    has_settings = any(kind == GROUP_RESOURCE for kind, _ in image.configs)
    if image.features.get(SHARE_VERSION) or SHARE_GROUPS_TOPIC in image.topics or has_settings:
        yield "share"


def changes_text(changes: Changes) -> str:
    removed = [key for key, value in changes.items() if value is None]
    written = [f"{key}={value}" for key, value in changes.items() if value is not None]
    return "; ".join(f"{verb} {', '.join(keys)}" for verb, keys in (("remove", removed), ("set", written)) if keys)


def can_append(path: str, given: Mapping[str, str], changes: Changes) -> bool:
    """True if the file lacks only the broker's id, and this user can add that line at its end. Raises OSError."""
    is_writable = os.path.isfile(path) and os.access(path, os.W_OK)
    if changes.keys() != {"broker.id"} or "broker.id" in given or not is_writable:
        return False
    content = Path(path).read_bytes()
    is_utf_16 = b"\0" in content
    return not is_utf_16 and not content.rstrip().endswith(b"\\")


def append_id(path: str, node_id: int) -> None:
    """Raises OSError."""
    with open(path, "r+b") as file:
        file.write(b"%bbroker.id=%d\n" % (b"" if file.read().endswith(b"\n") else b"\n", node_id))
        file.flush()
        calls.sync(file.fileno())


def changed_text(path: str, changes: Changes) -> str:
    """The file with its comments, in ASCII, so that it means the same however it is saved. Raises OSError."""
    lines, unwritten = [], dict(changes)
    for entry in javaproperties.parse(decode_text(Path(path).read_bytes(), "latin-1")):
        if not isinstance(entry, javaproperties.KeyValue) or entry.key not in changes:
            lines.append(re.sub(r"\r\n?", "\n", entry.source).removesuffix("\n"))
        elif (value := unwritten.pop(entry.key, None)) is not None:
            lines.append(f"{entry.key}={value}")
    lines += [f"{key}={value}" for key, value in unwritten.items() if value is not None]
    return "\n".join(lines).encode("ascii", "javapropertiesreplace").decode()
