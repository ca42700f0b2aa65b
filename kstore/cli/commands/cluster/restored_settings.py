"""Compares the settings in a restored ZooKeeper with the archives of tiered storage, which it leaves unchanged."""

import asyncio

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn
from kstore.client.stores.catalog import ArchivedTopic, topics_of
from kstore.client.stores.initializing import require_initialized
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import StoreError
from kstore.cluster import tiered
from kstore.cluster.image import BROKER_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.zk.cluster_znodes import ClusterZnodes
from kstore.cluster.zk.configs import ConfigZnodes
from kstore.cluster.zk.session import ZkSession
from kstore.log.storage.directory import shell_word
from kstore.remote.manifest import Manifest
from kstore.remote.recovery import longer_retention
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.remote_store import RemoteStoreConfig
from kstore.server.config.server_config import ServerConfig
from kstore.server.metadata.catalog import log_config

ALL_BROKERS = (BROKER_RESOURCE, "")


async def compare_with_archives(session: ZkSession, config: ServerConfig, remote: RemoteStoreConfig) -> None:
    """Raises CommandError, KstoreError."""
    cluster, configs = ClusterZnodes(session), ConfigZnodes(session)
    try:
        archives = await asyncio.to_thread(_read_archives, remote, await cluster.stored_cluster_id() or "")
    except StoreError as error:
        warn(f"the settings were not compared with the archives: {error}. If any topic was tiered, repeat the command")
        return
    defaults = (await configs.read([ALL_BROKERS]))[ALL_BROKERS].configs
    config = effective_config(config, ClusterImage(configs={ALL_BROKERS: defaults}), config.node_id)
    known = {topic.id for topic in (await cluster.topics(await cluster.topic_names())).values()}
    for topic, manifests in archives.items():
        if topic.id in known:
            await _compare(topic, manifests, configs, config)
        elif topic.deleted_ms is None:
            warn(f"{topic.full_name} has an archive, but is not in this backup; use `kstore remote restore` for it")
    if archives:
        print(f"the brokers will take over the archives in {next(iter(archives)).store.address}; never start a clone")


def _read_archives(remote: RemoteStoreConfig, cluster_id: str) -> dict[ArchivedTopic, list[Manifest]]:
    """Only the settings of the open manifests are kept, because their rows may be many."""
    store = open_store(remote.address, endpoint=remote.endpoint, region=remote.region)
    require_initialized(store, cluster_id)
    found = {
        topic: [Manifest(each.topic, config=each.config) for each in topic.readable_manifests() if each.is_open]
        for topic in topics_of(store, cluster_id)
    }
    return {topic: manifests for topic, manifests in found.items() if manifests}


async def _compare(
    topic: ArchivedTopic, manifests: list[Manifest], configs: ConfigZnodes, config: ServerConfig
) -> None:
    name, resource = topic.name, (TOPIC_RESOURCE, topic.name)
    own, version = (await configs.read([resource]))[resource]
    if tiered.is_turned_off(own):
        del own[tiered.DELETE_KEY]
        if not await configs.write(resource, own, version):
            raise CommandError(f"the settings of {name} have just changed: stop all brokers, and repeat the command")
        print(f"{name}: {tiered.DELETE_KEY} is removed, because it would delete the topic's archive")
        warn(f"if tiering of {name} was meant to stay off, set that key again; otherwise deleted records may return")
    changes = [] if tiered.is_true(own, tiered.KEY) else [(tiered.KEY, "false", "true")]
    if changes := [*changes, *longer_retention(log_config(config, own), manifests)]:
        restored = ", ".join(f"{key}={value}" for key, value, _ in changes)
        options = " ".join(f"-c {shell_word(f'{key}={value}')}" for key, _, value in changes)
        warn(
            f"{name} has {restored}, unlike its archive. As soon as the brokers run, correct that with"
            f" `kstore topics alter {name} {options}`"
        )
