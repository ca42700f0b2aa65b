"""Puts a container's configuration together. A later source wins: defaults, a mounted file, variables, `--override`."""

import os
import re
from collections.abc import Mapping, Sequence

from kstore.errors import ConfigError
from kstore.server.config.config_keys import DEFAULTS
from kstore.server.config.environment.secrets import check_trust_stores, read_secrets
from kstore.server.config.environment.variables import BITNAMI_PREFIX, read_variables, unprefixed_warnings
from kstore.server.config.environment.volume import (
    cluster_id_of,
    default_directory,
    directory_warnings,
    is_in_image,
    refuse_unused_volumes,
)
from kstore.server.config.properties_file import Property, parse_overrides, read_properties
from kstore.server.config.server_config import ONE_BROKER_DEFAULTS, ServerConfig, with_providers

MOUNTED_FILES = ("/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties")
# Other images keep their own file here, and differ in how they combine it with variables.
UNREAD_DIRECTORIES = ("/opt/bitnami/kafka/config", "/etc/kafka/docker", "/opt/kafka/config")
ORIGIN = "--from-environment"


def config_from_environment(
    environment: Mapping[str, str], path: str | None = None, overrides: Sequence[str] = (), *, root: str = ""
) -> ServerConfig:
    """`path` replaces the mounted file. `root` stands before all paths of the image. Raises ConfigError."""
    path = path or _mounted_file(root)
    variables, arguments = read_variables(environment), parse_overrides(tuple(overrides))
    properties = [*(read_properties(path) if path else ()), *variables.properties]
    secrets = read_secrets(environment, _values([*properties, *arguments]), root)
    unprefixed = list(unprefixed_warnings(environment, [*properties, *arguments]))
    properties = with_providers([*properties, *secrets, *arguments], environment)

    given = _values(properties)
    is_in_cluster = bool(given.get("zookeeper.connect")) or given.get("process.roles") == "broker"
    if not given.get("listeners"):
        properties = [each for each in properties if each.key != "listeners"]
        if given.get("advertised.listeners") or is_in_image(root) or given.get(DEFAULTS.name) == "kafka":
            properties += _default_listeners(given, is_in_cluster=is_in_cluster)
    has_directory = "log.dirs" in given or "log.dir" in given
    if not has_directory:
        properties.append(Property("log.dirs", default_directory(root), ORIGIN))
    config = ServerConfig(properties, defaults=None if is_in_cluster else ONE_BROKER_DEFAULTS)
    check_trust_stores(config.given, config.protocols)

    directories = (*config.log_dirs, config.metadata_dir)
    ignored = set(variables.ignored) - {entry.origin for entry in secrets}
    cluster_id = _given_cluster_id(environment)
    if cluster_id and config.zookeeper_connect:
        ignored.add(cluster_id.origin)  # ZooKeeper has the id
    elif cluster_id:
        ignored.discard(cluster_id.origin)
        config.cluster_id = cluster_id_of(cluster_id, directories)
    elif not config.is_in_cluster:
        config.cluster_id = cluster_id_of(None, directories)
    if is_in_image(root):
        refuse_unused_volumes(directories, root, is_default=not has_directory)
        config.warnings += directory_warnings(directories, root)
    config.warnings += unprefixed
    if ignored:
        config.warnings.append(f"these variables have no effect: {', '.join(sorted(ignored))}")
    return config


def _mounted_file(root: str) -> str | None:
    """Raises ConfigError for a file that is not read, because the broker could be open without it."""
    for directory in UNREAD_DIRECTORIES:
        if is_in_image(root) and os.path.exists(path := f"{root}{directory}/server.properties"):
            raise ConfigError(f"{path} is not read; mount it at {MOUNTED_FILES[0]} instead")
    return next((root + each for each in MOUNTED_FILES if os.path.exists(root + each)), None)


def _values(properties: Sequence[Property]) -> dict[str, str]:
    return {entry.key: entry.value.strip() for entry in properties}


def _default_listeners(given: Mapping[str, str], *, is_in_cluster: bool) -> list[Property]:
    if advertised := given.get("advertised.listeners"):
        return [Property("listeners", re.sub(r"://[^,]*:", "://0.0.0.0:", advertised), ORIGIN)]
    listeners = Property("listeners", "PLAINTEXT://:9092", ORIGIN)
    if is_in_cluster:
        return [listeners]
    return [listeners, Property("advertised.listeners", "PLAINTEXT://localhost:9092", ORIGIN)]


def _given_cluster_id(environment: Mapping[str, str]) -> Property | None:
    """Bitnami's names count only in a file for that image, because apache/kafka formats its volume without them."""
    names = ["CLUSTER_ID"]
    if any(name.startswith(BITNAMI_PREFIX) for name in environment):
        names += ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"]
    given = (Property("cluster.id", environment.get(name, "").strip(), name) for name in names)
    return next((each for each in given if each.value), None)
