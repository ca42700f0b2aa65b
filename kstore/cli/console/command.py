"""The command line of `kstore console`."""

import argparse

from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command
from kstore.cli.terminal.errors import CommandError
from kstore.cli.values.options import add_decoding
from kstore.common.extras import how_to_install

DEFAULT_PORT = 8092
TOKEN_VARIABLE = "KSTORE_CONSOLE_TOKEN"
TIMEOUT_S = 5

EXAMPLES = """
kstore console
kstore console -b kafka1:9092 --config admin.properties --write
kstore console --schema-registry http://localhost:8081
kstore console --listen 0.0.0.0:8092 --token-file token.txt
"""


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "console",
        run,
        summary="show the cluster in a browser",
        description=(
            "Serves a web page with brokers, topics, records and groups, and prints its address. The page is"
            " read-only\nunless you add --write. It requires a token, which the printed address carries."
        ),
        examples=EXAMPLES,
        needs_output=True,
    )
    parser.add_argument(
        "--listen",
        type=listen_address,
        metavar="[HOST:]PORT",
        help=f"the address to listen on (default: 127.0.0.1, and port {DEFAULT_PORT} if it is free); port 0"
        " chooses a free port",
    )
    parser.add_argument(
        "--write", action="store_true", help="let the page produce records, create and empty topics, and reset offsets"
    )
    parser.add_argument(
        "--token-file",
        metavar="FILE",
        help=f"read the access token from this file (default: ${TOKEN_VARIABLE}, or a random token)",
    )
    parser.add_argument(
        "--allow-host",
        action="append",
        default=[],
        metavar="NAME",
        help="also accept requests for this host name, such as a proxy's; repeatable",
    )
    add_decoding(parser, with_forms=False)
    add_connection(parser, timeout=TIMEOUT_S)


def listen_address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not (port.isascii() and port.isdigit() and int(port) < 2**16):
        raise argparse.ArgumentTypeError(f"{text!r} is not PORT or HOST:PORT with a port from 0 to 65535")
    return host.strip("[]") or "127.0.0.1", int(port)


def run(options: argparse.Namespace) -> int:
    try:
        from kstore.cli.console.server import serve
    except ModuleNotFoundError as error:
        cure = how_to_install("console", "starlette uvicorn")
        raise CommandError(f"the console needs kstore's extra `console` ({error}): {cure}") from None
    serve(options, DEFAULT_PORT, TOKEN_VARIABLE)
    return 0
