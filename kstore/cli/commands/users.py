"""`kstore users`: users with SCRAM passwords (KIP-554). Only a salted hash of a password leaves this process."""

import argparse
import os
import sys

from kstore.cli.admin.users import alter, describe
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.options import add_connection
from kstore.cli.terminal.arguments import Commands, add_command, add_group, add_json, integer
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import Column, one_line, print_table
from kstore.cluster.access.users import MECHANISM_IDS, MECHANISMS
from kstore.common.local_path import local_path
from kstore.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from kstore.security.names import scram_name_mistake
from kstore.security.scram_credential import MAX_ITERATIONS, MIN_ITERATIONS, SALT_BYTES, ScramCredential, salt_password

COLUMNS = (Column("USER", "user"), Column("MECHANISM", "mechanism"), Column("ITERATIONS", "iterations", right=True))

ADD_EXAMPLES = """
kstore users add alice --config admin.properties           asks for the password
kstore users add admin --data-dir data < password.txt      before the first start of a single broker
kstore users add admin --server-config server.properties   before the first start of a cluster
"""


def add_commands(commands: Commands) -> None:
    group = add_group(commands, "users", "manage users and their SCRAM passwords")
    listing = add_command(
        group, "list", run_list, summary="list users", examples="kstore users list --config admin.properties"
    )
    add_json(listing)
    add = add_command(group, "add", run_add, summary="add a user, or set a new password", examples=ADD_EXAMPLES)
    add.add_argument("name", metavar="NAME")
    add.add_argument(
        "--password",
        help="the password, which other users of this machine can see here (default: ask for it, or read standard"
        " input)",
    )
    add.add_argument(
        "--mechanism",
        type=str.upper,
        choices=tuple(MECHANISM_IDS),
        default="SCRAM-SHA-512",
        help="the mechanism with which the user logs in (default: %(default)s)",
    )
    add.add_argument(
        "--iterations",
        type=integer(MIN_ITERATIONS, MAX_ITERATIONS),
        default=MIN_ITERATIONS,
        metavar="N",
        help="how often the password is hashed (default: %(default)s)",
    )
    offline = add.add_argument_group("without a running broker").add_mutually_exclusive_group()
    offline.add_argument(
        "--data-dir",
        type=local_path,
        metavar="DIR",
        help="write to the directory of a standalone broker; a new directory gets node id 1",
    )
    offline.add_argument(
        "--zookeeper",
        metavar="HOST:PORT",
        help="write to ZooKeeper, at the cluster's zookeeper.connect; the znode gets an ACL only if the cluster's"
        " znodes have one already, so prefer --server-config",
    )
    offline.add_argument(
        "--server-config",
        metavar="FILE",
        help="take the node id and directories, or the ZooKeeper login, from this server.properties",
    )
    delete = add_command(
        group, "delete", run_delete, summary="delete a user's passwords", examples="kstore users delete alice"
    )
    delete.add_argument("name", metavar="NAME")
    delete.add_argument(
        "--mechanism",
        type=str.upper,
        choices=tuple(MECHANISM_IDS),
        help="delete only the password for this mechanism (default: both)",
    )
    for parser in (listing, add, delete):
        add_connection(parser)


def run_list(options: argparse.Namespace) -> int:
    with ClusterClient.from_options(options) as client:
        users = describe(client, [])
    rows = [
        {"user": user.user, "mechanism": MECHANISMS[each.mechanism], "iterations": each.iterations}
        for user in sorted(users, key=lambda user: user.user)
        for each in user.credential_infos
    ]
    print_table(COLUMNS, rows, as_json=options.json)
    return 0


def run_add(options: argparse.Namespace) -> int:
    if mistake := scram_name_mistake(options.name):
        print(f"kstore: probably no client can log in as {options.name!r}: {mistake}", file=sys.stderr)
    password = read_password() if options.password is None else options.password
    if not password:
        raise UsageError("the password is empty")
    mechanism, iterations = options.mechanism, options.iterations
    if (options.data_dir, options.zookeeper, options.server_config) != (None, None, None):
        from kstore.cli.admin.offline_users import store_user

        store_user(options, {mechanism: ScramCredential.from_password(mechanism, password, iterations)})
    else:
        salt = os.urandom(SALT_BYTES)
        upsertion = AlterUserScramCredentialsRequest.ScramCredentialUpsertion(
            name=options.name,
            mechanism=MECHANISM_IDS[mechanism],
            iterations=iterations,
            salt=salt,
            salted_password=salt_password(mechanism, password, salt, iterations),
        )
        with ClusterClient.from_options(options) as client:
            alter(client, AlterUserScramCredentialsRequest(upsertions=[upsertion]))
    print(f"stored the {mechanism} password of {one_line(options.name)}")
    return 0


def run_delete(options: argparse.Namespace) -> int:
    with ClusterClient.from_options(options) as client:
        (user,) = describe(client, [options.name])
        stored = [each.mechanism for each in user.credential_infos]
        # Send one request per mechanism, because Kafka without ZooKeeper accepts only one change of a user in a
        # request.
        for number in [MECHANISM_IDS[options.mechanism]] if options.mechanism else stored:
            deletion = AlterUserScramCredentialsRequest.ScramCredentialDeletion(name=options.name, mechanism=number)
            alter(client, AlterUserScramCredentialsRequest(deletions=[deletion]))
            print(f"deleted the {MECHANISMS[number]} password of {one_line(options.name)}")
    return 0


def read_password() -> str:
    """Reads a password from the terminal, or from the first line of standard input."""
    from getpass import getpass

    from kstore.common.text_file import EncodingError, decode_text

    try:
        if not sys.stdin.isatty():
            return decode_text(sys.stdin.buffer.read(), "utf-8").partition("\n")[0].removesuffix("\r")
        password = getpass("Password: ")
        if password != getpass("Password again: "):
            raise UsageError("the two passwords differ")
    except EncodingError:
        raise UsageError("the password on standard input is not valid UTF-8") from None
    except OSError as error:
        raise UsageError(f"standard input: {error.strerror or error}") from None
    except EOFError:
        return ""
    return password
