"""`kstore cluster import`. All functions raise CommandError, KstoreError and OSError."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from kstore.cli.archives.restore import REPEAT_ADVICE, check_cluster
from kstore.cli.clients.survey import Survey
from kstore.cli.exports.archives import Archives, find_archives
from kstore.cli.exports.batches import Measured, measure
from kstore.cli.exports.checks import check_plan
from kstore.cli.exports.directory import MAIN_FILE, ExportDirectory
from kstore.cli.exports.execution import Execution
from kstore.cli.exports.history import ImportHistory, part, read_history
from kstore.cli.exports.model import Export
from kstore.cli.exports.plan import Facts, make_plan
from kstore.cli.exports.report import (
    losses_of,
    say,
    show_departures,
    show_losses,
    show_plan,
    show_reset_advice,
    unsupported_parts,
)
from kstore.cli.exports.session import Session
from kstore.cli.exports.target import read_target, surviving_topics
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, warn
from kstore.client.stores.catalog import topics_of
from kstore.client.stores.initializing import is_initialized
from kstore.client.stores.store import ObjectStore, StoreError
from kstore.model import uuid_to_text
from kstore.server.config.environment.volume import DEFAULT_CLUSTER_ID


def check_export(directory: ExportDirectory) -> None:
    export, records = _read_export(directory)
    count = sum(extent.end_offset for each in records.values() for extent in each.partitions)
    content = f"{count_text(len(export.topics), 'topic')}, {count_text(count, 'record')}"
    say(f"The export of cluster {export.cluster_id} from {export.exported_at} is intact: {content}.")


def import_cluster(
    session: Session,
    directory: ExportDirectory,
    store: ObjectStore | None,
    *,
    replicas: int | None,
    should_execute: bool,
) -> None:
    with _advising("Nothing was changed"):
        export, records = _read_export(directory)
        history = (imports := read_history(session)).pop(export.identity, ImportHistory())
        for other in (identity for identity, each in imports.items() if not each.is_finished):
            warn(f"the import of the export {other} has not finished, and only that export can continue it")
        archives = None if store is None else _read_store(store, session.survey, export, history)
        target = read_target(session, export, {*export.topics, *(archives.chosen if archives else ())})
        plan = make_plan(Facts(export, records, archives, target, history, replicas))
        if plan.is_done:
            say("This export was already imported, so nothing was changed.")
            show_departures(plan)
            losses = list(dict.fromkeys([*(history.losses or ()), *unsupported_parts(plan)]))
            _show_end(directory, export, losses, target.users)
            return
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


def _read_export(directory: ExportDirectory) -> tuple[Export, dict[str, Measured]]:
    if (export := directory.read()) is None:
        raise UsageError(f"{directory.path} contains no export, because it has no {MAIN_FILE}")
    return export, {name: measure(directory, export, name) for name, each in export.topics.items() if each.records}


def _read_store(store: ObjectStore, survey: Survey, export: Export, history: ImportHistory) -> Archives:
    """The user may have deleted the old archives since an earlier run has restored them."""
    check_cluster(store, survey)
    finished = {name: each for name, each in history.topics.items() if part("topic", name) in history.done}
    survivors = surviving_topics(survey, export)
    settled = {name for name, each in finished.items() if each.archive_id} | survivors
    if is_initialized(store, export.cluster_id):
        has_same_id = survey.cluster_id == export.cluster_id != DEFAULT_CLUSTER_ID  # All containers have that one.
        live_ids = set(survey.topic_ids.values())
        return find_archives(store, export, live_ids, settled, is_source=bool(survivors), has_same_id=has_same_id)
    unneeded = settled | finished.keys() if history.has_store else settled
    if any(each.is_tiered for name, each in export.topics.items() if name not in unneeded):
        raise CommandError(
            f"{store.address} is not the store of the saved cluster, {export.cluster_id}. Check the address, or leave"
            " out --store to import without the archives"
        )
    return Archives()


def _foreign_archives(store: ObjectStore | None, survey: Survey) -> list[str]:
    stored = set() if store is None else {each.id for each in topics_of(store, survey.cluster_id)}
    return sorted(map(uuid_to_text, stored.difference(survey.topic_ids.values())))


def _show_end(directory: ExportDirectory, export: Export, losses: list[str], users: dict[str, list[str]]) -> None:
    show_losses("What did not come back:", losses, export, users)
    say(f"From now on, export into a new directory, so that the export in {directory.path} stays as it is.")
