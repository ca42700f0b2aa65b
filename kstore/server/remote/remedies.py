"""The messages of a leader that needs a person. They name no partition, so that the status can combine them."""

from kstore.cluster.tiered import DELETE_KEY, KEY
from kstore.log.storage.directory import shell_word
from kstore.remote.manifest import Manifest
from kstore.remote.recovery import longest_retention, with_reset_epoch
from kstore.server.remote.archive import Archive

ADOPT = "if the original broker is gone, stop this one and run `kstore remote adopt`"


def for_missing_archive(archive: Archive) -> str:
    address, topic = _address(archive), archive.topic_partition.topic
    config, commands = archive.log.config, f"`kstore remote init {address} --force --topic {topic}`"
    if config.is_tiering_turned_off:
        commands = f"`kstore remote close {address} {topic}`"
    elif not config.remote_storage_enable:
        commands = f"{_turn_on(archive, Manifest(topic))} and then {commands}"
    return (
        "the store has no archive of records that may have left this broker's disk. Put the topic's folder back, or"
        " let its copy finish, and check that all brokers share the store. If the archive is lost or has never"
        f" existed, run {commands}"
    )


def for_missing_keys(archive: Archive, manifest: Manifest) -> str:
    return f"the topic has an archive, but neither {KEY}=true nor {DELETE_KEY}=true; run {_turn_on(archive, manifest)}"


def for_unseen_off(archive: Archive, manifest: Manifest) -> str:
    """Brokers refuse to turn tiering on here if another replica may have deleted records (rule explicit-off)."""
    topic = archive.topic_partition.topic
    if not archive.context.backend.has_other_brokers:
        first = ""
    elif archive.context.topics.has_stale_configs:
        first = "stop all brokers, run `kstore cluster after-restore`, start them, and "
    else:
        words = f"--bootstrap-controller HOST:PORT --alter --topic {topic} --delete-config {DELETE_KEY}"
        first = f"run `kafka-configs.sh {words}`, and "
    return (
        "tiering is turned off, but this broker has not seen that happen, so the settings may be from a backup. To"
        f" delete the archive, run `kstore remote close {_address(archive)} {topic}`. To keep it,"
        f" {first}run {_turn_on(archive, manifest)}"
    )


def for_later_epoch(archive: Archive, manifest: Manifest) -> str:
    if with_reset_epoch(manifest).leader_epoch > archive.partition.leader_epoch:
        if archive.context.topics.has_stale_configs:
            return "stop any clone of the cluster and all brokers, and run `kstore cluster after-restore`"
        return "they resume when elections have raised the epoch that far, and each restart of the leader causes one"
    command = f"kstore remote rebuild {_address(archive)} {archive.topic_partition.topic} --reset-epoch"
    return f"stop any clone of the cluster, run `{command}`, and restart this broker"


def _address(archive: Archive) -> str:
    return shell_word(archive.shared.calls.address)


def _turn_on(archive: Archive, manifest: Manifest) -> str:
    settings = {KEY: "true", **longest_retention([manifest.config])}
    options = " ".join(f"-c {shell_word(f'{key}={value}')}" for key, value in settings.items())
    return f"`kstore topics alter {archive.topic_partition.topic} {options}`"
