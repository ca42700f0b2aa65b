"""`kstore certs`: a private certificate authority, and certificates for a few machines and clients.

DIR/ca.pem     the CA's certificate: the trust store of all brokers and clients
DIR/ca.key     the CA's key
DIR/NAME.pem   a key and its certificate: the key store of one machine or client
"""

import argparse
import datetime
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

from kstore.cli.terminal.arguments import Commands, add_command, integer
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.common.local_path import local_path

if TYPE_CHECKING:
    from kstore.security.authority import Identity

AUTHORITY_DAYS = 3650
AUTHORITY = "ca"
HOST = re.compile(r"[\w:][\w.:@-]*", re.ASCII)
MAX_NAME_LENGTH = 64  # of a common name (RFC 5280)
PRIVATE, PUBLIC = 0o600, 0o644

EXAMPLES = """
kstore certs localhost,127.0.0.1
kstore certs kafka1,172.16.0.21 kafka2,172.16.0.22 --client alice
kstore certs kafka1,172.16.0.21 --replace   a new key and certificate from the same CA
"""


def add_commands(commands: Commands) -> None:
    parser = add_command(
        commands,
        "certs",
        run,
        summary="create a private certificate authority (CA) and TLS certificates",
        examples=EXAMPLES,
    )
    parser.add_argument(
        "machines", nargs="*", metavar="HOST[,HOST]", help="all names and addresses of one machine, separated by commas"
    )
    parser.add_argument(
        "--client",
        action="append",
        default=[],
        metavar="NAME",
        help="create a client certificate for User:CN=NAME; repeatable",
    )
    parser.add_argument(
        "--dir",
        type=lambda text: Path(local_path(text)),
        default=Path("certs"),
        help="the output directory; a CA that is already there is reused (default: certs)",
    )
    parser.add_argument(
        "--days",
        type=integer(1, AUTHORITY_DAYS),
        default=730,
        metavar="N",
        help="how many days the certificates are valid (default: 730)",
    )
    parser.add_argument(
        "--replace", action="store_true", help="overwrite the existing files of these machines and clients"
    )


def run(options: argparse.Namespace) -> int:
    from kstore.security.authority import issue

    subjects = subjects_of(options)
    now = datetime.datetime.now(datetime.UTC)
    authority = open_authority(options.dir, now)
    days_left = (authority.certificate.not_valid_after_utc.date() - now.date()).days
    if options.days > days_left:
        raise CommandError(
            f"the CA in {options.dir} has {max(days_left, 0)} days left: use a smaller --days, or a new --dir"
        )
    for name, hosts in subjects.items():
        identity = issue(authority, name, hosts, now=now, days=options.days)
        path = options.dir / f"{name}.pem"
        write_file(path, identity.key_pem + identity.certificate_pem, PRIVATE)
        print(f"{path}: key store of User:CN={name}")
    return 0


def subjects_of(options: argparse.Namespace) -> dict[str, list[str]]:
    """The certificates to issue, as name -> hosts. Raises UsageError before any file is written."""
    machines = [[host.strip() for host in text.split(",")] for text in options.machines]
    subjects: dict[str, list[str]] = {}
    for name, hosts in [*((hosts[0], hosts) for hosts in machines), *((name, []) for name in options.client)]:
        for word in (name, *hosts):
            if not HOST.fullmatch(word):
                raise UsageError(f"{word!r} is not a valid name or address")
        if len(name) > MAX_NAME_LENGTH:
            raise UsageError(f"{name!r} has more than {MAX_NAME_LENGTH} characters: put a shorter name first")
        if name in (AUTHORITY, *subjects):
            raise UsageError(f"{name}.pem would be written twice: choose another name")
        if (path := options.dir / f"{name}.pem").exists() and not options.replace:
            raise UsageError(f"{path} exists; --replace overwrites it")
        subjects[name] = hosts
    if not subjects:
        raise UsageError("name a machine, or a client with --client")
    return subjects


def open_authority(directory: Path, now: datetime.datetime) -> Identity:
    from kstore.security.authority import Identity, create_authority

    key, certificate = directory / f"{AUTHORITY}.key", directory / f"{AUTHORITY}.pem"
    if key.exists() or certificate.exists():
        try:
            return Identity.from_pem(key.read_bytes(), certificate.read_bytes())
        except ValueError as error:
            raise UsageError(f"{key} and {certificate} are not a CA that this command can use: {error}") from None
    # Give the authority a random name, so that a trust store can hold an old and a new authority.
    authority = create_authority(f"kstore authority {os.urandom(4).hex()}", now=now, days=AUTHORITY_DAYS)
    directory.mkdir(parents=True, exist_ok=True)
    write_file(key, authority.key_pem, PRIVATE)
    write_file(certificate, authority.certificate_pem, PUBLIC)
    print(f"{key}: the CA's key; keep it secret\n{certificate}: trust store of all brokers and clients")
    return authority


def write_file(path: Path, data: bytes, new_mode: int) -> None:
    """Replaces the file as a whole, because a broker may read it at any time. That broker stays its owner."""
    from kstore._native.storage.new_files import check_link
    from kstore.cli.terminal.replacing import replacing

    check_link(os.path.abspath(path))
    with replacing(str(path), new_mode) as file:
        file.write(data)
