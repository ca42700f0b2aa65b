"""The routes of the console, and the thread that keeps its figures fresh."""

import json
import logging
import secrets
import threading
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from anyio import CapacityLimiter, to_thread
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from kstore.cli.clients.pool import NoResponseError, Pool
from kstore.cli.clients.refusals import TimedOutError
from kstore.cli.console import arguments, browsing, views
from kstore.cli.console.writes import WRITES, Plan
from kstore.cli.inspection.monitor import MAX_PAUSE_S, MIN_PAUSE_S, Monitor
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.model import JsonObject

if TYPE_CHECKING:
    from kstore.cli.values.registry import Registry

log = logging.getLogger(__name__)

STATIC = Path(__file__).with_name("static")
# The advice for problems links to the manual. setup.py copies it into an installed package, and a clone has its own.
MANUALS = (STATIC.with_name("docs"), STATIC.parents[3] / "docs")
MAX_BODY_BYTES = 8 * 1024 * 1024
# Requests to the brokers at the same time. Each may hold some megabytes of records.
MAX_WORKERS = 4
# Older figures are not shown as current. The monitor pauses for at most half of this time.
MAX_AGE_S = 2 * MAX_PAUSE_S
# So many questions may await their confirmation. A plan may hold a record of some megabytes.
MAX_PLANS = 16
UNCONFIRMED = "The cluster has not confirmed the change in time. It may still happen, so check before you repeat it."


class ReadOnlyError(CommandError):
    pass


STATUS: dict[type, int] = {UsageError: 400, ReadOnlyError: 403, views.NotFoundError: 404}
REFUSED = 409


def _manual_page(request: Request) -> Response:
    manual = next(filter(Path.exists, MANUALS), MANUALS[0])
    for page in manual.rglob("*.md"):
        if str(page.relative_to(manual)) == request.path_params["page"]:
            return Response(page.read_bytes(), media_type="text/plain")
    raise views.NotFoundError("The manual has no such page.")


class Console:
    def __init__(self, pool: Pool, registry: Registry | None, *, may_write: bool) -> None:
        self._pool = pool
        self._may_write = may_write
        self._monitor = Monitor(pool)
        self._is_due = threading.Event()
        # By the id that the page sends to confirm one, the oldest first.
        self._plans: OrderedDict[str, Plan] = OrderedDict()
        self._workers = CapacityLimiter(MAX_WORKERS)
        requests: dict[str, Callable[[Pool, JsonObject], JsonObject]] = {
            "configuration": views.configuration,
            "ages": partial(views.lag_ages, self._monitor),
            "locate": browsing.locate,
            "records": partial(browsing.step, registry=registry),
            "older": partial(browsing.step_back, registry=registry),
            "download": partial(browsing.download, registry=registry),
            "write": self._write,
        }
        self.app = Starlette(
            routes=[
                Route("/api/pages/{page}", self._page),
                *(Route(f"/api/{name}", self._asking(work), methods=["POST"]) for name, work in requests.items()),
                Route("/docs/{page:path}", _manual_page),
                Mount("/", StaticFiles(directory=STATIC, html=True)),
            ],
            exception_handlers={CommandError: _error_response},
        )

    def watch(self) -> None:
        """Runs in a thread of its own, and never returns."""
        while True:
            self._is_due.clear()
            try:
                pause_s = self._monitor.refresh()
            except Exception as error:
                log.exception("the figures were not read")
                self._monitor.error, pause_s = f"the figures were not read: {error!r}", MIN_PAUSE_S
            self._is_due.wait(pause_s)

    async def _page(self, request: Request) -> Response:
        """`data` is null until the brokers have answered once."""
        view, monitor = views.PAGES.get(request.path_params["page"]), self._monitor
        if view is None:
            raise views.NotFoundError("There is no such page.")
        content: JsonObject = {"bootstrap": self._pool.bootstrap, "may_write": self._may_write, "error": monitor.error}
        if (figures := monitor.figures) is not None:
            content |= {"time_s": figures.time_s, "notices": figures.notices}
            if monitor.error is None and time.time() - figures.time_s > MAX_AGE_S:
                content["error"] = "The brokers are slow to respond."
            try:
                content["data"] = view(monitor, figures, request.query_params.get("name", ""))
            except views.NotFoundError as error:
                content["missing"] = str(error)
        return _json(content)

    def _asking(self, work: Callable[[Pool, JsonObject], JsonObject]) -> Callable[[Request], Awaitable[Response]]:
        """A route that asks the brokers, in a thread."""

        async def route(request: Request) -> Response:
            body = await _read_body(request)
            return _json(await to_thread.run_sync(work, self._pool, body, limiter=self._workers))

        return route

    def _write(self, pool: Pool, body: JsonObject) -> JsonObject:
        if not self._may_write:
            raise ReadOnlyError("this console only reads; start it with --write")
        if (confirmed := arguments.optional(body, "confirmed", str)) is None:
            if (action := arguments.text(body, "action")) not in WRITES:
                raise UsageError(f"action must be one of {', '.join(WRITES)}")
            self._plans[id := secrets.token_urlsafe()] = asked = WRITES[action](pool, body)
            if len(self._plans) > MAX_PLANS:
                self._plans.popitem(last=False)
            return {"question": asked.question, "details": asked.details, "plan": id}
        if (plan := self._plans.pop(confirmed, None)) is None:
            raise CommandError("This question is no longer open, so nothing was changed now. Ask again.")
        try:
            return {"result": plan.carry_out(), "details": plan.details}
        except TimedOutError, NoResponseError:
            return {"result": UNCONFIRMED, "details": plan.details, "is_unconfirmed": True}
        finally:
            self._is_due.set()


async def _read_body(request: Request) -> JsonObject:
    """A form of another page cannot send this content type."""
    if request.headers.get("content-type", "").partition(";")[0] != "application/json":
        raise UsageError("the content type must be application/json")
    data = bytearray()
    async for chunk in request.stream():
        data += chunk
        if len(data) > MAX_BODY_BYTES:
            raise UsageError(f"the request is larger than {MAX_BODY_BYTES} bytes")
    try:
        body = json.loads(data)
        json.dumps(body, ensure_ascii=False).encode()  # refuses half of a surrogate pair
    except (ValueError, RecursionError) as error:
        raise UsageError(f"the request is not JSON in UTF-8: {error}") from None
    if not isinstance(body, dict):
        raise UsageError("the request must be a JSON object")
    return body


def _json(content: JsonObject, status: int = 200) -> Response:
    """In ASCII, because a name from a broker need not be valid UTF-8."""
    return Response(json.dumps(content, separators=(",", ":")), status, media_type=JSONResponse.media_type)


async def _error_response(_request: Request, error: Exception) -> Response:
    return _json({"error": str(error)}, STATUS.get(type(error), REFUSED))
