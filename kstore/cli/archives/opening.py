"""Opens the store that a command line names, and turns its errors into those of a command."""

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from kstore.cli.terminal.errors import CommandError, reporting
from kstore.cli.terminal.store_options import refuse_unused_store_options

if TYPE_CHECKING:
    from kstore.client.stores.store import ObjectStore


@contextmanager
def suggesting_rebuild() -> Iterator[None]:
    from kstore.remote.envelope import DamagedArchiveError, UnknownVersionError

    try:
        yield
    except UnknownVersionError:
        raise
    except DamagedArchiveError as error:
        raise CommandError(f"{error}; run `kstore remote rebuild`, and repeat this command") from None


@contextmanager
def store_of(options: argparse.Namespace) -> Iterator[ObjectStore]:
    from kstore.client.stores.opening import open_store, without_secrets

    refuse_unused_store_options(options, options.url)
    with reporting(without_secrets(options.url)):
        yield open_store(options.url, endpoint=options.endpoint, region=options.region, is_patient=True)
