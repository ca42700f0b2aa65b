"""The checks, the plan and the steps of a join. After an interruption at any step, the same command continues:

1. ZooKeeper gets a mark. Until step 2 the broker can still start alone.
2. The directories leave the standalone mode, so the metadata cannot change any more.
3. ZooKeeper gets the metadata, and the cluster's id last.
4. The metadata log is removed, which lets the broker start.
"""

import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import ExitStack

from kstore.cli.clients.zookeeper import in_session
from kstore.cli.joining.access import check_access
from kstore.cli.joining.directories import Directories
from kstore.cli.joining.new_file import Changes, append_id, can_append, changed_text, changes_text, needed_changes
from kstore.cli.joining.obstacles import Obstacles
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, one_line, some_of
from kstore.cluster.access.records import StoredUsers, stored_acls
from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, TRANSACTION_VERSION, ClusterImage
from kstore.cluster.quotas.records import stored_quotas
from kstore.cluster.tiered import tiered_topics
from kstore.cluster.zk.joining import Joining, Stage, znodes_of
from kstore.cluster.zk.session import ZkSession
from kstore.errors import ConfigError, DirectoryInUseError
from kstore.log.storage.directory import shell_word
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.properties_file import Property, read_properties
from kstore.server.config.server_config import GROUP_PROTOCOLS, ServerConfig, with_providers
from kstore.server.config.stored_passwords import to_stored
from kstore.server.metadata.tiered_refusals import refuse_tiered

TIMEOUT_S, SHORT_TIMEOUT_S = 30.0, 2.0
CONNECT, SET_ACL = "zookeeper.connect", "zookeeper.set.acl"
NEXT_STEPS = (
    "Start this broker and the others, and then run `kstore cluster rebalance --copies 3 --execute --wait 3600`."
    " Until then each record has one copy"
)


def join(path: str, *, executes: bool) -> None:
    """Raises CommandError, KstoreError, OSError."""
    properties, obstacles = with_providers(read_properties(path)), Obstacles()
    with ExitStack() as locks:
        with obstacles.noting():
            work, stage = _prepare(path, properties, obstacles, locks if executes else None)
        obstacles.raise_if_any()
        assert stage is not None
        work.run(stage, executes=executes)


def _prepare(
    path: str, properties: list[Property], obstacles: Obstacles, locks: ExitStack | None
) -> tuple[Join, Stage | None]:
    """Runs all checks. Raises ConfigError for an obstacle that hides any others."""
    given = {each.key: each.value.strip() for each in properties}
    if not given.get(CONNECT):
        obstacles.add(f"{path} needs {CONNECT}, such as zk1:2181,zk2:2181,zk3:2181/kstore")
    directories = _directories_of(given)
    if locks is not None and directories.has_metadata:
        try:
            locks.enter_context(directories.locked())
        except DirectoryInUseError as error:
            obstacles.add(f"{error}; stop the broker first")
        directories = _directories_of(given)  # Another join may have held the locks.
    image = directories.read_image(obstacles) if directories.has_metadata else ClusterImage()
    changes = needed_changes(given, image, directories.node_id) if directories.has_metadata else {}
    if changes and not can_append(path, given, changes):
        print(changed_text(path, changes))
        obstacles.add(
            f"{path} needs changes: {changes_text(changes)}. Standard output has the complete new file, with any"
            " passwords. Save it, and make any other changes there",
            CommandError,
        )
    config, reaches_zookeeper = _future_config(properties, changes, obstacles)
    work = Join(config, directories, image, path if changes else None)
    work.check(obstacles, sets_acl=given.get(SET_ACL, "").lower() == "true")
    return work, work.read_stage(obstacles) if reaches_zookeeper else None


def _future_config(properties: list[Property], changes: Changes, obstacles: Obstacles) -> tuple[ServerConfig, bool]:
    """Returns the configuration of the new file, and whether its keys for ZooKeeper are usable. Raises ConfigError."""
    changed = [each for each in properties if each.key not in changes]
    changed += [Property(key, value, "the new file") for key, value in changes.items() if value is not None]
    if any(each.key == CONNECT and each.value.strip() for each in changed):
        with obstacles.noting():
            return ServerConfig(changed), True
    others = [each for each in changed if not each.key.startswith("zookeeper.")]
    return ServerConfig([*others, Property(CONNECT, "localhost:2181", "an example")]), False


def _directories_of(given: Mapping[str, str]) -> Directories:
    """The file may not be a valid configuration yet."""
    if not all(log_dirs := [each.strip() for each in given.get("log.dirs", given.get("log.dir", "")).split(",")]):
        raise ConfigError("log.dirs must name the directories of the standalone broker")
    return Directories(log_dirs, given.get("metadata.log.dir") or log_dirs[0])


class Join:
    def __init__(
        self, config: ServerConfig, directories: Directories, image: ClusterImage, file_without_id: str | None
    ) -> None:
        self._config = config = config.with_node_id(directories.node_id)
        self._directories = directories
        self._file_without_id = file_without_id
        self._image = image
        self._content: dict[str, bytes] = {}

    def check(self, obstacles: Obstacles, *, sets_acl: bool) -> None:
        """Finds the obstacles that need no ZooKeeper, and prepares its content."""
        config, image, node_id = self._config, self._image, self._directories.node_id
        if config.node_id != node_id:
            obstacles.add(f"broker.id: the directories belong to broker {node_id}, not to {config.node_id}")
        with obstacles.noting():
            config.require_listeners_for(config.controller_hosts())
        with obstacles.noting():
            passwords = {
                resource: {key: to_stored(key, text, config) for key, text in values.items()}
                for resource, values in image.configs.items()
                if resource[0] == BROKER_RESOURCE
            }
            image = image._replace(configs={**image.configs, **passwords})
            config = effective_config(config, image, node_id)
        if self._directories.has_metadata:
            with obstacles.noting():
                refuse_tiered(self._config, image, node_id)
            check_access(config, image, obstacles, sets_acl=sets_acl or config.zookeeper_security.set_acl)
        with obstacles.noting():
            self._content = znodes_of(image)

    def read_stage(self, obstacles: Obstacles) -> Stage | None:
        """None if ZooKeeper is an obstacle. The list of other obstacles does not wait long for it."""
        directories = self._directories
        with obstacles.noting():
            stage = self._in_session(Joining.stage, timeout_s=SHORT_TIMEOUT_S if obstacles.texts else TIMEOUT_S)
            if stage is Stage.COMPLETE and directories.is_standalone:
                raise ConfigError(
                    f"cluster {directories.cluster_id} already exists in ZooKeeper, so these directories are an earlier"
                    " copy of its first broker. Name an unused path in zookeeper.connect"
                )
            if stage is not Stage.COMPLETE and not directories.has_metadata:
                raise ConfigError("the directories are in a cluster already, to which zookeeper.connect does not lead")
            return stage
        return None

    def run(self, stage: Stage, *, executes: bool) -> None:
        """Raises CommandError."""
        directories, image = self._directories, self._image
        if not directories.has_metadata:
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
            await joining.complete(self._content, image.next_producer_id)

        if self._file_without_id is not None:
            append_id(self._file_without_id, directories.node_id)
        if stage is not Stage.COMPLETE:
            self._in_session(write, makes_chroot=True)
        directories.remove_metadata()
        print(f"joined. {NEXT_STEPS}")

    def _in_session[Result](
        self, work: Callable[[Joining], Awaitable[Result]], *, makes_chroot: bool = False, timeout_s: float = TIMEOUT_S
    ) -> Result:
        security, connect = self._config.zookeeper_security, self._config.zookeeper_connect or ""
        version = f"offset={self._image.offset} set.acl={security.set_acl}"

        def run(session: ZkSession) -> Awaitable[Result]:
            return work(Joining(session, self._directories.cluster_id, version))

        return in_session(
            run, connect, timeout_s, security=security, makes_chroot=makes_chroot, source="zookeeper.connect"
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
        first = config.advertised_listeners[0]
        host = f"[{first.host}]" if ":" in first.host else first.host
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
        yield "- `kstore forward`, `kstore log backup` and the broker's own backup no longer apply"
        login = "" if config.protocols[first.listener] == "PLAINTEXT" else " --config admin.properties"
        yield (
            "- Back the cluster up to a new prefix with `kstore cluster backup s3://bucket/cluster --every 5s -b"
            f" {shell_word(f'{host}:{first.port}')}{login}` (docs/broker/backup.md#a-cluster)"
        )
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
