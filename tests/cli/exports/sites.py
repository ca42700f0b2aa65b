"""Clusters between which tests move an export."""

import json
import shutil
from pathlib import Path

from kstore._native.batches.builder import BatchBuilder
from kstore.cli.admin import changes
from kstore.cli.admin.alter_configs import alter_groups
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.exports import reading
from kstore.cli.exports.session import Session
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.server.config.authorizer_config import STANDARD_AUTHORIZER

WITH_ACLS = {"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:ANONYMOUS"}
MAIN_FILE = Path("saved/cluster.json")
EXPORT, PLAN, IMPORT = "cluster export saved", "cluster import saved", "cluster import saved --execute"


class Site:
    def __init__(self, kstore, bootstrap):
        self._kstore, self.bootstrap = kstore, bootstrap
        self.client = ClusterClient(bootstrap, 30)

    def run(self, line, *words, status=0):
        ran = self._kstore(*line.split(), *words, "-b", self.bootstrap)
        assert status in (None, ran.status), ran.out + ran.err
        return ran

    def ask(self, attempt, *arguments):
        return Session(self.client, 30).retry(attempt, *arguments)

    def create(self, topic, partitions=1, replicas=1, **settings):
        settings = {key.replace("_", "."): str(value) for key, value in settings.items()}
        changes.create_topic(self.client, topic, partitions, replicas, settings)
        self.ask(reading.read_offsets, [topic])

    def write(self, topic, records, partition=0, **options):
        """Each record is a tuple of timestamp, key, value and headers."""
        builder = BatchBuilder(**options)
        for record in records:
            builder.append(*record)
        self.ask(changes.append_batch, (topic, partition), bytes(builder.build()))

    def read(self, topic, partition=0):
        first, end, *_ = self.ask(reading.read_offsets, [topic])[topic][partition]
        records = reading.read_records(Session(self.client, 30), (topic, partition), first, end)
        return [(each.timestamp, each.key, each.value, list(each.headers)) for each in records]

    def commit(self, group, topic, *offsets, is_shared=False):
        commit = changes.set_start_offsets if is_shared else changes.commit_offsets
        self.ask(commit, group, {(topic, number): each for number, each in enumerate(offsets)})

    def configure_group(self, group, settings):
        alter_groups(self.client, {group: settings})

    def offsets(self, group, topic):
        committed = self.ask(reading.read_all_groups)[group].committed
        return [offset for (name, _), offset in sorted(committed.items()) if name == topic]

    def settings(self, topic):
        return next(self.ask(reading.read_settings, TOPIC_RESOURCE, [topic])).own

    @property
    def topics(self):
        return {each.name: len(each.partitions) for each in self.client.metadata().topics if not each.is_internal}


def numbered(count, first=0):
    return [(1000 + number, b"k", b"%0100d" % number, []) for number in range(first, first + count)]


def saved(directory="saved"):
    return json.loads(Path(directory, MAIN_FILE.name).read_text())


def edit(change):
    change(document := saved())
    MAIN_FILE.write_text(json.dumps(document | {"checksum": None}))


def import_edited(site, change, *options):
    """Imports an edited copy of the export."""
    shutil.copytree("saved", "edited", dirs_exist_ok=True)
    change(document := saved())
    Path("edited", MAIN_FILE.name).write_text(json.dumps(document | {"checksum": None}))
    return site.run("cluster import edited --execute", *options)


def saved_files():
    return {each.name: each.read_bytes() for each in MAIN_FILE.parent.iterdir() if each.is_file()}
