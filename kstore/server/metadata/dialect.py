"""The differences between the responses of Kafka with ZooKeeper and of Kafka in KRaft mode."""

from typing import NamedTuple


class Dialect(NamedTuple):
    # Metadata tells why a topic cannot be created automatically (AutoTopicCreationManager.createTopicsInZk).
    explains_refused_creation: bool
    # CreateTopics also tells the client of a denied topic that it may not see its configuration.
    denies_configs_of_denied_topics: bool
    # DeleteAcls reports an ACL only for the first filter that matches it.
    reports_deleted_acl_once: bool
    # DeleteTopics checks permissions as KafkaApis.handleDeleteTopicsRequest does, not as ControllerApis.deleteTopics.
    checks_deletion_on_the_broker: bool
    # Groups and client metrics are resources with a configuration.
    has_group_configs: bool
    # A broker learns the settings of a new topic even if it gets no replica.
    knows_all_topic_configs: bool


ZOOKEEPER = Dialect(
    explains_refused_creation=True,
    denies_configs_of_denied_topics=True,
    reports_deleted_acl_once=True,
    checks_deletion_on_the_broker=True,
    has_group_configs=False,
    knows_all_topic_configs=False,
)
KRAFT = Dialect(
    explains_refused_creation=False,
    denies_configs_of_denied_topics=False,
    reports_deleted_acl_once=False,
    checks_deletion_on_the_broker=False,
    has_group_configs=True,
    knows_all_topic_configs=True,
)
