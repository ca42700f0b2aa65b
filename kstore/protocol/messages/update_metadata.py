"""UpdateMetadata (6): a ZooKeeper controller sends a broker the metadata for clients: brokers and partitions.

The request has all live brokers, but only changed partitions. A partition with leader -2 is deleted. Partitions are
grouped by topic from version 5 on. Topic ids: KIP-516; the flag for a KRaft controller: KIP-866.
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class UpdateMetadataRequest(Message, api_key=Api.UPDATE_METADATA, versions="0-8", flexible="6+"):
    TABLE = """
        controller_id               int32                           0+
        is_kraft_controller         bool                            8+
        type                        int8                            8+   tag 0 8+
        controller_epoch            int32                           0+
        broker_epoch                int64                           5+   = -1 ignorable
        ungrouped_partition_states  []UpdateMetadataPartitionState  0-4
        topic_states                []UpdateMetadataTopicState      5+
            topic_name              string                          5+
            topic_id                uuid                            7+   ignorable
            partition_states        []UpdateMetadataPartitionState  5+
        live_brokers                []UpdateMetadataBroker          0+
            id                      int32                           0+
            v0_host                 string                          0    ignorable
            v0_port                 int32                           0    ignorable
            endpoints               []UpdateMetadataEndpoint        1+   ignorable
                port                int32                           1+
                host                string                          1+
                listener            string                          3+   ignorable
                security_protocol   int16                           1+
            rack                    string                          2+   null 0+ ignorable
        struct                      UpdateMetadataPartitionState
            topic_name              string                          0-4  ignorable
            partition_index         int32                           0+
            controller_epoch        int32                           0+
            leader                  int32                           0+
            leader_epoch            int32                           0+
            isr                     []int32                         0+
            zk_version              int32                           0+
            replicas                []int32                         0+
            offline_replicas        []int32                         4+   ignorable
    """


class UpdateMetadataResponse(Message, api_key=Api.UPDATE_METADATA, versions="0-8", flexible="6+"):
    TABLE = """
        error_code  int16  0+
    """
