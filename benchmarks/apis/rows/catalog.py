"""All rows, and the reasons for the APIs that have none."""

from benchmarks.apis.rows import access, changes, cluster, groups, records, shares, transactions
from kstore.protocol.api_keys import Api
from kstore.server.apis import STREAMS_APIS

MODULES = (cluster, records, groups, transactions, access, shares, changes)
ROWS = [row for module in MODULES for row in module.ROWS.rows]
WHY_NOT_WIDE = {api: reason for module in MODULES for api, reason in module.ROWS.why_not_wide.items()}

TOKEN_APIS = (
    Api.CREATE_DELEGATION_TOKEN,
    Api.RENEW_DELEGATION_TOKEN,
    Api.EXPIRE_DELEGATION_TOKEN,
    Api.DESCRIBE_DELEGATION_TOKEN,
)
WHY_NO_ROW = {
    **dict.fromkeys(TOKEN_APIS, "kstore has no delegation tokens, and only refuses the request"),
    **dict.fromkeys(STREAMS_APIS, "kstore has no streams groups, and only refuses the request"),
    Api.UNREGISTER_BROKER: "a single broker has no other broker to unregister, and only refuses the request",
}
