"""Keeps the signing keys of an OAuth provider up to date for one listener (RefreshingHttpsJwks.java).

Always true: at most one download runs, in a thread. A failed download keeps the known keys. Clients cause at most one
download in DEMAND_INTERVAL_S, whatever key ids they send.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from urllib.parse import urlsplit

from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ConfigError
from kstore.security.key_stores import with_java_trust_store
from kstore.security.oauth.settings import KeySource
from kstore.security.oauth.signing_keys import KeySet, SigningKey, parse_key_set
from kstore.security.tls import TlsConfig
from kstore.server.authentication.key_download import download
from kstore.server.config.oauth.token_rules import JWKS_URL, without_query
from kstore.server.lazy_threads import LazyThreads

log = logging.getLogger(__name__)

ALLOWED_URLS = "org.apache.kafka.sasl.oauthbearer.allowed.urls"
DEMAND_INTERVAL_S = 2
# A login with an unknown key waits at most so long for a download.
MAX_WAIT_S = 5
# Also the interval at which a file is read.
MIN_REFRESH_MS = 1000
MIN_BACKOFF_MS = 10
MAX_LOGGED_KEYS = 100


class ProviderKeys:
    def __init__(self, listener: str, source: KeySource, clock: Clock, system_properties: Mapping[str, str]) -> None:
        """Has no keys before `start`. Raises ConfigError."""
        self._shown_url = without_query(source.url)
        allowed = system_properties.get(ALLOWED_URLS)
        if allowed is not None and source.url not in map(str.strip, allowed.split(",")):
            raise ConfigError(f"{JWKS_URL}: {self._shown_url} is not in -D{ALLOWED_URLS} of KAFKA_OPTS")
        self.current: list[SigningKey] = []
        self._left_out: list[str] = []
        self._listener = listener
        self._source = source
        self._clock = clock
        self._url = urlsplit(source.url)
        self.is_in_file = self._url.scheme == "file"
        tls_settings = with_java_trust_store(source.tls_settings, system_properties)
        self._tls = TlsConfig(tls_settings).client_context() if self._url.scheme == "https" else None
        self._loaded_ms = clock.monotonic_ms()
        self._thread = LazyThreads("oauth-keys", 1)
        self._task: asyncio.Task[None] | None = None
        self._is_demanded = asyncio.Event()
        self._waiting: dict[Callable[[], None], asyncio.TimerHandle] = {}
        self._rarely = RateLimitedLogger(log)

    @property
    def age_ms(self) -> int:
        return self._clock.monotonic_ms() - self._loaded_ms

    async def start(self) -> None:
        """Gets the first keys, with retries for the time of the longest backoff. Raises ConfigError."""
        loop, backoffs_s = asyncio.get_running_loop(), self._backoffs_s()
        deadline = loop.time() + (0 if self.is_in_file else self._source.max_backoff_ms / 1000)
        while (failure := await self._load()) and loop.time() < deadline:
            await sleep(min(next(backoffs_s), deadline - loop.time()))
        if not self.current:
            reason = failure or "it has no key for signatures: RSA from 2048 bits on, EC or EdDSA"
            raise ConfigError(f"listener {self._listener}: {JWKS_URL}: {self._shown_url}: {reason}")
        self._task = loop.create_task(self._keep_fresh())

    def refresh(self, on_done: Callable[[], None] | None = None) -> None:
        """Asks for a download. Calls `on_done` once: after it has succeeded, or after MAX_WAIT_S."""
        self._is_demanded.set()
        if on_done is not None:
            self._waiting[on_done] = asyncio.get_running_loop().call_later(MAX_WAIT_S, self._wake, on_done)

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()
        self._thread.close()
        while self._waiting:
            self._waiting.popitem()[1].cancel()

    async def _keep_fresh(self) -> None:
        refresh_ms = max(MIN_REFRESH_MS, 0 if self.is_in_file else self._source.refresh_ms)
        while True:
            await self._wait_for_demand(refresh_ms / 1000)
            was_demanded = self._is_demanded.is_set()
            await self._load_with_retries()
            if was_demanded:
                await sleep(DEMAND_INTERVAL_S)

    async def _wait_for_demand(self, timeout_s: float) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._is_demanded.wait()

    async def _load_with_retries(self) -> None:
        for backoff_s in self._backoffs_s():
            # Later logins wait for the next download, because their key may be newer than this one.
            waiting = list(self._waiting)
            self._is_demanded.clear()
            if await self._load() is None:
                break
            await sleep(min(backoff_s, DEMAND_INTERVAL_S))
            await self._wait_for_demand(max(0, backoff_s - DEMAND_INTERVAL_S))
        for on_done in waiting:
            self._wake(on_done)

    def _wake(self, on_done: Callable[[], None]) -> None:
        if timer := self._waiting.pop(on_done, None):
            timer.cancel()
            asyncio.get_running_loop().call_soon(on_done)

    async def _load(self) -> str | None:
        """Downloads once. Returns the reason of a failure."""
        try:
            keys, left_out = await asyncio.get_running_loop().run_in_executor(self._thread, self._download)
        except Exception as error:  # of any kind, because the refreshes must continue
            reason = without_query(str(error) or repr(error))
            message = "listener %s: cannot load the OAuth keys, url=%s known_keys=%d: %s"
            self._rarely.log("", logging.WARNING, message, self._listener, self._shown_url, len(self.current), reason)
            return reason
        if left_out != self._left_out:
            self._left_out = left_out
            for each in left_out[:MAX_LOGGED_KEYS]:
                log.warning("listener %s: OAuth key left out, %s", self._listener, each)
        if keys != self.current:
            level, key_ids = logging.INFO if keys else logging.WARNING, [key.key_id for key in keys]
            log.log(level, "listener %s: OAuth keys loaded, kids=%.500r", self._listener, key_ids)
        self.current, self._loaded_ms = keys, self._clock.monotonic_ms()
        return None

    def _download(self) -> KeySet:
        return parse_key_set(download(self._url, self._tls))

    def _backoffs_s(self) -> Iterator[float]:
        backoff_ms = max(MIN_BACKOFF_MS, self._source.backoff_ms)
        while True:
            yield backoff_ms / 1000
            backoff_ms = min(2 * backoff_ms, max(MIN_REFRESH_MS, self._source.max_backoff_ms))
