"""DescribeTransactions (65): the state of transactions, by transactional id (KIP-664)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeTransactionsRequest(Message, api_key=Api.DESCRIBE_TRANSACTIONS, versions="0", flexible="0+"):
    TABLE = """
        transactional_ids  []string  0+
    """


class DescribeTransactionsResponse(Message, api_key=Api.DESCRIBE_TRANSACTIONS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms               int32               0+
        transaction_states             []TransactionState  0+
            error_code                 int16               0+
            transactional_id           string              0+
            transaction_state          string              0+
            transaction_timeout_ms     int32               0+
            transaction_start_time_ms  int64               0+
            producer_id                int64               0+
            producer_epoch             int16               0+
            topics                     []TopicData         0+
                topic                  string              0+
                partitions             []int32             0+
    """
