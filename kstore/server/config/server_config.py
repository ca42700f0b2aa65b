"""The broker's configuration: `server.properties`, overrides and dynamic changes, as attributes.

A ServerConfig is immutable. `with_dynamic` returns a new one. An attribute has the name of Kafka's key with underscores
instead of dots: `socket.request.max.bytes` is `socket_request_max_bytes`. Values that need more than a type conversion
have their own names (`listeners`, `log_dirs`, `metadata_dir`, `topic_defaults`). The first of these defines a value:
dynamic for this broker, dynamic for the cluster, file and arguments, default (KIP-226).
"""

import os
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from kstore.cluster.zk.security import NO_SECURITY, Security
from kstore.common.config_def import ConfigKey, ConfigValue, KeyValue
from kstore.common.extras import START_SCRIPT
from kstore.common.local_path import is_address
from kstore.errors import ConfigError, InvalidConfigError
from kstore.log.config import LogConfig
from kstore.log.file_table import META_PROPERTIES
from kstore.log.topic_keys import BROKER_SYNONYMS, MIN_ISR_BY_REPLICAS, TOPIC_KEYS, broker_default
from kstore.replica.read_replica import SELECTORS
from kstore.server.config.authorizer_config import AuthorizerConfig, authorizer_config
from kstore.server.config.cluster.controllers import PROTOCOL_MAP, Controllers, read_controllers
from kstore.server.config.cluster.own_quorum import check_bootstrap_server, is_this_machine
from kstore.server.config.config_check import NO_CLASSES, faults_in, notes_on
from kstore.server.config.config_keys import (
    BACKUP,
    DEFAULTS,
    DURABLE,
    RESTORE_IF_EMPTY,
    SWALLOWED_LINE,
    broker_key,
    has_store,
    has_swallowed_secret,
    is_security_key,
    may_hold_secret,
    needs_secured_listener,
    split_listener_prefix,
)
from kstore.server.config.endpoints import Endpoint, parse_endpoints, parse_ip_overrides, parse_protocol_map
from kstore.server.config.mistakes.protections import missing_protections
from kstore.server.config.mistakes.values import mistakes_in
from kstore.server.config.properties_file import Property, parse_overrides, read_properties
from kstore.server.config.safe_defaults import (
    KRAFT,
    LOCK_DURATION,
    LONGEST_LOCK,
    SEGMENT_LIMITS,
    STANDALONE,
    ZOOKEEPER,
    safe_defaults_of,
    with_topic_defaults,
)

if TYPE_CHECKING:
    from kstore.server.config.remote_store import RemoteStoreConfig

# A single broker has one replica of each partition, and its few consumers wait for no others, as in Kafka's sample
# configuration.
ONE_BROKER_DEFAULTS = {
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "transaction.state.log.replication.factor": "1",
}

FLUSH_MESSAGES = "log.flush.interval.messages"
GROUP_PROTOCOLS = "group.coordinator.rebalance.protocols"
# Names and Java classes in group.consumer.assignors -> names.
ASSIGNORS = {
    written: name
    for name in ("uniform", "range")
    for written in (name, f"org.apache.kafka.coordinator.group.assignor.{name.capitalize()}Assignor")
}

DURATIONS = (("segment.ms", 1), ("segment.jitter.ms", 0))

MIB = 1024 * 1024

PORT_ARGUMENT = "--port"
IPV4_LOOPBACK = "127.0.0.1"


class ServerConfig:
    """The effective configuration. `notes` and `warnings` are logged once at the start."""

    node_id: int  # -1: the id in meta.properties
    cluster_id: str | None = None  # only for the start with `--from-environment`; no key has it
    listeners: tuple[Endpoint, ...]  # those to bind: a controller's listener is not among them
    advertised_listeners: tuple[Endpoint, ...]  # the same names in the same order
    protocols: dict[str, str]  # listener -> security protocol
    has_safe_defaults: bool  # false with kstore.defaults=kafka
    safe_defaults: dict[str, str]  # the rows of that table which apply, because no key replaces them
    is_durable: bool  # nothing is acknowledged before it is on the disk
    is_for_localhost: (
        bool  # the one listener is of `--port` or the safe default: it serves localhost, however that resolves
    )
    log_dirs: tuple[str, ...]
    metadata_dir: str
    topic_defaults: dict[str, ConfigValue]  # topic key -> value, from the broker's own keys
    default_log_config: LogConfig  # the same values, except for MIN_ISR_BY_REPLICAS
    ip_connection_limits: dict[str, int]  # max.connections.per.ip.overrides
    listener_connection_limits: dict[str, int]  # listener.name.<listener>.max.connections
    inter_broker_listener: str
    control_plane_listener: str
    zookeeper_connection_timeout_ms: int
    zookeeper_security: Security
    authorizer: AuthorizerConfig | None
    controllers: Controllers | None  # set for a broker under KRaft controllers
    has_consumer_protocol: bool  # KIP-848
    assignors: tuple[str, ...]  # of that protocol; the first one is the default
    notes: list[str]
    warnings: list[str]  # probable mistakes

    add_partitions_to_txn_retry_backoff_max_ms: int
    add_partitions_to_txn_retry_backoff_ms: int
    alter_log_dirs_replication_quota_window_num: int
    alter_log_dirs_replication_quota_window_size_seconds: int
    auto_create_topics_enable: bool
    auto_leader_rebalance_enable: bool
    broker_id_generation_enable: bool
    broker_rack: str | None
    connection_failed_authentication_delay_ms: int
    connections_max_idle_ms: int
    controlled_shutdown_enable: bool
    controlled_shutdown_max_retries: int
    controlled_shutdown_retry_backoff_ms: int
    default_replication_factor: int
    delete_topic_enable: bool
    errors_deadletterqueue_auto_create_topics_enable: bool
    errors_deadletterqueue_topic_name_prefix: str
    fetch_max_bytes: int
    follower_replication_throttled_rate: int
    group_consumer_max_size: int
    group_streams_session_timeout_ms: int
    group_consumer_migration_policy: str
    group_consumer_regex_refresh_interval_ms: int
    group_initial_rebalance_delay_ms: int
    group_max_session_timeout_ms: int
    group_max_size: int
    group_min_session_timeout_ms: int
    group_share_initialize_retry_interval_ms: int
    group_share_max_share_sessions: int
    group_share_max_size: int
    leader_imbalance_check_interval_seconds: int
    leader_imbalance_per_broker_percentage: int
    leader_replication_throttled_rate: int
    log_cleaner_backoff_ms: int
    log_cleaner_dedupe_buffer_size: int
    log_cleaner_enable: bool
    log_cleaner_io_buffer_load_factor: float
    log_cleaner_io_buffer_size: int
    log_cleaner_io_max_bytes_per_second: float
    log_cleaner_threads: int
    log_flush_offset_checkpoint_interval_ms: int
    log_flush_scheduler_interval_ms: int
    log_flush_start_offset_checkpoint_interval_ms: int
    log_initial_task_delay_ms: int
    log_retention_check_interval_ms: int
    max_connections: int
    max_connections_per_ip: int
    max_incremental_fetch_session_cache_slots: int
    max_request_partition_size_limit: int
    message_max_bytes: int
    metadata_log_max_record_bytes_between_snapshots: int
    num_partitions: int
    num_replica_fetchers: int
    offset_metadata_max_bytes: int
    offsets_commit_required_acks: int
    offsets_commit_timeout_ms: int
    offsets_load_buffer_size: int
    offsets_retention_check_interval_ms: int
    offsets_retention_minutes: int
    offsets_topic_compression_codec: int
    offsets_topic_num_partitions: int
    offsets_topic_replication_factor: int
    offsets_topic_segment_bytes: int
    producer_id_expiration_check_interval_ms: int
    producer_id_expiration_ms: int
    queued_max_request_bytes: int  # -1: no bound
    quota_window_num: int
    quota_window_size_seconds: int
    replica_alter_log_dirs_io_max_bytes_per_second: int
    replica_fetch_backoff_ms: int
    replica_fetch_max_bytes: int
    replica_fetch_min_bytes: int
    replica_fetch_response_max_bytes: int
    replica_fetch_wait_max_ms: int
    replica_high_watermark_checkpoint_interval_ms: int
    replica_lag_time_max_ms: int
    replica_selector_class: str | None
    replica_socket_receive_buffer_bytes: int
    replica_socket_timeout_ms: int
    replication_quota_window_num: int
    replication_quota_window_size_seconds: int
    reserved_broker_max_id: int
    share_coordinator_load_buffer_size: int
    share_coordinator_snapshot_update_records_per_snapshot: int
    share_coordinator_state_topic_compression_codec: int
    share_coordinator_state_topic_min_isr: int
    share_coordinator_state_topic_num_partitions: int
    share_coordinator_state_topic_prune_interval_ms: int
    share_coordinator_state_topic_replication_factor: int
    share_coordinator_state_topic_segment_bytes: int
    share_coordinator_write_timeout_ms: int
    socket_listen_backlog_size: int
    socket_receive_buffer_bytes: int  # -1: the system's
    socket_request_max_bytes: int
    socket_send_buffer_bytes: int  # -1: the system's
    transaction_abort_timed_out_transaction_cleanup_interval_ms: int
    transaction_max_timeout_ms: int
    transaction_partition_verification_enable: bool
    transaction_remove_expired_transaction_cleanup_interval_ms: int
    transaction_state_log_load_buffer_size: int
    transaction_state_log_min_isr: int
    transaction_state_log_num_partitions: int
    transaction_state_log_replication_factor: int
    transaction_state_log_segment_bytes: int
    transactional_id_expiration_ms: int
    zookeeper_connect: str | None  # None for a single broker
    zookeeper_session_timeout_ms: int

    def __init__(
        self,
        properties: Sequence[Property],
        *,
        defaults: Mapping[str, str] | None = None,
        cluster: Mapping[str, str] | None = None,
        broker: Mapping[str, str] | None = None,
    ) -> None:
        self.properties = properties
        self.static = {entry.key: entry.value.strip() for entry in properties}
        for name, other in (("node.id", "broker.id"), ("broker.id", "node.id")):
            # Either key sets both values (KafkaConfig.populateSynonyms).
            if name in self.static:
                self.static.setdefault(other, self.static[name])
        self.defaults = dict(defaults or {})
        self.cluster = dict(cluster or {})
        self.broker = dict(broker or {})
        if faults := faults_in(properties):
            raise ConfigError("\n".join(faults))
        self.has_safe_defaults = DEFAULTS.parse(self.static.get(DEFAULTS.name, DEFAULTS.default)) == "safe"
        self.safe_defaults = safe_defaults_of(self._kind(), self._keys_that_count()) if self.has_safe_defaults else {}
        if "listeners" in self.safe_defaults and os.path.exists(START_SCRIPT):
            del self.safe_defaults["listeners"]  # The container's network decides who can connect.
        self._derived_defaults: dict[str, str] = {}
        if LOCK_DURATION in self.safe_defaults:
            self.safe_defaults[LOCK_DURATION] = str(min(self.value(LOCK_DURATION), self.value(LONGEST_LOCK)))
        self.is_durable = bool(DURABLE.parse(self.text_of(DURABLE)))
        if self.is_durable:
            self.defaults[FLUSH_MESSAGES] = "1"
        for attribute in ServerConfig.__annotations__:
            if key := broker_key(attribute.replace("_", ".")):
                setattr(self, attribute, self.value(key.name))
        self.notes = notes_on(properties)
        mistakes = mistakes_in(properties)
        self.warnings = [each.text for each in mistakes if not each.is_error]
        self._faults = [each.text for each in mistakes if each.is_error]
        self._faulty_keys: set[str] = set()
        for name, description in missing_protections(self.static):
            self._fault(name, description)
        self._set_identity()
        self._set_listeners()
        self._check_security()
        self._set_limits()
        self._set_groups()
        self._set_consumer_protocol()
        self._set_storage()
        self._set_cluster()
        self._set_backup()
        self._set_authorizer()
        if self._faults:
            raise ConfigError("\n".join(self._faults))

    @classmethod
    def from_file(cls, path: str, overrides: Sequence[str] = (), *, port: int | None = None) -> ServerConfig:
        """The configuration in the file at `path`, changed by `key=value` overrides and `--port`.

        Raises ConfigError.
        """
        properties = with_providers([*read_properties(path), *parse_overrides(tuple(overrides))])
        if port is None:
            return cls(properties)
        deciding = [each for each in properties if each.key in ("listeners", "advertised.listeners") and each.value]
        if not deciding:
            return cls([*properties, Property("listeners", f"PLAINTEXT://{IPV4_LOOPBACK}:{port}", PORT_ARGUMENT)])
        config = cls(properties)
        if all(endpoint.port != port for endpoint in config.listeners):
            raise ConfigError(
                f"{PORT_ARGUMENT} {port} has no effect, because {deciding[0].origin} sets {deciding[0].key}; leave the"
                " option out, or use --override listeners=..."
            )
        return config

    @classmethod
    def from_arguments(
        cls, data_dir: str, port: int, overrides: Sequence[str] = (), *, host: str = IPV4_LOOPBACK
    ) -> ServerConfig:
        """The configuration of a single broker in `data_dir`, without a file.

        ONE_BROKER_DEFAULTS replace Kafka's defaults.
        """
        address = f"[{host}]" if ":" in host else host
        arguments = [
            Property("listeners", f"PLAINTEXT://{address}:{port}", PORT_ARGUMENT),
            Property("log.dirs", data_dir, "--data-dir"),
        ]
        return cls(with_providers([*arguments, *parse_overrides(tuple(overrides))]), defaults=ONE_BROKER_DEFAULTS)

    def with_dynamic(self, cluster: Mapping[str, str], broker: Mapping[str, str]) -> ServerConfig:
        """This configuration under the dynamic values of the cluster and of this broker."""
        return ServerConfig(self.properties, defaults=self.defaults, cluster=cluster, broker=broker)

    def with_strict_limits(self) -> ServerConfig:
        """This configuration with the safe default for segments, even if it has Kafka's defaults otherwise."""
        defaults = {**self.defaults, SEGMENT_LIMITS: ""}
        return ServerConfig(self.properties, defaults=defaults, cluster=self.cluster, broker=self.broker)

    def with_node_id(self, node_id: int) -> ServerConfig:
        """The configuration with the node id of the log directories, if no other is configured."""
        if self.node_id >= 0:
            return self
        found = Property("node.id", str(node_id), META_PROPERTIES)
        return ServerConfig([*self.properties, found], defaults=self.defaults, cluster=self.cluster, broker=self.broker)

    @property
    def given(self) -> dict[str, str]:
        """All keys that are set, with their effective values."""
        return self.static | self.cluster | self.broker

    @property
    def is_in_cluster(self) -> bool:
        return bool(self.zookeeper_connect) or self.controllers is not None

    @property
    def uses_tls(self) -> bool:
        """True if a listener has TLS, or the connection to ZooKeeper or to the controllers."""
        protocols = [*self.protocols.values(), self.controllers.protocol if self.controllers else ""]
        return any(each.endswith("SSL") for each in protocols) or self.zookeeper_security.tls is not None

    @property
    def has_secured_listener(self) -> bool:
        return any(protocol != "PLAINTEXT" for protocol in self.protocols.values())

    def default_of(self, key: ConfigKey) -> str | None:
        if key.name == "queued.max.request.bytes" and int(self.static.get("socket.request.max.bytes", 0)):
            # Raise the default to the size of the largest request, which would otherwise wait for ever.
            return str(max(int(key.default or 0), int(self.static["socket.request.max.bytes"])))
        if key.name == GROUP_PROTOCOLS and not self.static.get("zookeeper.connect"):
            # A cluster with ZooKeeper has to ask for the consumer protocol, because Kafka 3.9 damages its groups.
            return "classic,consumer"
        for layer in (self._derived_defaults, self.safe_defaults, self.defaults):
            if key.name in layer:
                return layer[key.name]
        return key.default

    def text_of(self, key: ConfigKey) -> str | None:
        """The effective value of `key` as text."""
        for layer in (self.broker, self.cluster, self.static):
            if key.name in layer:
                return layer[key.name]
        return self.default_of(key)

    def value(self, name: str) -> KeyValue:
        """The effective value of the key `name`."""
        key = broker_key(name)
        assert key is not None, f"{name} is not in the table of broker keys"
        return self.value_of(key)

    def value_of(self, key: ConfigKey) -> KeyValue:
        if key.name in self.safe_defaults:
            key = key._replace(valid="")  # It may lie outside the range that Kafka allows.
        return key.parse(self.text_of(key))

    def is_set(self, name: str) -> bool:
        return name in self.broker or name in self.cluster or name in self.static

    def require_listeners_for(self, hosts: Iterable[str]) -> None:
        """Raises ConfigError if no listener is configured, and one of the cluster's `hosts` is another machine."""
        if not (self.has_safe_defaults and self.is_for_localhost) or self.value("advertised.listeners"):
            return
        for host in hosts:
            if not is_this_machine(host):
                raise ConfigError(
                    f"listeners: is not set, so this broker would listen only on {self.listeners[0]}, but its cluster"
                    f" is on other machines, such as {host}. Set listeners=PLAINTEXT://HOST:{self.listeners[0].port}"
                    " with an address that they can reach; every client that can reach it may then connect"
                )

    def controller_hosts(self) -> Iterator[str]:
        """The hosts of ZooKeeper, or of the KRaft controllers."""
        if self.controllers is not None:
            yield from (address.host for address in self.controllers.addresses)
        elif self.zookeeper_connect:
            from kstore.cluster.zk.connection.connection_diagnosis import addresses

            yield from (host for host, _ in addresses(self.zookeeper_connect))

    def _keys_that_count(self) -> set[str]:
        """An empty advertised.listeners is often a variable that is not set, and must not open the broker."""
        return {name for name, text in self.given.items() if text or name != "advertised.listeners"}

    def _kind(self) -> str:
        if self.static.get("zookeeper.connect"):
            return ZOOKEEPER
        return KRAFT if self.static.get("process.roles") == "broker" else STANDALONE

    def _parsed[Parsed](self, name: str, parser: Callable[[str], Parsed]) -> Parsed:
        try:
            return parser(self.value(name) or "")
        except InvalidConfigError as error:
            self._fault(name, str(error))
            return parser("")

    def _fault(self, name: str, message: str) -> None:
        self._faulty_keys.add(name)
        entries = [entry for entry in self.properties if entry.key == name]
        if entries and has_swallowed_secret(name, entries[-1].value):
            message = SWALLOWED_LINE
        self._faults.append(f"{entries[-1].origin if entries else 'default'}: {name}: {message}")

    def _set_identity(self) -> None:
        node_id, broker_id = self.value("node.id"), self.value("broker.id")
        if node_id >= 0 and broker_id >= 0 and node_id != broker_id:
            self._fault("broker.id", f"{broker_id} is not node.id, {node_id}; leave one of the two out")
        self.node_id = node_id if node_id >= 0 else broker_id
        self.controllers = read_controllers(self.value, self.node_id, self._fault, has_map=self.is_set(PROTOCOL_MAP))
        if self.controllers is None and not self.value("zookeeper.connect"):
            check_bootstrap_server(self.value, self._fault, self.warnings.append)

    def _set_listeners(self) -> None:
        """Sets `listeners` and `advertised_listeners`, without a controller's, which kstore does not bind."""
        names = self.value("controller.listener.names") or ""
        controllers = {name.strip().upper() for name in names.split(",")}
        listeners = self._parsed("listeners", parse_endpoints)
        self.listeners = tuple(endpoint for endpoint in listeners if endpoint.listener not in controllers)
        for endpoint in listeners:
            if endpoint.listener in controllers and self.controllers is not None:
                self._fault("listeners", f"{endpoint} belongs to the controllers; leave it out of a broker's listeners")
            elif endpoint.listener in controllers:
                self.notes.append(f"listener {endpoint} is not bound: this broker is its own controller")
        origins = [entry.origin for entry in self.properties if entry.key == "listeners"]
        is_implied = origins[-1:] == [PORT_ARGUMENT] or "listeners" in self.safe_defaults
        self.is_for_localhost = is_implied and all(endpoint.host == IPV4_LOOPBACK for endpoint in listeners)
        if not self.listeners and "listeners" not in self._faulty_keys:
            self._fault("listeners", "no listener is left for clients; add one, for example PLAINTEXT://:9092")
        self._set_protocols(listeners)
        advertised = listeners
        if self.value("advertised.listeners"):
            advertised = self._parsed("advertised.listeners", parse_endpoints)
        self._set_advertised({each.listener: each for each in advertised if each.listener not in controllers})

    def _set_protocols(self, with_controllers: Sequence[Endpoint]) -> None:
        protocols = self._parsed("listener.security.protocol.map", parse_protocol_map)
        self.protocols = {}
        for endpoint in self.listeners:
            if endpoint.listener in protocols:
                self.protocols[endpoint.listener] = protocols[endpoint.listener]
            else:
                self._fault("listeners", f"{endpoint.listener} is not in listener.security.protocol.map")
        used = [protocols.get(endpoint.listener, "PLAINTEXT") for endpoint in with_controllers]
        if {*used, self.controllers.protocol if self.controllers else "PLAINTEXT"} == {"PLAINTEXT"}:
            self._refuse_security_keys()
        wanted = self.value("security.inter.broker.protocol")
        name = (self.value("inter.broker.listener.name") or wanted).upper()
        if wanted not in ("PLAINTEXT", self.protocols.get(name)):
            self._fault("security.inter.broker.protocol", f"kstore has no listener {name} with the protocol {wanted}")

    def _refuse_security_keys(self) -> None:
        """Refuses TLS and SASL keys if all listeners are PLAINTEXT, because the broker would only seem to be
        secured."""
        for name in self.static:
            if needs_secured_listener(name):
                self._fault(
                    name,
                    "kstore would be open to everyone, because all listeners are PLAINTEXT; secure a listener, or"
                    " leave this key out",
                )

    def _check_security(self) -> None:
        if self.has_secured_listener or any(map(is_security_key, self.given)):
            # Imported here, because a broker without TLS or SASL keys does not need it.
            from kstore.server.config.listener_security import check_security, unused_keys, with_controller_mechanism

            given, protocols = self.given, self.protocols
            if self.controllers is not None and self.controllers.protocol != "PLAINTEXT":
                given = with_controller_mechanism(given, self.controllers.listener)
                protocols = protocols | {self.controllers.listener: self.controllers.protocol}
            self.warnings += check_security(given, protocols, self._fault)
            for unused in unused_keys(given, protocols, self.controllers.listener if self.controllers else None):
                # A stored value must not stop the start, because only a running broker can remove it.
                if not unused.is_protection or self.cluster or self.broker:
                    self.warnings.append(f"{unused.key} has no effect: {unused.reason}")
                elif unused.key not in self._faulty_keys:
                    shown = (
                        "" if may_hold_secret(unused.key, text := given[unused.key]) else f"{text.partition('?')[0]!r} "
                    )
                    self._fault(
                        unused.key, f"{shown}has no effect: {unused.reason}. Correct that, or leave this key out"
                    )

    def _set_authorizer(self) -> None:
        self.authorizer = authorizer_config(self.static, is_in_cluster=bool(self.zookeeper_connect), fault=self._fault)
        if self.authorizer is not None:
            # Imported only with an authorizer.
            from kstore.server.config.mistakes.super_users import super_user_mistakes

            self.warnings += super_user_mistakes(self.authorizer.super_users, self.given, self.protocols.values())

    def _set_advertised(self, advertised: Mapping[str, Endpoint]) -> None:
        names = [endpoint.listener for endpoint in self.listeners]
        where = "advertised.listeners" if self.value("advertised.listeners") else "listeners"
        for name in advertised:
            if name not in names:
                self._fault(where, f"{name} is not among listeners")
        told = [advertised[name] for name in names if name in advertised]
        if any(endpoint.host == "0.0.0.0" for endpoint in told):
            self._fault(where, "no client can reach 0.0.0.0; set advertised.listeners")
        inter_broker = self.value("inter.broker.listener.name")
        if inter_broker and inter_broker.upper() not in advertised:
            self._fault("inter.broker.listener.name", f"{inter_broker} is not among {where}")
        self.advertised_listeners = tuple(
            endpoint._replace(host=self._own_host_name()) if endpoint.host in ("", "::") else endpoint
            for endpoint in told
        )

    def _own_host_name(self) -> str:
        """The host name of this machine. If it does not resolve, a single broker advertises its loopback address,
        because no client could connect to the name."""
        name, fault, is_unknown = _host_name()
        if not fault:
            return name
        advertised = IPV4_LOOPBACK if is_unknown and not self.is_in_cluster else name
        warning = (
            f"this machine's name, {name}, does not resolve ({fault}): clients are told {advertised};"
            " set advertised.listeners to an address that they can reach"
        )
        if warning not in self.warnings:
            self.warnings.append(warning)
        return advertised

    def _set_limits(self) -> None:
        largest = self.socket_request_max_bytes
        if 0 < self.queued_max_request_bytes < largest:
            self._fault("queued.max.request.bytes", f"is less than socket.request.max.bytes, {largest}")
        overrides = "max.connections.per.ip.overrides"
        self.ip_connection_limits = self._parsed(overrides, parse_ip_overrides)
        if self.max_connections_per_ip == 0 and not self.ip_connection_limits:
            self._fault("max.connections.per.ip", f"0 allows only the addresses in {overrides}, which is empty")
        self.listener_connection_limits = {}
        for layer in (self.static, self.cluster, self.broker):
            for name, text in layer.items():
                prefixed = split_listener_prefix(name)
                if prefixed and prefixed.name == "max.connections":
                    self.listener_connection_limits[prefixed.listener.upper()] = int(text)

    def _set_groups(self) -> None:
        for name in ("offsets.topic.compression.codec", "share.coordinator.state.topic.compression.codec"):
            if not 0 <= self.value(name) <= 4:
                self._fault(name, "must be 0 (none), 1 (gzip), 2 (snappy), 3 (lz4) or 4 (zstd)")
        if self.group_max_session_timeout_ms < self.group_min_session_timeout_ms:
            least = self.group_min_session_timeout_ms
            self._fault("group.max.session.timeout.ms", f"is less than group.min.session.timeout.ms, {least}")
        if not -1 <= self.offsets_commit_required_acks <= self.offsets_topic_replication_factor:
            self._fault("offsets.commit.required.acks", "must be -1, or from 0 to offsets.topic.replication.factor")

    def _set_consumer_protocol(self) -> None:
        protocols = self.value(GROUP_PROTOCOLS)
        self.has_consumer_protocol = "consumer" in protocols
        if others := [each for each in protocols if each not in ("classic", "consumer", "share")]:
            self.warnings.append(f"{GROUP_PROTOCOLS}: {', '.join(others)} has no effect: kstore has no such groups")
        listed = self.value("group.consumer.assignors")
        if others := [each for each in listed if each not in ASSIGNORS]:
            self.warnings.append(f"group.consumer.assignors: {', '.join(others)} has no effect: {NO_CLASSES}")
        known = [ASSIGNORS[each] for each in listed if each in ASSIGNORS]
        self.assignors = tuple(dict.fromkeys(known or ASSIGNORS.values()))
        for kind in ("consumer", "share"):
            session, interval = f"group.{kind}.session.timeout.ms", f"group.{kind}.heartbeat.interval.ms"
            if self.value(session) <= self.value(interval):
                self.warnings.append(f"{session}: {self.value(session)} ends before {interval}, {self.value(interval)}")

    def _set_storage(self) -> None:
        name = "log.dir" if "log.dir" in self.static and "log.dirs" not in self.static else "log.dirs"
        self.log_dirs = tuple(dict.fromkeys(map(str.strip, self.static.get(name, "").split(","))))
        if name not in self.static:
            self._fault(name, "is not set; name the directory for the records, such as log.dirs=/var/lib/kstore")
        elif self.log_dirs == ("",):
            self._fault(name, "is empty; name the directory for the records, such as /var/lib/kstore")
        elif "" in self.log_dirs:
            self._fault(name, f"{self.static[name]!r} has an empty entry; name that directory, or remove the comma")
        if self.static.get("metadata.log.dir") == "":
            self._fault("metadata.log.dir", "is empty; name a directory, or leave the key out")
        for key in (name, "metadata.log.dir"):
            for path in self.static.get(key, "").split(","):
                if is_address(path):
                    self._fault(key, f"{path!r} is an address, but only a directory on this machine works here")
        self._set_remote_store()
        self.metadata_dir = self.value("metadata.log.dir") or self.log_dirs[0]
        if self.log_cleaner_threads < 1:
            self._fault("log.cleaner.threads", "must be 1 or more; to turn cleaning off, set log.cleaner.enable=false")
        elif self.log_cleaner_dedupe_buffer_size // self.log_cleaner_threads < MIB:
            self._fault("log.cleaner.dedupe.buffer.size", "must be 1 MiB or more for each of log.cleaner.threads")
        self._set_topic_defaults()

    def _set_topic_defaults(self) -> None:
        values = {name: broker_default(name, self.value) for name in TOPIC_KEYS}
        applied = with_topic_defaults(LogConfig.from_values(values), (), self.safe_defaults)
        derived = {
            "max.compaction.lag.ms": applied.max_compaction_lag_ms,
            "message.timestamp.after.max.ms": applied.message_timestamp_after_max_ms,
        }
        self.topic_defaults = values | derived
        # DescribeConfigs reports for the broker what applies to a topic without settings of its own.
        self._derived_defaults = {
            BROKER_SYNONYMS[name][0][0]: str(value) for name, value in derived.items() if value != values[name]
        }
        if "min.insync.replicas" in self.safe_defaults:
            applied = applied._replace(min_insync_replicas=MIN_ISR_BY_REPLICAS)
        if SEGMENT_LIMITS in self.safe_defaults or SEGMENT_LIMITS in self.defaults:
            set_keys = [name for name, keys in BROKER_SYNONYMS.items() if any(self.is_set(key) for key, _ in keys)]
            applied = applied.with_strict_limits(set_keys)
        self.default_log_config = applied
        if self.is_durable and (count := self.default_log_config.flush_messages) > 1:
            self.warnings.append(
                f"{FLUSH_MESSAGES}={count} lets a power cut lose acknowledged records. Remove the key to prevent that,"
                f" or set {DURABLE.name}=false to accept it"
            )
        for name, least in DURATIONS:
            milliseconds = self.topic_defaults[name]
            assert isinstance(milliseconds, int)
            if milliseconds < least:
                self._fault(self._given_key(name), f"{milliseconds} ms is less than {least} ms")
        if self.topic_defaults["retention.ms"] == 0:
            self._fault(self._given_key("retention.ms"), "must be -1 for no limit, or 1 or more, but not 0")

    def _set_backup(self) -> None:
        self.backup_address = self.static.get(BACKUP.name, "")  # empty without a backup
        self.restores_if_empty = bool(RESTORE_IF_EMPTY.parse(self.text_of(RESTORE_IF_EMPTY)))
        if self.restores_if_empty and not self.backup_address:
            self._fault(RESTORE_IF_EMPTY.name, f"needs the address of the backup in --backup or {BACKUP.name}")
        elif self.backup_address and self.is_in_cluster:
            self._fault(BACKUP.name, "is for a standalone broker; back a cluster up with `kstore cluster backup`")
        elif self.backup_address:
            from kstore.client.stores.opening import check_address
            from kstore.client.stores.store import StoreError

            try:
                check_address(self.backup_address, None, None)
            except StoreError as error:
                self._fault(BACKUP.name, str(error))
            if self.restores_if_empty and os.path.realpath(self.metadata_dir) not in map(
                os.path.realpath, self.log_dirs
            ):
                self._fault(
                    RESTORE_IF_EMPTY.name, "a restore fills one directory, so metadata.log.dir must be in log.dirs"
                )

    def _set_remote_store(self) -> None:
        self.remote_store: RemoteStoreConfig | None = None  # set if tiered storage is on
        if has_store(self.static):
            from kstore.server.config.remote_store import read_remote_store

            self.remote_store = read_remote_store(self.static, self.warnings.append)
        elif self.value("remote.log.storage.system.enable"):
            self.warnings.append(
                "remote.log.storage.system.enable: tiered storage is off, because it needs rsm.config.url and no Java"
                " plugin. This broker does not start with a replica of a topic that has remote.storage.enable=true"
            )

    def _given_key(self, topic_key: str) -> str:
        """The broker key with the default of `topic_key`. Several keys may define it in different units."""
        names = [name for name, _ in BROKER_SYNONYMS[topic_key]]
        return next(filter(self.is_set, names), names[0])

    def _set_cluster(self) -> None:
        """Sets the cluster settings.

        With `zookeeper.connect` the broker is a member of a cluster. The others reach it on `inter_broker_listener`,
        the controller and its brokers each other on `control_plane_listener`, which may be the same (KIP-291).
        """
        name = self.value("inter.broker.listener.name") or self.value("security.inter.broker.protocol")
        self.inter_broker_listener = str(name).upper()
        self.control_plane_listener = str(self.value("control.plane.listener.name") or name).upper()
        if self.replica_selector_class not in (None, *SELECTORS):
            known = " or ".join(SELECTORS)
            self._fault("replica.selector.class", f"kstore supports {known}, not {self.replica_selector_class}")
        if self.num_replica_fetchers < 1:
            self._fault("num.replica.fetchers", "must be 1 or more")
        timeout_ms = self.value("zookeeper.connection.timeout.ms")
        self.zookeeper_connection_timeout_ms = int(timeout_ms or self.zookeeper_session_timeout_ms)
        self.zookeeper_security = NO_SECURITY
        advertised = {endpoint.listener: endpoint for endpoint in self.advertised_listeners}
        if self.is_in_cluster and self.inter_broker_listener not in advertised:
            self._fault(
                "listeners", f"{self.inter_broker_listener}, the listener for the other brokers, is not among them"
            )
        if not self.zookeeper_connect:
            return
        self._check_broker_id()
        if self.value("process.roles"):
            self._fault("process.roles", "a broker uses ZooKeeper or KRaft controllers, not both; leave one key out")
        version = self.value("inter.broker.protocol.version")
        if not str(version).startswith("3.9"):
            self._fault(
                "inter.broker.protocol.version", f"kstore uses protocol version 3.9 with other brokers, not {version}"
            )
        if self.value("control.plane.listener.name"):
            if self.control_plane_listener == self.inter_broker_listener:
                self._fault(
                    "control.plane.listener.name", f"{self.control_plane_listener} is already the inter-broker listener"
                )
            elif not any(endpoint.listener == self.control_plane_listener for endpoint in self.advertised_listeners):
                self._fault("control.plane.listener.name", f"{self.control_plane_listener} is not among the listeners")
        if self.value("zookeeper.metadata.migration.enable"):
            self._fault("zookeeper.metadata.migration.enable", "kstore does not do this yet; leave it out")
        # Imported only in a cluster.
        from kstore.cluster.zk.connection.connection_diagnosis import addresses, chroot_warning
        from kstore.server.config.cluster.zookeeper_security import zookeeper_security

        try:
            addresses(self.zookeeper_connect)
            if doubt := chroot_warning(self.zookeeper_connect):
                self.warnings.append(f"zookeeper.connect: {doubt}")
        except InvalidConfigError as error:
            self._fault("zookeeper.connect", str(error))
        self.zookeeper_security = zookeeper_security(self.given, os.environ, self._fault, self.warnings.append)

    def _check_broker_id(self) -> None:
        """Validates the broker id.

        Ids above `reserved.broker.max.id` are generated ones, and stored in meta.properties.
        """
        most = self.reserved_broker_max_id
        is_given = any(
            entry.key in ("broker.id", "node.id") and entry.origin != META_PROPERTIES and int(entry.value) >= 0
            for entry in self.properties
        )
        if is_given and self.broker_id_generation_enable and self.node_id > most:
            self._fault(
                "broker.id",
                f"{self.node_id} is above reserved.broker.max.id, {most}: such ids are reserved for generated ones",
            )


def with_providers(properties: list[Property], environment: Mapping[str, str] = os.environ) -> list[Property]:
    """Replaces references to `config.providers` by their values. Raises ConfigError."""
    if not any(entry.key == "config.providers" for entry in properties):
        return properties
    from kstore.server.config.config_providers import resolved

    return resolved(properties, environment)


class _HostName(NamedTuple):
    name: str
    fault: str = ""  # why it has no address
    is_unknown: bool = False  # the resolver is sure that there is no such name


@cache
def _host_name() -> _HostName:
    """The name of this machine. Looked up once, because a name server may answer late."""
    name = socket.getfqdn()
    try:
        socket.getaddrinfo(name, None)
    except socket.gaierror as error:
        return _HostName(name, str(error.strerror), error.errno == socket.EAI_NONAME)
    except (OSError, UnicodeError) as error:
        return _HostName(name, str(error))
    return _HostName(name)
