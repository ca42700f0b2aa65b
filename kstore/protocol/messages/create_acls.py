"""CreateAcls (30): new access control lists (KIP-140; prefixes, KIP-290)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class CreateAclsRequest(Message, api_key=Api.CREATE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        creations                  []AclCreation  0+
            resource_type          int8           0+
            resource_name          string         0+
            resource_pattern_type  int8           1+  = 3
            principal              string         0+
            host                   string         0+
            operation              int8           0+
            permission_type        int8           0+
    """


class CreateAclsResponse(Message, api_key=Api.CREATE_ACLS, versions="0-3", flexible="2+"):
    TABLE = """
        throttle_time_ms   int32                0+
        results            []AclCreationResult  0+
            error_code     int16                0+
            error_message  string               0+  null 0+
    """
