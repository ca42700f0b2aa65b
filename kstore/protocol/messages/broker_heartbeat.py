"""BrokerHeartbeat (63): a broker stays registered with the KRaft controller, and reports its state (KIP-631)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class BrokerHeartbeatRequest(Message, api_key=Api.BROKER_HEARTBEAT, versions="0-2", flexible="0+"):
    TABLE = """
        broker_id                int32   0+
        broker_epoch             int64   0+  = -1
        current_metadata_offset  int64   0+
        want_fence               bool    0+
        want_shut_down           bool    0+
        offline_log_dirs         []uuid  1+  tag 0 1+
        cordoned_log_dirs        []uuid  2+  null 2+ tag 1 2+ = null
    """


class BrokerHeartbeatResponse(Message, api_key=Api.BROKER_HEARTBEAT, versions="0-2", flexible="0+"):
    TABLE = """
        throttle_time_ms  int32  0+
        error_code        int16  0+
        is_caught_up      bool   0+
        is_fenced         bool   0+  = true
        should_shut_down  bool   0+
    """
