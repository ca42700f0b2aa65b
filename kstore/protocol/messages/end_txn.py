"""EndTxn (26): a transaction is committed or aborted (KIP-98).

From version 5 on the answer gives the producer its next epoch (KIP-890).
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class EndTxnRequest(Message, api_key=Api.END_TXN, versions="0-5", flexible="3+"):
    TABLE = """
        transactional_id  string  0+
        producer_id       int64   0+
        producer_epoch    int16   0+
        committed         bool    0+
    """


class EndTxnResponse(Message, api_key=Api.END_TXN, versions="0-5", flexible="3+"):
    TABLE = """
        throttle_time_ms  int32  0+
        error_code        int16  0+
        producer_id       int64  5+  = -1 ignorable
        producer_epoch    int16  5+  = -1 ignorable
    """
