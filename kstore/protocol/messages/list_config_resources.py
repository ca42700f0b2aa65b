"""ListConfigResources (74): the resources that have a configuration of their own (KIP-1142).

Version 0 gives the client metrics resources alone (KIP-714), and was called ListClientMetricsResources.
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class ListConfigResourcesRequest(Message, api_key=Api.LIST_CONFIG_RESOURCES, versions="0-1", flexible="0+"):
    TABLE = """
        resource_types  []int8  1+
    """


class ListConfigResourcesResponse(Message, api_key=Api.LIST_CONFIG_RESOURCES, versions="0-1", flexible="0+"):
    TABLE = """
        throttle_time_ms   int32             0+
        error_code         int16             0+
        config_resources   []ConfigResource  0+
            resource_name  string            0+
            resource_type  int8              1+  = 16 ignorable
    """
