"""Opens the port of the console, prints its address, and serves it until a signal comes."""

import argparse
import errno
import ipaddress
import os
import secrets
import socket
import sys
import threading
from pathlib import Path
from urllib.parse import quote

import uvicorn

from kstore.cli.clients.pool import Pool
from kstore.cli.console.app import Console
from kstore.cli.console.guard import Guard
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.values.options import open_registry
from kstore.common.text_file import EncodingError, decode_text

MIN_TOKEN_LENGTH = 16


def serve(options: argparse.Namespace, default_port: int, token_variable: str) -> None:
    own_token = read_token(options.token_file, token_variable)
    with Pool.from_options(options) as pool, listen(options.listen, default_port) as listener:
        host, port = listener.getsockname()[:2]
        address = ipaddress.ip_address(host)
        token = own_token or secrets.token_urlsafe(24)
        names = [*options.allow_host, socket.gethostname(), *(options.listen or ())[:1]]
        console = Console(pool, open_registry(options.schema_registry), may_write=options.write)
        threading.Thread(target=console.watch, name="monitor", daemon=True).start()
        shown = socket.gethostname() if address.is_unspecified else f"[{host}]" if ":" in host else host
        print(f"http://{shown}:{port}/" + ("" if own_token else f"#token={quote(token)}"), flush=True)
        mode = "it may write" if options.write else "it only reads"
        print(f"The console of {pool.bootstrap} is at this address; {mode}. Ctrl-C stops it.", file=sys.stderr)
        config = uvicorn.Config(
            Guard(console.app, names, token),
            log_level="warning",
            lifespan="off",
            ws="none",
            proxy_headers=False,
            server_header=False,
            timeout_graceful_shutdown=1,
        )
        uvicorn.Server(config).run([listener])


def read_token(path: str | None, variable: str) -> str | None:
    """Raises UsageError."""
    try:
        token = os.environ.get(variable) or None if path is None else decode_text(Path(path).read_bytes())
    except (OSError, EncodingError) as error:
        raise UsageError(f"{path}: {getattr(error, 'strerror', error)}") from None
    if token is None:
        return None
    token = token.strip()
    if len(token) < MIN_TOKEN_LENGTH or not (token.isascii() and token.isprintable()):
        raise UsageError(f"{path or variable}: a token is one line of at least {MIN_TOKEN_LENGTH} ASCII characters")
    return token


def listen(address: tuple[str, int] | None, default_port: int) -> socket.socket:
    """Raises CommandError."""
    host, port = address or ("127.0.0.1", default_port)
    try:
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except (OSError, UnicodeError) as error:
        number = getattr(error, "errno", None)
        if address is None and number == errno.EADDRINUSE:
            return listen((host, 0), default_port)
        reason = os.strerror(number) if number and number > 0 else "this machine has no such name"
        raise CommandError(f"--listen {host}:{port}: {reason}") from None
