"""WriteTxnMarkers (27): a transaction ends in these partitions (KIP-98; the version of the transaction, KIP-1228)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class WriteTxnMarkersRequest(Message, api_key=Api.WRITE_TXN_MARKERS, versions="0-2", flexible="1+"):
    TABLE = """
        markers                 []WritableTxnMarker       0+
            producer_id        int64                     0+
            producer_epoch     int16                     0+
            transaction_result bool                      0+
            topics             []WritableTxnMarkerTopic  0+
                name               string                0+
                partition_indexes  []int32               0+
            coordinator_epoch   int32                     0+
            transaction_version int8                      2+  ignorable
    """


class WriteTxnMarkersResponse(Message, api_key=Api.WRITE_TXN_MARKERS, versions="0-2", flexible="1+"):
    TABLE = """
        markers                      []WritableTxnMarkerResult           0+
            producer_id              int64                               0+
            topics                   []WritableTxnMarkerTopicResult      0+
                name                 string                              0+
                partitions           []WritableTxnMarkerPartitionResult  0+
                    partition_index  int32                               0+
                    error_code       int16                               0+
    """
