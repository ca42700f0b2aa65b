"""AddOffsetsToTxn (25): adds a group's offsets to a transaction (KIP-98)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AddOffsetsToTxnRequest(Message, api_key=Api.ADD_OFFSETS_TO_TXN, versions="0-4", flexible="3+"):
    TABLE = """
        transactional_id  string  0+
        producer_id       int64   0+
        producer_epoch    int16   0+
        group_id          string  0+
    """


class AddOffsetsToTxnResponse(Message, api_key=Api.ADD_OFFSETS_TO_TXN, versions="0-4", flexible="3+"):
    TABLE = """
        throttle_time_ms  int32  0+
        error_code        int16  0+
    """
