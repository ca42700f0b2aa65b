"""The checks, the plan and the steps of a join. After an interruption at any step, the same command continues:

1. ZooKeeper gets a mark. Until step 2 the broker can still start alone.
2. The directories leave the standalone mode, so the metadata cannot change any more.
3. ZooKeeper gets the metadata, and the cluster's id last.
4. The metadata log is removed, which lets the broker start.
"""

import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import nullcontext

from kstore.cli.clients.zookeeper import in_session
from kstore.cli.joining.access import check_access
from kstore.cli.joining.directories import Directories
from kstore.cli.joining.new_file import append_id, can_append, changed_text, needed_changes
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line, some_of
from kstore.cluster.access.records import StoredUsers, stored_acls
from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, TRANSACTION_VERSION, ClusterImage
from kstore.cluster.quotas.records import stored_quotas
from kstore.cluster.tiered import tiered_topics
from kstore.cluster.zk.joining import Joining, Stage, znodes_of
from kstore.cluster.zk.session import ZkSession
from kstore.errors import ConfigError
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.properties_file import read_properties
from kstore.server.config.server_config import GROUP_PROTOCOLS, ServerConfig, with_providers
from kstore.server.config.stored_passwords import to_stored
from kstore.server.metadata.tiered_refusals import refuse_tiered

TIMEOUT_S = 30.0
NEXT_STEPS = (
    "Start this broker and the others, and then run `kstore cluster rebalance --copies 3 --execute --wait 3600`."
    " Until then each record has one copy"
)


def join(path: str, *, executes: bool) -> None:
    """Raises CommandError, KstoreError, OSError."""
    given = {each.key: each.value.strip() for each in with_providers(read_properties(path))}
    if not given.get("zookeeper.connect"):
        raise UsageError(f"{path} needs zookeeper.connect, such as zk1:2181,zk2:2181,zk3:2181/kstore")
    directories = _directories_of(given)
    with directories.locked() if executes and directories.has_metadata else nullcontext():
        directories = _directories_of(given)  # Another join may have held the locks.
        image = directories.read_image() if directories.has_metadata else ClusterImage()
        changes = needed_changes(given, image, directories.node_id) if directories.has_metadata else {}
        if changes and not can_append(path, given, changes):
            print(changed_text(path, changes))
            raise CommandError(
                f"nothing was changed, because {path} needs changes to {', '.join(changes)}. Standard output has the"
                " complete new file, with any passwords. Save it, and repeat the command"
            )
        Join(ServerConfig.from_file(path), directories, image, path if changes else None).run(executes=executes)


def _directories_of(given: Mapping[str, str]) -> Directories:
    """The file may not be a valid configuration yet."""
    if not all(log_dirs := [each.strip() for each in given.get("log.dirs", given.get("log.dir", "")).split(",")]):
        raise ConfigError("log.dirs must name the directories of the standalone broker")
    return Directories(log_dirs, given.get("metadata.log.dir") or log_dirs[0])


class Join:
    def __init__(
        self, config: ServerConfig, directories: Directories, image: ClusterImage, file_without_id: str | None
    ) -> None:
        if config.node_id not in (-1, directories.node_id):
            raise ConfigError(f"the directories belong to broker {directories.node_id}, not to {config.node_id}")
        config.require_listeners_for(config.controller_hosts())
        self._config = config = config.with_node_id(directories.node_id)
        self._directories = directories
        self._file_without_id = file_without_id
        passwords = {
            resource: {key: to_stored(key, text, config) for key, text in values.items()}
            for resource, values in image.configs.items()
            if resource[0] == BROKER_RESOURCE
        }
        self._image = image._replace(configs={**image.configs, **passwords})

    def run(self, *, executes: bool) -> None:
        config, directories, image = self._config, self._directories, self._image
        if directories.has_metadata:
            refuse_tiered(config, image, directories.node_id)
            check_access(effective_config(config, image, directories.node_id), image)
        content = znodes_of(image)
        stage = self._in_session(Joining.stage)
        if stage is Stage.COMPLETE and directories.is_standalone:
            raise ConfigError(
                f"cluster {directories.cluster_id} already exists in ZooKeeper, so these directories are an earlier"
                " copy of its first broker. Name an unused path in zookeeper.connect"
            )
        if not directories.has_metadata:
            if stage is not Stage.COMPLETE:
                raise ConfigError("the directories are in a cluster already, to which zookeeper.connect does not lead")
            if executes:
                directories.remove_metadata()
            print(f"broker {directories.node_id} has already joined cluster {directories.cluster_id}")
            return
        print("\n".join(map(one_line, self._plan())), flush=True)
        if not executes:
            print("nothing was changed: add --execute to do so", file=sys.stderr)
            return

        async def write(joining: Joining) -> None:
            await joining.begin()
            directories.leave_standalone_mode()
            await joining.complete(content, image.next_producer_id)

        if self._file_without_id is not None:
            append_id(self._file_without_id, directories.node_id)
        if stage is not Stage.COMPLETE:
            self._in_session(write, makes_chroot=True)
        directories.remove_metadata()
        print(f"joined. {NEXT_STEPS}")

    def _in_session[Result](
        self, work: Callable[[Joining], Awaitable[Result]], *, makes_chroot: bool = False
    ) -> Result:
        security, connect = self._config.zookeeper_security, self._config.zookeeper_connect or ""
        version = f"offset={self._image.offset} set.acl={security.set_acl}"

        def run(session: ZkSession) -> Awaitable[Result]:
            return work(Joining(session, self._directories.cluster_id, version))

        return in_session(
            run, connect, TIMEOUT_S, security=security, makes_chroot=makes_chroot, source="zookeeper.connect"
        )

    def _plan(self) -> Iterator[str]:
        config, directories, image = self._config, self._directories, self._image
        counts = {
            "topic": len(image.topics),
            "partition": sum(len(each.partitions) for each in image.topics.values()),
            "user": len(StoredUsers().of(image)),
            "ACL": len({acl for _, acl in stored_acls(image)}),
            "quota": len(stored_quotas(image)),
        }
        address = next(each for each in config.advertised_listeners if each.listener == config.inter_broker_listener)
        yield f"broker {directories.node_id} becomes the first broker of cluster {directories.cluster_id}"
        yield f"- ZooKeeper gets {', '.join(count_text(count, name) for name, count in counts.items())}"
        if self._file_without_id is not None:
            yield f"- {self._file_without_id} gets broker.id={directories.node_id}, so that a new disk keeps that id"
        yield "- Records, groups and producers stay where they are. The broker can never run standalone again"
        yield f"- The other brokers must be able to reach it at {address}"
        yield "- A new topic needs three running brokers, unless it asks for fewer replicas"
        if level := image.features.get(TRANSACTION_VERSION):
            yield f"- {TRANSACTION_VERSION} is lowered from {level} to 0: a delayed request can end a later transaction"
        yield "- Open transactions are aborted at their timeout, unless their producers finish them after the restart"
        yield "- `kstore log backup` and `kstore forward` no longer apply. See docs/cluster/restore.md for backups"
        if readers := directories.reader_files():
            yield f"- These queues and cursors are not replicated, and a move deletes them: {', '.join(readers)}"
        yield f"- Share groups and the consumer protocol need {GROUP_PROTOCOLS}=classic,consumer,share on every broker"
        if counts["ACL"] and config.authorizer is None:
            yield "- The ACLs have no effect, because the file has no authorizer.class.name"
        if tiered := tiered_topics(image):
            yield f"- All brokers need the same rsm.config.url, for the archives of {some_of(tiered)}"
        kinds = {kind for kind, _ in image.configs} - {TOPIC_RESOURCE, BROKER_RESOURCE, GROUP_RESOURCE}
        if kinds or any(key[0] == "token" for key in image.kept):
            yield "- Kafka's delegation tokens and subscriptions to client metrics, which kstore ignores, are dropped"
