"""`kstore remote close`: confirms that a topic is no longer tiered, for leaders that have not seen that happen."""

from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text
from kstore.client.stores.archive_files import ArchiveFiles, with_new_write_id
from kstore.client.stores.catalog import ArchivedTopic
from kstore.client.stores.store import ObjectStore
from kstore.cluster import tiered
from kstore.remote.manifest import Manifest


def close(store: ObjectStore, survey: Survey, name: str) -> None:
    """Raises CommandError, KstoreError."""
    if name not in survey.topics:
        raise CommandError(f"the cluster has no topic {name!r}")
    topic, count = ArchivedTopic(store, survey.cluster_id, name, survey.topic_ids[name]), len(survey.topics[name])
    # The manifests are read before the settings, so that no swap hits a later archive (rule explicit-off).
    found = [topic.files(number).read_for_closing(name) for number in range(count)]
    if (rows := read_topic_configs(survey, [name], [tiered.KEY, tiered.DELETE_KEY]).get(name)) is None:
        raise CommandError(f"the settings of {name} cannot be read, which needs DescribeConfigs")
    settings = {row["key"]: row["value"] for row in rows}
    has_archive = any(manifest is not None and not manifest.is_closed for manifest, _ in found)
    if tiered.is_true(settings, tiered.KEY) or (has_archive and not tiered.is_turned_off(settings)):
        raise CommandError(
            f"tiering is not turned off for {name}; to delete its archive, run `kstore topics alter {name}"
            f" -c {tiered.KEY}=false -c {tiered.DELETE_KEY}=true`"
        )
    closed = sum(manifest is None or not manifest.is_closed for manifest, _ in found)
    for number, (manifest, version) in enumerate(found):
        _close_partition(topic.files(number), manifest or Manifest(name, count), version)
    print(f"closed {count_text(closed, 'archive')} of {name}, and deleted the objects")


def _close_partition(files: ArchiveFiles, manifest: Manifest, version: str | None) -> None:
    """A leader that found no archive when tiering was turned off has stopped looking for its objects."""
    if not manifest.is_closed:
        manifest = manifest.closed()
        files.swap(with_new_write_id(manifest), version)
    files.delete_objects(lambda name: name.claim < manifest.claim)
