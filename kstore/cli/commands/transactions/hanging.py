"""Finds transactions that are open in a partition but unknown to their coordinator, and aborts them (KIP-664).

An abort of a healthy transaction loses a part of it without an error. So a transaction counts only if it has been idle
for longer than any transaction may last, and if this client has seen every transactional id.
"""

import os
import time
from collections.abc import Iterator
from typing import NamedTuple

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.commands.transactions.requests import check, describe, listed
from kstore.cli.terminal.errors import CommandError
from kstore.cluster.access.acl import WILDCARD, PatternType, ResourceType
from kstore.cluster.access.acl_filter import AclFilter
from kstore.cluster.image import BROKER_RESOURCE
from kstore.errors import ClusterAuthorizationError, SecurityDisabledError, TransactionalIdAuthorizationError
from kstore.model import TRANSACTIONS_TOPIC
from kstore.protocol.messages.describe_acls import DescribeAclsRequest
from kstore.protocol.messages.describe_cluster import DescribeClusterRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.describe_producers import DescribeProducersRequest
from kstore.protocol.messages.describe_transactions import DescribeTransactionsRequest
from kstore.protocol.messages.metadata import MetadataResponse
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest

MAX_TIMEOUT_KEY = "transaction.max.timeout.ms"
DEFAULT_MAX_TIMEOUT_MS = 15 * 60 * 1000


class OpenTransaction(NamedTuple):
    topic: str
    partition: int
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    first_offset: int
    last_timestamp_ms: int
    leader_id: int


class Search:
    """`hanging` are the transactions that seem to hang. `missing` says what the search could not see."""

    def __init__(self, client: ClusterClient, topics: list[str] | None) -> None:
        """Runs the search. Raises CommandError."""
        self._client = client
        self._topics = topics
        self._coordinators: dict[int, int] = {}
        self.missing: list[str] = []
        self.hanging = self._find()
        self.missing = list(dict.fromkeys(self.missing))

    def _find(self) -> list[OpenTransaction]:
        opened = list(self._open_in_partitions())
        if not opened:
            return []
        timeout_ms, now_ms = self._max_timeout_ms(), self._read_clocks({each.leader_id for each in opened})
        old = [each for each in opened if now_ms.get(each.leader_id, 0) - each.last_timestamp_ms > timeout_ms]
        if not old:
            return []
        self._check_rights()
        self._check_coordinators()
        ids = {row["producer_id"]: str(row["transactional_id"]) for row in listed(self._client, [])}
        # Check again, because a coordinator that has just moved is missing from the list.
        self._check_coordinators()
        unknown = [each for each in old if not self._is_known(ids.get(each.producer_id), each)]
        # A transaction may have ended, or gone on, while the coordinators were asked.
        unchanged = set(self._open_in_partitions())
        return [each for each in unknown if each in unchanged]

    def _read_clocks(self, leader_ids: set[int]) -> dict[int, int]:
        """A leader notes the time of a record by its own clock. Kafka does not tell its time, so ours has to do."""
        now_ms = {}
        for broker in self._client.metadata([]).brokers:
            if broker.node_id in leader_ids:
                told_ms = self._client.send_to(broker, DescribeClusterRequest(include_problems=True), 0).time_ms
                now_ms[broker.node_id] = told_ms if told_ms >= 0 else round(time.time() * 1000)
        self.missing += [f"the time of broker {each}, which has just left" for each in leader_ids - now_ms.keys()]
        return now_ms

    def _is_known(self, transactional_id: str | None, transaction: OpenTransaction) -> bool:
        """True if the coordinator will end the transaction in this partition."""
        if transactional_id is None:
            return False
        return f"{transaction.topic}-{transaction.partition}" in describe(self._client, transactional_id)["partitions"]

    def _open_in_partitions(self) -> Iterator[OpenTransaction]:
        """Transactions that hold back the last stable offset of a partition."""
        metadata = self._client.metadata(self._topics)
        brokers = {broker.node_id: broker for broker in metadata.brokers}
        for topic in metadata.topics:
            for partition in topic.partitions:
                if partition.leader_id in brokers:
                    yield from self._open_in(brokers[partition.leader_id], topic.name or "", partition.partition_index)
                else:
                    self.missing.append(f"a leader of {topic.name}-{partition.partition_index}")

    def _open_in(
        self, leader: MetadataResponse.MetadataResponseBroker, topic: str, index: int
    ) -> Iterator[OpenTransaction]:
        asked = DescribeProducersRequest.TopicRequest(name=topic, partition_indexes=[index])
        (found,) = self._client.send_to(leader, DescribeProducersRequest(topics=[asked]), 0).topics[0].partitions
        check(found.error_code, f"{topic}-{index}")
        for each in found.active_producers:
            if each.current_txn_start_offset >= 0:
                producer = each.producer_id, each.producer_epoch, each.coordinator_epoch
                first_offset = each.current_txn_start_offset
                yield OpenTransaction(topic, index, *producer, first_offset, each.last_timestamp, leader.node_id)

    def _max_timeout_ms(self) -> int:
        """The longest time that any broker allows a transaction."""
        longest_ms = 0
        for broker in self._client.metadata([]).brokers:
            resource = DescribeConfigsRequest.DescribeConfigsResource(
                resource_type=BROKER_RESOURCE, resource_name=str(broker.node_id), configuration_keys=[MAX_TIMEOUT_KEY]
            )
            (result,) = self._client.send_to(broker, DescribeConfigsRequest(resources=[resource]), 1).results
            if result.error_code == ClusterAuthorizationError.code:
                self.missing.append(f"the permission DescribeConfigs on the cluster, to read {MAX_TIMEOUT_KEY}")
                return DEFAULT_MAX_TIMEOUT_MS
            check(result.error_code, f"{MAX_TIMEOUT_KEY} of broker {broker.node_id}")
            longest_ms = max(longest_ms, int(result.configs[0].value or 0))
        return longest_ms

    def _check_coordinators(self) -> None:
        try:
            metadata = self._client.metadata([TRANSACTIONS_TOPIC])
        except CommandError as error:
            self.missing.append(f"the leaders of {error}")
            return
        live = {broker.node_id for broker in metadata.brokers}
        leaders = {each.partition_index: each.leader_id for each in metadata.topics[0].partitions}
        self.missing += [
            f"a leader of {TRANSACTIONS_TOPIC}-{index}" for index, leader in leaders.items() if leader not in live
        ]
        if leaders != (self._coordinators or leaders):
            self.missing.append("a stable list of transactions: a coordinator has moved during the search")
        self._coordinators = leaders

    def _check_rights(self) -> None:
        """Notes a missing right to describe some transactional id. ListTransactions leaves such ids out silently.

        All ids that match the same ACLs have the same rights. So one id for each pattern is tried, and one for none.
        """
        patterns = AclFilter(resource_type=ResourceType.TRANSACTIONAL_ID)
        response = self._client.send(DescribeAclsRequest(**patterns.request_fields()), 1)
        if response.error_code == SecurityDisabledError.code:
            return
        if response.error_code == ClusterAuthorizationError.code:
            self.missing.append("the permission Describe on the cluster, to see which transactional ids are hidden")
            return
        check(response.error_code, "the ACLs of transactional ids")
        unknown = os.urandom(8).hex()
        tried = {unknown: WILDCARD}
        for each in response.resources:
            if each.pattern_type == PatternType.PREFIXED:
                tried[each.resource_name + unknown] = f"{each.resource_name}*"
            elif each.resource_name != WILDCARD:
                tried[each.resource_name] = each.resource_name
        states = self._client.send(DescribeTransactionsRequest(transactional_ids=list(tried)), 0).transaction_states
        self.missing += [
            f"the permission Describe on the transactional id {tried[each.transactional_id]!r}"
            for each in states
            if each.error_code == TransactionalIdAuthorizationError.code
        ]


def write_abort_marker(client: ClusterClient, transaction: OpenTransaction) -> None:
    metadata = client.metadata([transaction.topic])
    leader_id = next(
        each.leader_id for each in metadata.topics[0].partitions if each.partition_index == transaction.partition
    )
    leader = next((broker for broker in metadata.brokers if broker.node_id == leader_id), None)
    name = f"{transaction.topic}-{transaction.partition}"
    if leader is None:
        raise CommandError(f"{name} has no leader")
    topic = WriteTxnMarkersRequest.WritableTxnMarkerTopic(
        name=transaction.topic, partition_indexes=[transaction.partition]
    )
    marker = WriteTxnMarkersRequest.WritableTxnMarker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=False,
        topics=[topic],
        # The epoch is -1 before the first marker. No coordinator has that epoch, so 0 is sent
        # (TransactionsCommand.java).
        coordinator_epoch=max(0, transaction.coordinator_epoch),
    )
    answer = client.send_to(leader, WriteTxnMarkersRequest(markers=[marker]), 1)
    check(answer.markers[0].topics[0].partitions[0].error_code, name)
