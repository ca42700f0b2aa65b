"""The checks before a topic becomes tiered, or stops being so.

The broker that gets the request knows only its own store. A fact that cannot be read causes a warning, and no refusal.
"""

from collections.abc import Collection, Iterator

from kstore.cli.clients.survey import Survey, short_timeout
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.inspection.problems import KAFKA, NO_STORE, Problems, read_problems
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import brokers_text, count_text, warn
from kstore.model import EARLIEST_LOCAL_TIMESTAMP


def check_stores(survey: Survey, topic: str | None) -> None:
    """Raises CommandError if a replica of the topic could not serve its archive. None stands for new partitions."""
    partitions = survey.topics.get(topic or "", ())
    brokers = {broker for each in partitions for broker in each.replicas} or set(survey.brokers)
    with short_timeout(survey.pool):
        problems = read_problems(survey)
    survey.warn_of_notices()
    if unknown := sorted(brokers - problems.versions.keys()):
        warn(f"the remote storage of {brokers_text(unknown)} was not checked; see `kstore cluster status`")
    if obstacles := list(store_obstacles(problems, brokers)):
        raise CommandError(
            f"remote.storage.enable=true requires the same store on each broker that {'has' if topic else 'may get'} a"
            f" replica, but {', and '.join(obstacles)}. Give all of them the same rsm.config.url and"
            " remote.log.storage.system.enable=true, or move the replicas before you turn tiering on"
        )


def store_obstacles(problems: Problems, brokers: Collection[int]) -> Iterator[str]:
    stores = {each: problems.stores.get(each, NO_STORE).rstrip("/") for each in brokers if each in problems.versions}
    addresses = set(stores.values()) - {NO_STORE}
    # Unless kstore has a store in this cluster, Kafka's brokers may use a plugin of their own.
    has_store = any(each != NO_STORE for each in problems.stores.values())
    for broker, store in sorted(stores.items()):
        if problems.versions[broker] == KAFKA:
            if has_store:
                yield f"broker {broker} ({KAFKA}) cannot read kstore's archives"
        elif store == NO_STORE or len(addresses) > 1:
            yield f"broker {broker} has {store}"


def describe_turning_off(survey: Survey, topic: str) -> str:
    with short_timeout(survey.pool):
        amount = _only_archived(survey, topic)
    survey.warn_of_notices()
    return f"turning tiering off deletes {amount or 'all records'} of {topic} that only the archive holds"


def _only_archived(survey: Survey, topic: str) -> str | None:
    """It counts offsets, as `kstore topics list` does. None if a leader does not respond."""
    keys = survey.chosen(topic, [])
    bounds, local_starts = read_bounds(survey, keys), offsets_at(survey, keys, EARLIEST_LOCAL_TIMESTAMP)
    if any(key not in bounds or key not in local_starts for key in keys):
        return None
    count = count_text(sum(max(0, local_starts[key] - bounds[key].first_offset) for key in keys), "record")
    return count if all(each.is_first_known for each in bounds.values()) else f"up to {count}"
