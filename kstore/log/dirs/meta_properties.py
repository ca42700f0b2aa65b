"""meta.properties of a log directory: the cluster and the node to which it belongs.

    version=1                       0 in ZooKeeper mode, with broker.id and without directory.id
    cluster.id=...
    node.id=1
    directory.id=...

A directory of another cluster or node is refused, because its partitions are different ones (MetaProperties.java).
"""

from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.log.file_table import META_PROPERTIES
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.model import uuid_from_text, uuid_to_text


class MetaProperties(NamedTuple):
    cluster_id: str
    node_id: int
    directory_id: bytes | None = None
    version: int = 1

    def encode(self) -> bytes:
        node_key = "node.id" if self.version == 1 else "broker.id"
        lines = [f"cluster.id={self.cluster_id}"]
        if self.directory_id is not None:
            lines.append(f"directory.id={uuid_to_text(self.directory_id)}")
        return "\n".join([*lines, f"{node_key}={self.node_id}", f"version={self.version}", ""]).encode()


def read_meta_properties(directory: str) -> MetaProperties | None:
    """Reads meta.properties. None if the file does not exist. Raises ConfigError for an invalid one, OSError."""
    path = f"{directory}/{META_PROPERTIES}"
    content = read_file(path)
    if content is None:
        return None
    properties = parse_properties(content.decode("latin-1"))
    try:
        version = int(properties.get("version", "-1"))
        if version not in (0, 1):
            raise ValueError(f"unknown version {properties.get('version')}")
        node_key = "node.id" if version == 1 else "broker.id"
        if "cluster.id" not in properties and version == 1:
            raise ValueError("cluster.id is missing")
        directory_id = properties.get("directory.id")
        return MetaProperties(
            properties.get("cluster.id", ""),
            int(properties.get(node_key, properties.get("node.id", "-1"))),
            None if directory_id is None else uuid_from_text(directory_id),
            version,
        )
    except ValueError as error:
        raise ConfigError(f"{path}: {error}") from None


def write_meta_properties(directory: str, properties: MetaProperties) -> None:
    """Replaces meta.properties atomically. Raises OSError."""
    replace_file(f"{directory}/{META_PROPERTIES}", properties.encode())


def parse_properties(text: str) -> dict[str, str]:
    """Parses a subset of Java's properties: comments, `key=value` or `key:value`, and escaped punctuation."""
    properties = {}
    for line in text.splitlines():
        line = line.strip()
        if not line or line[0] in "#!":
            continue
        key, value = _split(line)
        properties[key] = value
    return properties


def _split(line: str) -> tuple[str, str]:
    """Splits a line at its first separator that is not escaped."""
    parts = ["", ""]
    at = 0
    escaped = False
    for char in line:
        if escaped or char not in "\\=:" or (char != "\\" and at == 1):
            parts[at] += char
            escaped = False
        elif char == "\\":
            escaped = True
        else:
            at = 1
    return parts[0].strip(), parts[1].strip()
