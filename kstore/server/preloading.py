"""Loads the rest of the broker's code in a thread, soon after `kstore-server` has started.

Many modules are imported at their first use, so that a broker starts quickly and the fixtures stay small. On the event
loop such an import would delay all clients, for half a second if its files have to come from a busy disk.
"""

import asyncio
import logging
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from importlib import import_module

from kstore._native.batches.batch import use_crc32c_package
from kstore._native.compression_types import GZIP, LZ4, SNAPPY, ZSTD
from kstore.protocol.messages import schema
from kstore.server.annotations import AnnotationDropper
from kstore.server.context import Context
from kstore.server.lazy_threads import LazyThreads

log = logging.getLogger(__name__)

# The first clients are served before the loading begins.
DELAY_S = 1
# An import needs a descriptor, and clients that reconnect may take all of them for a moment.
ATTEMPTS = 3
# The process waits this long for a running import before it exits. The disk of the code may hang.
LAST_STEP_S = 2

# A name that begins with a dot is below `kstore.server`.
FOR_ALL = (
    ".config.dynamic_config",
    ".config.listener_security",
    ".groups.group_metadata",
    ".groups.group_runner",
    ".healing.log_repair",
    ".healing.scrub",
    ".shares.group_states",
    ".shares.sessions",
    ".shares.silent_members",
    ".shares.state_client",
    ".shares.state_runner",
    ".transactions.addition",
    ".transactions.marker_repair",
    ".transactions.marker_writer",
    ".transactions.stored_producers",
    ".transactions.transaction_runner",
    ".transactions.verification",
    "kstore.log.cleaner.cleaning.cleaning",
    "kstore.log.storage.scratch_file",
    "kstore.protocol.error_responses.building",
    "concurrent.futures.thread",
    "ctypes",
    "decimal",
    "difflib",
    "encodings.idna",
    "encodings.utf_16_be",
    "hmac",
    "ipaddress",
    "json",
    "random",
    "re2",
    "shutil",
    # `_use_codec` would import these under the lock of `late_imports`, which the event loop also takes.
    "lz4.frame",
    "snappy",
    "zlib_ng.zlib_ng",
    "zstandard",
)
FOR_STANDALONE = (".backends.standalone.elections", ".backends.standalone.features", "kstore.cluster.reassignment")
FOR_SECURITY = (".metrics.authentication_metrics", "kstore.client.login")
# `cryptography` imports this when it first checks a signature with an elliptic curve.
FOR_SIGNED_TOKENS = ("cryptography.hazmat.backends.openssl",)
FOR_TIERING = (".metrics.remote_metrics", ".remote.figures", ".remote.serving")


async def preload(context: Context, stopping: asyncio.Event) -> None:
    """Ends early if the broker stops. A module that cannot be loaded now is still imported at its first use."""
    for _ in range(ATTEMPTS):
        with suppress(TimeoutError):
            await asyncio.wait_for(stopping.wait(), DELAY_S)
        failure = await _run_steps(context, stopping)
        if stopping.is_set():
            return
        if failure is None:
            log.info("modules preloaded")
            return
    log.warning("cannot preload all modules, so the first use of a feature may be slow: %s", failure)


async def _run_steps(context: Context, stopping: asyncio.Event) -> Exception | None:
    """Returns the first error."""
    failure = None
    with closing(LazyThreads("preload", 1)) as thread:
        for step in _steps(context):
            if stopping.is_set():
                break
            try:
                await context.loop.run_in_executor(thread, step)
            except Exception as error:
                failure = failure or error
    return failure


def _steps(context: Context) -> Iterator[Callable[[], object]]:
    annotations = AnnotationDropper()
    for name in _modules(context):
        yield annotations.visit_new_modules  # first, so that the import reuses their memory
        yield partial(import_module, name, "kstore.server")
    for api_key in context.backend.apis:
        yield partial(_load_messages, api_key)
    for codec in (GZIP, SNAPPY, LZ4, ZSTD):
        yield partial(_use_codec, codec)
    yield use_crc32c_package


def _modules(context: Context) -> list[str]:
    names = [*(f".{served.handler}" for served in context.backend.apis.values()), *FOR_ALL]
    if not context.backend.has_other_brokers:
        names += FOR_STANDALONE
    if context.secured_listeners is not None:
        names += FOR_SECURITY
    if "jwt" in sys.modules:
        names += FOR_SIGNED_TOKENS
    if context.tiering is not None:
        names += FOR_TIERING
    if context.config.value("password.encoder.secret"):
        names.append("kstore.security.password_encoder")
    return names


def _load_messages(api_key: int) -> None:
    with suppress(KeyError):  # Some requests are only passed on to a KRaft controller, and have no table.
        schema(api_key)


def _use_codec(codec: int) -> None:
    """An import is not enough, because the system reads a library's machine code only when it first runs."""
    from kstore._native.codec_functions import has_functions
    from kstore._native.compression import compress
    from kstore._native.decompression import decompress, decompress_pieces

    has_functions(codec)  # The search loads a library.
    compressed = compress(codec, str(list(range(2000))).encode())
    decompress(codec, compressed)
    list(decompress_pieces(codec, compressed))
