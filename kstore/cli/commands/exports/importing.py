"""`kstore cluster import`. All functions raise CommandError, KstoreError and OSError."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from kstore.cli.clients.survey import Survey
from kstore.cli.commands.exports.archives import Archives, find_archives
from kstore.cli.commands.exports.checks import check_plan
from kstore.cli.commands.exports.directory import MAIN_FILE, ExportDirectory
from kstore.cli.commands.exports.execution import Execution
from kstore.cli.commands.exports.journal import Entry, read_journal
from kstore.cli.commands.exports.model import JOURNAL_TOPIC, Export
from kstore.cli.commands.exports.plan import Facts, make_plan
from kstore.cli.commands.exports.reading import read_users
from kstore.cli.commands.exports.replay import measure
from kstore.cli.commands.exports.report import losses_of, say, show_losses, show_plan, show_reset_advice
from kstore.cli.commands.exports.session import Session
from kstore.cli.commands.exports.target import read_target
from kstore.cli.commands.remote.restore import REPEAT_ADVICE, check_cluster
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.client.stores.catalog import topics_of
from kstore.client.stores.initializing import is_initialized
from kstore.client.stores.store import Store, StoreError
from kstore.model import uuid_to_text


def import_cluster(
    session: Session, directory: ExportDirectory, store: Store | None, *, replicas: int | None, should_execute: bool
) -> None:
    with _advising("Nothing was changed"):
        if (export := directory.read()) is None:
            raise UsageError(f"{directory.path} contains no export, because it has no {MAIN_FILE}")
        records = {name: measure(directory, each.records) for name, each in export.topics.items() if each.records}
        journal = (imports := read_journal(session)).pop(export.identity, Entry())
        for other in (identity for identity, each in imports.items() if not each.is_finished):
            warn(f"the import of the export {other} has not finished, and only that export can continue it")
        _check_same_command(journal, store)
        if journal.is_finished:
            say("This export was already imported, so nothing was changed.")
            _show_end(directory, export, journal.losses or [], read_users(session.client))
            return
        archives = None if store is None else _read_store(store, session.survey, export)
        target = read_target(session, {*export.topics, *(archives.chosen if archives else ())})
        plan = make_plan(Facts(export, records, archives, target, journal, replicas))
        check_plan(session, directory, plan)
    show_plan(plan, round(1000 * time.time()))
    if not should_execute:
        show_reset_advice(plan)
        show_losses("What will not come back:", list(losses_of(plan)), export, target.users)
        say("Nothing was changed. Repeat the command with --execute, and keep all clients stopped until it ends.")
        return
    say("Keep all clients stopped until the import ends.")
    with _advising("This run has not finished; repeat the command to continue the import"):
        losses = Execution(session, directory, plan).run(_foreign_archives(store, session.survey))
    say("The import has finished.")
    show_reset_advice(plan)
    _show_end(directory, export, losses, target.users)


@contextmanager
def _advising(advice: str) -> Iterator[None]:
    try:
        yield
    except KeyboardInterrupt as interrupt:
        interrupt.args = (advice,)
        raise
    except UsageError:
        raise
    except (CommandError, StoreError) as error:
        raise CommandError(f"{str(error).removesuffix(REPEAT_ADVICE).rstrip('. ')}. {advice}") from None


def _check_same_command(journal: Entry, store: Store | None) -> None:
    if journal.has_store and store is None and not journal.is_finished:
        raise CommandError("this import has begun with --store, and needs it to continue")
    if journal.is_finished and store is not None and not journal.has_store:
        raise CommandError(
            "this export was already imported without --store. To import it again, use a new cluster, or delete the"
            f" imported topics and groups, and the topic {JOURNAL_TOPIC}"
        )


def _read_store(store: Store, survey: Survey, export: Export) -> Archives:
    check_cluster(store, survey)
    if is_initialized(store, export.cluster_id):
        return find_archives(store, export, set(survey.topic_ids.values()))
    if any(each.is_tiered for each in export.topics.values()):
        raise CommandError(
            f"{store.address} is not the store of the saved cluster, {export.cluster_id}. Check the address, or leave"
            " out --store to import without the archives"
        )
    return Archives()


def _foreign_archives(store: Store | None, survey: Survey) -> list[str]:
    stored = set() if store is None else {each.id for each in topics_of(store, survey.cluster_id)}
    return sorted(map(uuid_to_text, stored.difference(survey.topic_ids.values())))


def _show_end(directory: ExportDirectory, export: Export, losses: list[str], users: dict[str, list[str]]) -> None:
    show_losses("What did not come back:", losses, export, users)
    say(f"From now on, export into a new directory, because {directory.path} holds the export of the old cluster.")
