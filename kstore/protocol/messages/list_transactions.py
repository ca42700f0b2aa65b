"""ListTransactions (66): the transactions that a coordinator knows (KIP-664; by duration, KIP-994; by pattern,
KIP-1152)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class ListTransactionsRequest(Message, api_key=Api.LIST_TRANSACTIONS, versions="0-2", flexible="0+"):
    TABLE = """
        state_filters             []string  0+
        producer_id_filters       []int64   0+
        duration_filter           int64     1+  = -1
        transactional_id_pattern  string    2+  null 2+ = null
    """


class ListTransactionsResponse(Message, api_key=Api.LIST_TRANSACTIONS, versions="0-2", flexible="0+"):
    TABLE = """
        throttle_time_ms       int32               0+
        error_code             int16               0+
        unknown_state_filters  []string            0+
        transaction_states     []TransactionState  0+
            transactional_id   string              0+
            producer_id        int64               0+
            transaction_state  string              0+
    """
