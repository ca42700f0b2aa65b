"""AddPartitionsToTxn (24): adds partitions to a transaction (KIP-98).

From version 4 on brokers ask whether partitions belong to a transaction, for many transactions at once (KIP-890).
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AddPartitionsToTxnRequest(Message, api_key=Api.ADD_PARTITIONS_TO_TXN, versions="0-5", flexible="3+"):
    TABLE = """
        transactions                    []AddPartitionsToTxnTransaction  4+
            transactional_id            string                           4+
            producer_id                 int64                            4+
            producer_epoch              int16                            4+
            verify_only                 bool                             4+
            topics                      []AddPartitionsToTxnTopic        4+
        v3_and_below_transactional_id   string                           0-3
        v3_and_below_producer_id        int64                            0-3
        v3_and_below_producer_epoch     int16                            0-3
        v3_and_below_topics             []AddPartitionsToTxnTopic        0-3
        struct AddPartitionsToTxnTopic
            name                        string                           0+
            partitions                  []int32                          0+
    """


class AddPartitionsToTxnResponse(Message, api_key=Api.ADD_PARTITIONS_TO_TXN, versions="0-5", flexible="3+"):
    TABLE = """
        throttle_time_ms                          int32                                0+
        error_code                                int16                                4+   ignorable
        results_by_transaction                    []AddPartitionsToTxnResult           4+
            transactional_id                      string                               4+
            topic_results                         []AddPartitionsToTxnTopicResult      4+
        results_by_topic_v3_and_below             []AddPartitionsToTxnTopicResult      0-3
        struct AddPartitionsToTxnTopicResult
            name                                  string                               0+
            results_by_partition                  []AddPartitionsToTxnPartitionResult  0+
        struct AddPartitionsToTxnPartitionResult
            partition_index                       int32                                0+
            partition_error_code                  int16                                0+
    """
