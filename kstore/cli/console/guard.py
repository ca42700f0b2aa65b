"""Keeps other web pages and other machines away from the console, which has the rights of its user's login.

A foreign page can point a name of its own at this machine (DNS rebinding), so the Host must be known. It can also send
requests to this address, so the Origin must be the console's own. A proxy brings other machines to loopback.
"""

import hmac
import ipaddress
from collections.abc import Collection
from urllib.parse import urlsplit

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

RESPONSE_HEADERS = {
    "Content-Security-Policy": "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-cache",
}
PROXY_HEADERS = ("X-Forwarded-For", "Forwarded", "X-Forwarded-Host", "X-Real-IP")


class Guard:
    """`names` may stand in the Host. With a `token`, any IP address may too, and `/api/` needs the token."""

    def __init__(self, app: ASGIApp, names: Collection[str], token: str | None) -> None:
        self._app = app
        self._names = {"localhost", *(name.lower() for name in names)}
        self._token = token

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(RESPONSE_HEADERS)
            await send(message)

        await (self._refusal(scope) or self._app)(scope, receive, send_with_headers)

    def _refusal(self, scope: Scope) -> JSONResponse | None:
        headers = Headers(scope=scope)
        host, origin = headers.get("host", ""), headers.get("origin")
        if not self._is_own(host):
            return JSONResponse(
                {"error": f"the host {host!r} is not a name of this console; add it with --allow-host"}, 403
            )
        if origin not in (None, f"http://{host}", f"https://{host}"):
            return JSONResponse({"error": f"the origin {origin!r} is not this console's page"}, 403)
        if self._token is None and (found := [name for name in PROXY_HEADERS if name in headers]):
            return JSONResponse(
                {"error": f"the header {found[0]} indicates a proxy, so the console needs --token-file"}, 403
            )
        if self._token is not None and scope["path"].startswith("/api/"):
            given = headers.get("authorization", "").removeprefix("Bearer ")
            if not hmac.compare_digest(given.encode(), self._token.encode()):
                return JSONResponse({"error": "the token is wrong or missing"}, 401, {"WWW-Authenticate": "Bearer"})
        return None

    def _is_own(self, host: str) -> bool:
        try:
            name = urlsplit(f"//{host}").hostname or ""
            return name in self._names or ipaddress.ip_address(name).is_loopback or self._token is not None
        except ValueError:
            return False
