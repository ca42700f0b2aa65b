"""DescribeConfigs (32): configuration with its sources (KIP-133; synonyms KIP-226, types and documentation
KIP-569)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeConfigsRequest(Message, api_key=Api.DESCRIBE_CONFIGS, versions="0-4", flexible="4+"):
    TABLE = """
        resources               []DescribeConfigsResource  0+
            resource_type       int8                       0+
            resource_name       string                     0+
            configuration_keys  []string                   0+  null 0+
        include_synonyms        bool                       1+
        include_documentation   bool                       3+
    """


class DescribeConfigsResponse(Message, api_key=Api.DESCRIBE_CONFIGS, versions="0-4", flexible="4+"):
    TABLE = """
        throttle_time_ms       int32                            0+
        results                []DescribeConfigsResult          0+
            error_code         int16                            0+
            error_message      string                           0+  null 0+
            resource_type      int8                             0+
            resource_name      string                           0+
            configs            []DescribeConfigsResourceResult  0+
                name           string                           0+
                value          string                           0+  null 0+
                read_only      bool                             0+
                is_default     bool                             0
                config_source  int8                             1+  = -1 ignorable
                is_sensitive   bool                             0+
                synonyms       []DescribeConfigsSynonym         1+  ignorable
                    name       string                           1+
                    value      string                           1+  null 0+
                    source     int8                             1+
                config_type    int8                             3+  ignorable
                documentation  string                           3+  null 0+ ignorable
    """
