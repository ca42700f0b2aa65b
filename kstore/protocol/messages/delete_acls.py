"""DeleteAcls (31): removes the access control lists that match filters (KIP-140; prefixes, KIP-290)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DeleteAclsRequest(Message, api_key=Api.DELETE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        filters                   []DeleteAclsFilter  0+
            resource_type_filter  int8                0+
            resource_name_filter  string              0+  null 0+
            pattern_type_filter   int8                1+  = 3
            principal_filter      string              0+  null 0+
            host_filter           string              0+  null 0+
            operation             int8                0+
            permission_type       int8                0+
    """


class DeleteAclsResponse(Message, api_key=Api.DELETE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        throttle_time_ms         int32                     0+
        filter_results           []DeleteAclsFilterResult  0+
            error_code           int16                     0+
            error_message        string                    0+  null 0+
            matching_acls        []DeleteAclsMatchingAcl   0+
                error_code       int16                     0+
                error_message    string                    0+  null 0+
                resource_type    int8                      0+
                resource_name    string                    0+
                pattern_type     int8                      1+  = 3
                principal        string                    0+
                host             string                    0+
                operation        int8                      0+
                permission_type  int8                      0+
    """
