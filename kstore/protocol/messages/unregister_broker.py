"""UnregisterBroker (64): removes the registration of a broker that will not come back (KIP-500)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class UnregisterBrokerRequest(Message, api_key=Api.UNREGISTER_BROKER, versions="0", flexible="0+"):
    TABLE = """
        broker_id  int32  0+
    """


class UnregisterBrokerResponse(Message, api_key=Api.UNREGISTER_BROKER, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms  int32   0+
        error_code        int16   0+
        error_message     string  0+  null 0+
    """
