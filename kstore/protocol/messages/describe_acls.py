"""DescribeAcls (29): the access control lists that match a filter (KIP-140; prefixes, KIP-290)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeAclsRequest(Message, api_key=Api.DESCRIBE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        resource_type_filter  int8    0+
        resource_name_filter  string  0+  null 0+
        pattern_type_filter   int8    1+  = 3
        principal_filter      string  0+  null 0+
        host_filter           string  0+  null 0+
        operation             int8    0+
        permission_type       int8    0+
    """


class DescribeAclsResponse(Message, api_key=Api.DESCRIBE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        throttle_time_ms         int32                   0+
        error_code               int16                   0+
        error_message            string                  0+  null 0+
        resources                []DescribeAclsResource  0+
            resource_type        int8                    0+
            resource_name        string                  0+
            pattern_type         int8                    1+  = 3
            acls                 []AclDescription        0+
                principal        string                  0+
                host             string                  0+
                operation        int8                    0+
                permission_type  int8                    0+
    """
