"""`kstore remote init`: tests a store, and marks it as that of a cluster."""

from os.path import normpath
from urllib.parse import unquote

from kstore.cli.clients.survey import Survey
from kstore.cli.figures.configs import read_topic_configs
from kstore.cli.figures.problems import read_problems
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import some_of, warn
from kstore.client.stores.initializing import initialize, is_initialized
from kstore.client.stores.store import Store
from kstore.server.metadata import tiered


def init(store: Store, survey: Survey, *, is_forced: bool) -> None:
    """Raises CommandError, StoreError."""
    if not survey.cluster_id:
        raise CommandError(f"the brokers at {survey.pool.bootstrap} report no cluster id")
    is_known = is_initialized(store, survey.cluster_id)
    if not (is_known or is_forced):
        _require_no_tiered_topics(store, survey)
    initialize(store, survey.cluster_id)
    print(f"{store.address} {'was already' if is_known else 'is now'} initialized for cluster {survey.cluster_id}")
    if mismatch := find_other_store(store, survey):
        warn(mismatch)


def find_other_store(store: Store, survey: Survey) -> str | None:
    """Describes a broker that reports another store, or none."""
    for broker, address in sorted(read_problems(survey).stores.items()):
        if normpath(store.address) not in (normpath(address), normpath(unquote(address))):
            needed = f"remote.log.storage.system.enable=true and rsm.config.url={store.address}"
            return f"broker {broker} has {address}, but needs {needed}"
    return None


def _require_no_tiered_topics(store: Store, survey: Survey) -> None:
    configs = read_topic_configs(survey, sorted(survey.topics), [tiered.KEY])
    if unread := sorted(survey.topics.keys() - configs.keys()):
        raise CommandError(
            f"{some_of(unread)} may be tiered, but their settings cannot be read; that needs the permission"
            " DescribeConfigs. Add --force to skip this check"
        )
    if names := [name for name, rows in configs.items() if any(row["value"] == "true" for row in rows)]:
        raise CommandError(
            f"the cluster already has tiered topics ({some_of(names)}), but {store.address} does not contain their"
            " archives. Check the address, and that the store is mounted. If they have never had a store, or it is"
            " lost, add --force"
        )
