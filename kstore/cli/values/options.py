"""The options that choose how keys and values are decoded."""

import argparse
import os
from functools import cache
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.values.decoder import AUTO, FORMS, PARTS, Content, Decoder
from kstore.cli.values.json_lines import Decode
from kstore.common.extras import how_to_install

if TYPE_CHECKING:
    from kstore._native.batches.record import Record
    from kstore.cli.values.registry import Registry

LOGIN_VARIABLE = "KSTORE_SCHEMA_REGISTRY_LOGIN"
MAX_WARNINGS = 20


def add_decoding(parser: argparse.ArgumentParser, *, with_forms: bool = True) -> None:
    group = parser.add_argument_group("decoding")
    group.add_argument(
        "--schema-registry",
        metavar="URL",
        help="decode Avro, Protobuf and JSON Schema with this registry; put USER:PASSWORD in the URL or in"
        f" ${LOGIN_VARIABLE}",
    )
    for part in PARTS if with_forms else ():
        group.add_argument(
            f"--{part}-format", choices=FORMS, metavar="FORM", help=f"how to decode {part}s: {', '.join(FORMS)}"
        )


def should_decode(options: argparse.Namespace) -> bool:
    return options.schema_registry is not None or bool(options.key_format or options.value_format)


def open_registry(url: str | None) -> Registry | None:
    """It sends no request yet. Raises CommandError."""
    if url is None:
        return None
    url, login = _split_login(url.strip())
    if login and ":" not in login:
        raise UsageError("--schema-registry: the login must be USER:PASSWORD")
    try:
        from kstore.cli.values.registry import Registry
    except ImportError as error:
        cure = how_to_install("schemas", "'confluent-kafka[avro,protobuf]' grpcio-tools")
        raise CommandError(f"--schema-registry needs kstore's extra `schemas` ({error}): {cure}") from None
    try:
        return Registry(url, login)
    except (OSError, ValueError) as error:
        raise UsageError(f"--schema-registry {url}: {error}; check the URL and $SSL_CERT_FILE") from None


def _split_login(url: str) -> tuple[str, str | None]:
    """Messages have the URL, so it must not keep the password. Raises UsageError."""
    scheme, _, rest = (url if "://" in url else f"http://{url}").partition("://")
    login, _, address = rest.rpartition("@")
    url = f"{scheme.lower()}://{address}"
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and parts.hostname is not None and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid:
        raise UsageError(f"--schema-registry: {url!r} is not a URL such as http://localhost:8081")
    return url, unquote(login) or os.environ.get(LOGIN_VARIABLE)


class Decoding:
    """Decodes as the options of a command say. Standard error gets each reason of a failure once."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._registry = open_registry(options.schema_registry)
        self._forms = options.key_format or AUTO, options.value_format or AUTO
        self._warned: set[str] = set()
        self.of_partition = cache(self._of_partition)

    def _of_partition(self, topic: str, partition: int) -> Decode:
        decoder = Decoder(topic, self._registry, *self._forms)

        def decode(record: Record, part: str) -> Content | None:
            content = decoder.decode(record, part)
            if content is not None and content.error is not None:
                self._warn(f"{topic}-{partition}, offset {record.offset}: the {part} is not decoded", content.error)
            return content

        return decode

    def _warn(self, event: str, reason: str) -> None:
        if reason not in self._warned and len(self._warned) < MAX_WARNINGS:
            self._warned.add(reason)
            warn(f"{event}: {reason}")
            if len(self._warned) == MAX_WARNINGS:
                warn("further records that cannot be decoded are not named here")
